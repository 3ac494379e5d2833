"""A Celery application whose tasks fail twice. As a program, it sends tasks and prints their names."""

import os

from celery import Celery
from kombu import Exchange, Queue

COUNTDOWN_SECONDS = 16

app = Celery("celery_retry_app", broker=os.environ["AMQP_URL"])
app.conf.broker_transport_options = {"confirm_publish": True}
# The routing key differs from the queue's name, so the default exchange cannot replace the route.
app.conf.task_queues = [
    Queue("emails", Exchange("tasks", "topic"), "email.send", queue_arguments={"x-queue-type": "quorum"})]
app.conf.task_default_queue = "emails"


@app.task(name="send", bind=True)
def send(task, name):
    """Celery publishes a retry to the exchange from which it has received the task."""
    if task.request.retries < 2:
        raise task.retry(countdown=task.request.retries)
    with open(os.environ["RESULT_FILE"], "a") as results:
        print(name, file=results)


if __name__ == "__main__":
    for number in range(10):
        send.apply_async([f"task{number}"], countdown=COUNTDOWN_SECONDS if number % 2 else None)
        print(f"task{number}")
