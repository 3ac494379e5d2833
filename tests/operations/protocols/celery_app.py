"""The Celery application of test_amqp_clients.py."""

import os
import time

from celery import Celery

app = Celery("celery_app", broker=os.environ.get("AMQP_URL"), backend="rpc://")


@app.task
def add(left, right):
    return left + right


@app.task(ignore_result=True)
def record(path, line):
    """Appends a line to a file. Takes so long that the router does not hold deliveries until the task has ended."""
    time.sleep(0.08)
    with open(path, "a") as file:
        print(line, file=file)
