"""acemq.diagram(), read back with a parser that accepts only the safe part of Mermaid's syntax."""

import random
import re
import string

import pytest

from checks import await_until
from consuming import call
from every_pattern import use_every_pattern

LABEL = r'"((?:[\w .,-]|[^\x00-\x7f]|#\d+;|<br>)+)"'


def shown(label):
    return re.sub(r"#(\d+);", lambda code: chr(int(code[1])), (label or "").replace("<br>", " / "))


def read_diagram(db):
    """The nodes' labels, the edges as (from, label, to), and those of both that are red."""
    first, *lines = db.value("SELECT acemq.diagram()").split("\n    ")
    assert first == "flowchart LR"
    nodes, edges, red = {}, [], set()
    for line in lines:
        if node := re.fullmatch(rf"(n\d+)[\[({{]+{LABEL}[\])}}]+", line):
            nodes[node[1]] = shown(node[2])
        elif edge := re.fullmatch(rf"(n\d+) -->(?:\|{LABEL}\|)? (n\d+)", line):
            edges.append((nodes[edge[1]], shown(edge[2]), nodes[edge[3]]))
        else:
            kind, name, _ = line.split()
            red.add(nodes[name] if kind == "style" else edges[int(name)])
    return set(nodes.values()), set(edges), red


@pytest.mark.long_only
def test_patterns_and_their_problems(db):
    assert read_diagram(db) == (set(), set(), set())
    use_every_pattern(db)
    consumers = {
        ("queue echo", "", "consumer echo"), ("consumer echo", "", "function public.echo"),
        ("queue keys", "", "consumer keys"), ("consumer keys", "", "function public.work"),
        ("queue rows", "", "consumer rows"),
        ("consumer rows", "", "function public.fail")}
    steps = {
        ("exchange line", "only", "queue line.only"), ("queue line.only", "", "consumer only"),
        ("consumer only", "", "function public.echo"),
        ("saga trip", "", "step hotel"), ("step hotel", "", "step flight"),
        ("step hotel", "action", "function public.work"), ("step hotel", "compensation", "function public.undo"),
        ("step flight", "action", "function public.fail")}
    assert read_diagram(db)[1:] == (consumers if db.is_plain else consumers | steps, set())

    db.vhost.declare_exchange("orders")
    db.sql("""SELECT acemq.consumer_create('lost', 'missing', 'work'), acemq.declare_exchange('orders', 'fanout'),
                     acemq.bind('echo', 'nowhere', 'a.#'), acemq.consumer_pause('rows');
              INSERT INTO broken VALUES (true)""")
    problems = {"consumer lost / stopped", "exchange orders / refused",
                ("exchange nowhere", "a.# / refused", "queue echo")}
    if not db.is_plain:
        call(db, "saga_start", "trip", "{}")
        problems.add("saga trip / 1 unresolved")
    await_until(lambda: read_diagram(db)[2] == problems, 60, lambda: str(read_diagram(db)), 0.1)
    assert "consumer rows / paused" in read_diagram(db)[0]


def test_any_name_stays_text(db):
    seeded = random.Random(1)
    names = {"".join(seeded.choices(string.punctuation + "aB1 \n°é日", k=seeded.randint(1, 20))) for _ in range(100)}
    db.sql("BEGIN")
    for name in names:
        call(db, "bind", name, name, name)
    db.sql("SELECT acemq.bind('q', 'e'), acemq.unbind('q', 'e')")
    assert read_diagram(db)[1] == {(f"exchange {name}", name, f"queue {name}")
                                   for name in (name.replace("\n", r"\n") for name in names)}
    db.sql("ROLLBACK")
