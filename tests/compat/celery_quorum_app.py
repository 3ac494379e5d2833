"""A Celery application with quorum queues. As a program, it sends tasks to a worker and checks their results."""

import os
import time

from celery import Celery
from kombu import Exchange, Queue

QUEUES = ["emails", "billing", "reports"]
TASKS_PER_QUEUE = 40
TIMEOUT = 60

app = Celery("celery_quorum_app", broker=os.environ["AMQP_URL"], backend="rpc://")
app.conf.broker_transport_options = {"confirm_publish": True}
# With quorum queues, Celery schedules tasks in a chain of queues with TTLs, which requires a topic exchange.
app.conf.task_queues = [Queue(name, Exchange("tasks", "topic"), name, queue_arguments={"x-queue-type": "quorum"})
                        for name in QUEUES]
app.conf.task_default_queue = QUEUES[0]


@app.task(name="finish_time")
def finish_time():
    time.sleep(0.1)
    return time.time()


def main():
    finish_time.delay().get(TIMEOUT)
    results = [(queue, finish_time.apply_async(queue=queue)) for queue in QUEUES for _ in range(TASKS_PER_QUEUE)]
    order = [queue for _, queue in sorted((result.get(TIMEOUT), queue) for queue, result in results)]
    first_half, share = order[:len(order) // 2], TASKS_PER_QUEUE / 2
    assert all(share / 2 <= first_half.count(queue) <= 2 * share for queue in QUEUES), order

    sent = time.time()
    assert finish_time.apply_async(countdown=3).get(TIMEOUT) >= sent + 2


if __name__ == "__main__":
    main()
