#!/usr/bin/python3
"""How results look: lines on the terminal, tables and charts in docs/performance.md.

    test/bench/report.py --write docs/performance.md run.json

puts what was measured between the two marker comments of the page, in place of
the same figures of earlier runs, and the charts beside it.

May depend on: figures.py, plot.py.
"""

import argparse
import datetime
import json
import os

import plot
from figures import verdict

BEGIN, END = "<!-- figures: begin -->", "<!-- figures: end -->"
RUN = "Measured "  # how the words about a run begin
PARTS = {
    "relay": "Relay throughput",
    "latency": "Latency",
    "add": "Adding",
    "flatness": "The relay in hard states of the table",
    "cost": "What it costs, and how soon it is back",
    "idempotency": "Idempotency store",
    "registry": "Schema registry",
    "consume": "Consuming",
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

def table(figures):
    rows = ["| | unit | ours | baseline | ratio | rounds | must | stretch | reached |", "|---|---|--:|--:|--:|---|---|---|---|"]
    for result in figures:
        must, stretch = limits(result)
        cells = [result["name"], result["unit"], number(result["ours"]), number(result.get("baseline")), ratio(result),
                 spread(result), must, stretch, verdict(result)]
        rows.append("| " + " | ".join(cells) + " |")
    return "\n".join(rows)


def conditions(results):
    here, made = results["machine"], results["settings"]
    changed = ", ".join(f"`{name} = {value}`" for name, value in sorted(made["postgresql_settings"].items()))
    text = (f"{RUN}{here['at']} on {here['cores']} cores of an {here['cpu']} with {here['memory_mb'] // 1024} GB, Linux {here['kernel']}, "
            f"load average {here['load_average']:.1f} before. PostgreSQL {made['postgresql']}, RabbitMQ {made['rabbitmq']}, "
            f"{made['rounds']} rounds. Settings: {changed}.")
    if made["quick"]:
        text += "\n\n**A quick run: these figures are rough and prove nothing.**"
    return text


def without(run, names):
    """A run of the page, less the rows that were measured again; None if no row is left."""
    lines = [line for line in run.split("\n") if line.partition(" | ")[0].removeprefix("| ") not in names]
    return "\n".join(lines) if sum(line.startswith("| ") for line in lines) > 1 else None


def section(page, part, there, runs):
    """The runs that measured something of this part, the newest first; None if there are none."""
    heading_line = f"## {PARTS[part]}: figures"
    _, _, text = there.partition(heading_line)
    text, picture, name = text.partition("\n## ")[0].strip().partition("\n\n![")
    tables = [RUN + run for run in text.split(RUN)[1:]]
    measured = {}
    for results in runs:
        figures = {result["name"]: result for result in results["figures"] if result["part"] == part}
        if figures:
            tables = [f"{conditions(results)}\n\n{table(figures.values())}"] + \
                     [rest for rest in (without(run.strip(), figures) for run in tables) if rest]
        measured.update(figures)
    drawing = CHARTS[part](measured.values()) if part in CHARTS and measured else None
    if drawing:
        picture, name = "\n\n![", f"{PARTS[part]}]({os.path.splitext(os.path.basename(page))[0]}-{part}.svg)"
        with open(os.path.join(os.path.dirname(page), name.partition("(")[2].rstrip(")")), "w", encoding="utf-8") as out:
            out.write(drawing)
    return "\n\n".join([heading_line, *tables]) + picture + name if tables else None


def write(page, runs):
    """Put these runs into the page.  Of what was measured more than once the last counts; charts show these runs alone."""
    with open(page, encoding="utf-8") as existing:
        before, begin, rest = existing.read().partition(BEGIN)
    there, end, after = rest.partition(END)
    if not begin or not end:
        raise SystemExit(f"{page} has no lines {BEGIN} and {END}")
    parts = [section(page, part, there, runs) for part in PARTS]
    with open(page, "w", encoding="utf-8") as out:
        out.write(before + BEGIN + "\n\n" + "\n\n".join(filter(None, parts)) + "\n\n" + END + after)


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
