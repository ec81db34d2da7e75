"""A Celery application.  As a program, it calls the SQL responder and prints the results."""

import os

from celery import Celery

app = Celery("tasks", broker=os.environ["BROKER_URL"], backend="rpc://")
app.conf.worker_enable_remote_control = False


@app.task(name="tasks.add")
def add(a, b):
    print(f"adding {a} and {b}")
    return a + b


if __name__ == "__main__":
    for arguments, compression in [((6, 3), None), ((9, 3), "gzip"), ((8, 2), "zlib"), ((1, 0), None)]:
        result = app.send_task("divide", arguments, queue="sql_tasks", compression=compression)
        print(repr(result.get(timeout=60, propagate=False)))
