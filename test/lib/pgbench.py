"""What the benchmarks share: alternating rounds, pgbench, CPU time.

May depend on: cluster.py.
"""

import os
import re

# One vacuum or checkpoint in the wrong run would be taken for a difference of the two sides.
QUIET_SETTINGS = {"shared_buffers": "512MB", "max_wal_size": "8GB", "checkpoint_timeout": "1h", "autovacuum": "off"}


def alternate(rounds, sides):
    """Call each side's function `rounds` times, A B then B A; the results by side, in order."""
    results = {side: [] for side in sides}
    for number in range(rounds):
        for side in list(sides) if number % 2 == 0 else list(reversed(list(sides))):
            results[side].append(sides[side]())
    return results


def cpu_seconds(pid, children=False):
    """CPU time a process took; with `children`, what its children took that have ended."""
    with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as stat:
        fields = stat.read().rpartition(")")[2].split()
    first = 13 if children else 11
    return (int(fields[first]) + int(fields[first + 1])) / os.sysconf("SC_CLK_TCK")


def pgbench(cluster, database, script, seconds):
    """The microseconds that one run of the script takes."""
    path = cluster.secret_file("bench.sql", script)
    output = cluster.run("pgbench", "-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres", "-n",
                         "-M", "prepared", "-T", str(seconds), "-f", path, database.name, timeout=seconds + 120)
    return 1e6 / float(re.search(r"tps = ([0-9.]+)", output).group(1))
