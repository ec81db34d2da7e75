#!/usr/bin/python3
"""How results look: lines on the terminal, tables and charts in docs/performance.md.

    test/bench/report.py --write docs/performance.md run.json

updates the table under each part's heading, row by row, and the charts beside
the page.  The text, which names the hardware and the method, is left alone.

May depend on: figures.py, plot.py.
"""

import argparse
import datetime
import json
import os
import re

import plot
from figures import verdict

HEAD = "| Case | Unit | acemq | Baseline | Ratio | Range | Goal |\n|---|---|--:|--:|--:|---|---|\n"
PARTS = {
    "relay": "Relay throughput",
    "latency": "Latency",
    "add": "Adding",
    "flatness": "Relay with a large or bloated table",
    "cost": "Resources and recovery",
    "idempotency": "Idempotency store",
    "registry": "Schema registry",
    "consume": "Consuming",
    "request": "Request and replay",
    "saga": "Sagas",
    "trigger": "Row changes",
}
CHARTS = {"latency": plot.latency, "flatness": plot.backlog}


# ---- where it was measured ----

def machine():
    """Cores, memory and CPU; no names."""
    with open("/proc/cpuinfo", encoding="utf-8") as info:
        model = next((line.partition(":")[2].strip() for line in info if line.startswith("model name")), "unknown")
    with open("/proc/meminfo", encoding="ascii") as info:
        memory = int(info.readline().split()[1]) // 1024
    return {"cpu": model, "cores": len(os.sched_getaffinity(0)), "memory_mb": memory,
            "kernel": os.uname().release.partition("-")[0], "load_average": os.getloadavg()[0], "nice": os.nice(0),
            "at": datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%d %H:%M UTC")}


def settings(stage):
    """Versions, and what was set."""
    (version,), = stage.cluster.sql("SHOW server_version")
    with stage.broker.connection("/") as connection:
        broker = connection._impl.server_properties["version"]  # pylint: disable=protected-access
    return {"postgresql": version, "rabbitmq": broker, "rounds": stage.rounds, "quick": stage.quick,
            "postgresql_settings": {name: str(value) for name, value in stage.cluster.settings.items()
                                    if "director" not in name and name not in ("listen_addresses", "log_line_prefix")}}


# ---- one figure ----

def number(value):
    if value is None:
        return "-"
    return f"{value:,.0f}" if abs(value) >= 1000 else f"{value:.4g}"


def limits(result):
    """What is asked for, in words."""
    sign = ">=" if result["better"] == "higher" else "<="
    must, stretch = ("" if limit is None else f"{sign} {limit:g}" for limit in (result["must"], result["stretch"]))
    return must, result.get("stretch_text", stretch)


def spread(result):
    """Least and greatest of the rounds: ratios where there is a baseline."""
    values = result["rounds"]
    if "baseline_rounds" in result and all(result["baseline_rounds"]):
        values = [ours / base for ours, base in zip(values, result["baseline_rounds"])]
    return f"{number(min(values))} to {number(max(values))}" if len(values) > 1 else ""


def ratio(result):
    return f"{result['ratio']:.2f}" if result.get("ratio") is not None else ""


# ---- terminal ----

def heading(results):
    here, made = results["machine"], results["settings"]
    quick = "; QUICK: rough figures" if made["quick"] else ""
    return (f"{here['cores']} cores, {here['memory_mb']} MB, {here['cpu']}; PostgreSQL {made['postgresql']}, "
            f"RabbitMQ {made['rabbitmq']}; {made['rounds']} rounds; load {here['load_average']:.1f}{quick}\n"
            f"{'':62} {'ours':>10} {'baseline':>10} {'':10} {'ratio':>6}  {'must':8} {'stretch':8} reached")


def line(result):
    must, stretch = limits(result)
    return (f"{result['part'] + ': ' + result['name']:62} {number(result['ours']):>10} "
            f"{number(result.get('baseline')):>10} {result['unit']:10} {ratio(result):>6}  {must:8} {stretch:8} {verdict(result)}")


# ---- page ----

def row(result):
    cells = [result["name"], result["unit"], number(result["ours"]), number(result.get("baseline")), ratio(result),
             spread(result), limits(result)[0]]
    return "| " + " | ".join(cells) + " |\n"


def with_figures(text, title, figures):
    """The page with these rows replaced in, or added to, the table under the title."""
    if f"\n## {title}\n" not in text:
        text += f"\n## {title}\n\n{HEAD}"
    table = re.search(rf"\n## {re.escape(title)}\n(?:(?!## ).*\n)*?{re.escape(HEAD)}((?:\|.*\n)*)", text)
    if not table:
        raise SystemExit(f'the section "{title}" has no table that begins with\n{HEAD}')
    rows = {old.split("|")[1].strip(): old for old in table[1].splitlines(keepends=True)}
    rows.update((result["name"], row(result)) for result in figures)
    return text[:table.start(1)] + "".join(rows.values()) + text[table.end(1):]


def write(page, runs):
    """Put these runs into the page.  Of what was measured more than once the last counts; charts show these runs alone."""
    if any(results["settings"]["quick"] for results in runs):
        raise SystemExit("the figures of a --quick run are too rough for the manual")
    with open(page, encoding="utf-8") as existing:
        text = existing.read()
    parts = {}
    for results in runs:
        for result in results["figures"]:
            parts.setdefault(result["part"], {})[result["name"]] = result
    for part, figures in parts.items():
        text = with_figures(text, PARTS.get(part, part), figures.values())
        drawing = CHARTS[part](figures.values()) if part in CHARTS else None
        if drawing:
            with open(f"{os.path.splitext(page)[0]}-{part}.svg", "w", encoding="utf-8") as out:
                out.write(drawing)
    with open(page, "w", encoding="utf-8") as out:
        out.write(text)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("results", nargs="+", help="files that test/bench/run --json wrote, the oldest first")
    parser.add_argument("--write", metavar="PAGE", help="put tables and charts into this page; else show the lines")
    options = parser.parse_args()
    loaded = []
    for path in options.results:
        with open(path, encoding="utf-8") as results:
            loaded.append(json.load(results))
    if options.write:
        write(options.write, loaded)
        return
    for results in loaded:
        print(heading(results))
        for figure in results["figures"]:
            print(line(figure))


if __name__ == "__main__":
    main()
