"""Figures: what was measured and against what, and how that looks on the terminal.

May depend on: nothing of ours.
"""

import math
import statistics


def ratio_of(unit: str, ours: float, baseline: float) -> float:
    """Higher is better.  A unit that ends in /s is a rate, and any other is a cost."""
    dividend, divisor = (ours, baseline) if unit.endswith("/s") else (baseline, ours)
    return dividend / divisor if divisor else math.inf


def figure(name, unit, ours, *baselines):
    """One row, from the rounds' values.  Its ratios are those of the medians, so that they agree with its values."""
    ratios = [[ratio_of(unit, value, base) for value, base in zip(ours, baseline)] for baseline in baselines]
    value, medians = statistics.median(ours), [statistics.median(baseline) for baseline in baselines]
    return {"name": name, "unit": unit, "value": value, "baselines": medians,
            "ratios": [ratio_of(unit, value, median) for median in medians],
            "rounds": {"ours": ours, "baselines": baselines, "ratios": ratios}}


def number(value):
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def line(result):
    """With each ratio its baseline, and its least and greatest value in a round."""
    ratios = "".join(f"{ratio:7.2f} x {number(baseline):>6} ({min(rounds):.2f} to {max(rounds):.2f})"
                     for ratio, baseline, rounds
                     in zip(result["ratios"], result["baselines"], result["rounds"]["ratios"]))
    beside = "".join("\n" + line(other) for other in result.get("beside", []))
    return f"{result['name']:52} {number(result['value']):>8} {result['unit']:12}{ratios}{beside}"
