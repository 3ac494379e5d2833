"""The Celery application of test_amqp_clients.py."""

import os

from celery import Celery

app = Celery("celery_app", broker=os.environ.get("AMQP_URL"), backend="rpc://")


@app.task
def add(left, right):
    return left + right
