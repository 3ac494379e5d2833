"""Settles the jobs of serve() after their handlers have ended."""

from collections.abc import Callable
from functools import partial

from .._errors import Error
from .._values import encode_reason
from ..v1 import types_pb2
from .consumers import Consumers, Subscription
from .pool import Job
from .rejections import Rejections


class Jobs:
    """Acknowledges each job once its publishes are confirmed, so that its worker need not wait for them."""

    def __init__(self, consumers: Consumers, rejections: Rejections, on_refused: Callable[[str, Error], None]) -> None:
        self._consumers = consumers
        self._rejections = rejections
        # Called with the routing key of a job that fails because of a rejected publish.
        self._on_refused = on_refused
        self._awaiting_confirms: dict[Job, Subscription] = {}

    def decline(self, subscription: Subscription, job: Job) -> None:
        """Releases a job that a worker has taken, but not started."""
        self._consumers.decline(subscription, job.message)
        self._remove(subscription, job)

    def finish(self, subscription: Subscription, job: Job, failure: bytes | None = None) -> None:
        """Settles a job, now or after its confirms. `failure` describes the exception that its handler has raised."""
        message, settle = job.message, self._consumers.settle
        if message.settled:
            self._rejections.hand_over(job)
        elif message.revoked:
            settle(message, types_pb2.OUTCOME_RELEASE)
        elif failure is not None:
            settle(message, types_pb2.OUTCOME_REQUEUE, reason=failure)
        elif job.settled < job.added:
            self._awaiting_confirms[job] = subscription
            job.on_settled = partial(self._resume, job)
            return
        elif job.rejected and job.rejected.pending:
            error = job.rejected.error()
            self._on_refused(message.header.routing_key, error)
            settle(message, types_pb2.OUTCOME_REQUEUE, reason=encode_reason(error))
        else:
            settle(message, types_pb2.OUTCOME_ACK)
            self._rejections.hand_over(job)  # a task that the handler has left behind may still be publishing
        self._remove(subscription, job)

    def release_revoked(self) -> None:
        """Stops waiting for the confirms of revoked jobs."""
        for job in [job for job in self._awaiting_confirms if job.message.revoked]:
            self._resume(job)

    def _resume(self, job: Job) -> None:
        job.on_settled = None
        self.finish(self._awaiting_confirms.pop(job), job)

    def _remove(self, subscription: Subscription, job: Job) -> None:
        pool = subscription.pool
        assert pool
        pool.jobs.discard(job)
        if pool.orphans:
            self._consumers.fit_to_workers(subscription)
        if not pool.jobs:
            pool.emptied.fire()
