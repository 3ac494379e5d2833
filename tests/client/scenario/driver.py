"""Drives the Python client. ../python/test_scenarios.py and test_job_outcomes.py describe the commands."""

import gc
import os
import select
import sys
import threading
import time
import tracemalloc
from concurrent.futures import ThreadPoolExecutor

import segue


def await_revocation(delivery: segue.Delivery, seconds: float) -> str:
    return delivery.revoke_reason.name if delivery.wait_revoked(seconds) else "no"


class Driver:
    def __init__(self):
        self.connection = self.consumer = None
        self.held, self.seen, self.job_log = [], [], []
        self.finishing = threading.Event()

    def run(self, command, *arguments):
        try:
            result = getattr(self, command)(*arguments)
        except segue.Error as error:
            return segue.ErrorCode(error.code).name
        return "ok" if result is None else str(result)

    def connect(self, routers, order, user="", password_file=None):
        seen = self.seen
        self.connection = segue.connect(
            routers, shuffle_routers=order == "shuffled", heartbeat=60, connect_timeout=60, timeout=60,
            user=user, password_file=password_file,
            on_state=lambda state, error: seen.append(state.name.lower() + ("!" if error else "")),
            on_attempt_failed=lambda router, error: seen.append("failed"),
            on_blocked=lambda reason: seen.append("unblocked" if reason is None else "blocked"))

    def close(self):
        self.connection.close()

    def events(self):
        return " ".join(self.seen)

    def ready(self, queue):
        return self.connection.queue_status(queue).ready

    def publish(self, queue, body):
        self.connection.publish(queue, body)

    def wait(self):
        self.connection.wait_for_confirms(float("inf"))

    def store(self, queue, body):
        self.connection.publish_confirmed(queue, body)

    def race(self, queue):
        def publish(thread):
            bodies = (f"{thread}.{number}" for number in range(25))
            return [body for body in bodies if self.run("publish", queue, body) == self.run("wait") == "ok"]

        with ThreadPoolExecutor(8) as pool:
            return " ".join(sum(pool.map(publish, range(8)), []))

    def call(self, queue, body, seconds):
        return self.connection.call(queue, body, timeout=float(seconds)).body.decode()

    def consume(self, queue, mode="default"):
        options = {"prefetch": int(mode)} if mode.isdigit() else {} if mode == "default" else {mode: True}
        self.consumer = self.connection.consume(queue, **options)

    def subscribe(self, exchange, key):
        self.consumer = self.connection.consume_exchange(exchange, key, on_gap=lambda: print("gap", end=" "))

    def receive(self, seconds="inf"):
        if not (delivery := self.consumer.receive(float(seconds))):
            return "TIMEOUT"
        self.held.append(delivery)
        return delivery.body.decode() + ("*" if delivery.redelivered else "")

    def ack(self):
        while self.held:
            self.held.pop(0).ack()

    def nack(self, *reason):
        self.held.pop().nack(reason=" ".join(reason))

    def reject(self, *reason):
        self.held.pop().reject(" ".join(reason))

    def reply(self, body):
        self.connection.reply(self.held[-1], body)

    def serve(self, queue, concurrency):
        self.stopping = threading.Event()
        self.server = ThreadPoolExecutor().submit(
            self.connection.serve, queue, self.run_job, concurrency=int(concurrency), stop=self.stopping)

    def run_job(self, job):
        name, action = job.body.decode().split(":")
        self.job_log.append("+" + name)
        time.sleep(1 if action == "slow" else 0.01)
        if action in ("watch", "hold"):
            self.job_log.append(f"{name}={await_revocation(job, 0 if self.finishing.is_set() else 3600)}")
        if action == "hold":
            self.finishing.wait()
        if ">" in action:
            self.publish_result(job, *action.split(">"))
        self.job_log.append("-" + name)
        if action == "crash":
            os._exit(1)
        if action == "reject":
            job.reject("unwanted")
        if action == "fail" or (action == "once" and not job.delivery_count):
            raise RuntimeError(f"attempt {job.delivery_count}")

    def publish_result(self, job: segue.Delivery, how: str, target: str) -> None:
        if how == "store":
            self.run("store", target, job.body)
        elif how == "mandatory":
            self.connection.publish(target, job.body, exchange=target, mandatory=True)
        elif how == "thread":
            self.thread("publish", target, job.body)
        else:
            self.publish(target, job.body)
        if how == "unread":
            time.sleep(0.1)
        if how == "wait" and self.run("wait") != "ok":
            self.job_log.append("refused")
        if how == "ack":
            job.ack()

    def finish(self) -> None:
        self.finishing.set()

    def revoked(self, seconds: str = "inf") -> str:
        return await_revocation(self.held[-1], float(seconds))

    def get(self, queue: str) -> str:
        self.held.append(self.connection.get(queue))
        return self.held[-1].body.decode()

    def unsubscribe(self) -> None:
        self.consumer.close()

    def confirm(self) -> None:
        self.connection.ack_confirmed(self.held[-1])

    def cancel(self, queue: str, message_id: str = "") -> str:
        try:
            jobs = self.connection.cancel_job(queue, message_id)
        except ValueError:
            return "INVALID_ARGUMENT"
        return f"{jobs.delayed} {jobs.ready} {jobs.in_backoff} {jobs.running}"

    def jobs(self):
        return " ".join(self.job_log)

    def stop(self):
        self.stopping.set()
        return self.served()

    def served(self):
        self.server.result()

    def work(self, seconds="inf"):
        body = self.receive(seconds)
        self.ack()
        return body

    def ended(self):
        return "yes" if self.held[-1].session_ended else "no"

    def poll(self, seconds):
        poller = select.poll()
        poller.register(self.consumer.fileno(), select.POLLIN)
        return "readable" if poller.poll(1000 * float(seconds)) else "TIMEOUT"

    def memory(self):
        if not tracemalloc.is_tracing():
            tracemalloc.start()
        gc.collect()
        return tracemalloc.get_traced_memory()[0]

    def repeat(self, count, *command):
        return " ".join(self.run(*command) for _ in range(int(count)))

    def thread(self, *command):
        results = []
        thread = threading.Thread(target=lambda: results.append(self.run(*command)))
        thread.start()
        thread.join()
        return results[0]

    def fork(self):
        if child := os.fork():
            return os.waitpid(child, 0)[1]

    def exit(self):
        self.connection = self.consumer = self.held = None
        gc.collect()
        sys.exit()


driver = Driver()
for line in sys.stdin:
    print(driver.run(*line.split()), flush=True)
