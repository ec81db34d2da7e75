#!/usr/bin/python3
"""How results look on the terminal.

    test/bench/report.py run.json

May depend on: figures.py.
"""

import argparse
import datetime
import json
import os

from figures import verdict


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
            f"{'':62} {'ours':>10} {'baseline':>10} {'':10} {'ratio':>6}  {'must':8} {'stretch':8} reached rounds")


def line(result):
    must, stretch = limits(result)
    return (f"{result['part'] + ': ' + result['name']:62} {number(result['ours']):>10} "
            f"{number(result.get('baseline')):>10} {result['unit']:10} {ratio(result):>6}  {must:8} {stretch:8} {verdict(result):8}"
            f"{spread(result)}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("results", nargs="+", help="files that test/bench/run --json wrote, the oldest first")
    options = parser.parse_args()
    loaded = []
    for path in options.results:
        with open(path, encoding="utf-8") as results:
            loaded.append(json.load(results))
    for results in loaded:
        print(heading(results))
        for figure in results["figures"]:
            print(line(figure))


if __name__ == "__main__":
    main()
