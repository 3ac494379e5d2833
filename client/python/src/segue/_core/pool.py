"""The state that the workers of one serve() call share with the I/O thread."""

import threading

from .messages import Message
from .rejections import JobPublisher
from .signal import Signal


class Job(JobPublisher):
    """One run of a handler."""

    __slots__ = ("message",)

    def __init__(self, message: Message) -> None:
        super().__init__()
        self.message = message


class Pool:
    """Knows which jobs occupy the workers, and which keys they have."""

    def __init__(self, concurrency: int) -> None:
        self.concurrency = concurrency
        #: The jobs that run or wait for confirms. A worker adds each, and the I/O thread removes it.
        self.jobs: set[Job] = set()
        #: Fires when the last job is removed.
        self.emptied = Signal()
        #: The result of count_orphans() for which the subscription's limits were last set.
        self.orphans = 0
        self._keys: dict[int, Message] = {}
        # Keeps a worker from removing the key that another has just added. The I/O thread only reads the keys.
        self._lock = threading.Lock()

    def count_orphans(self) -> int:
        """Returns the number of jobs that occupy a worker, although the broker no longer counts them."""
        running = (job.message for job in self.jobs.copy() if job.is_running)
        return sum(message.session_ended or not message.is_counted for message in running)

    def is_key_busy(self, message: Message) -> bool:
        """Any thread. Returns True if a running job has the message's key, and has not passed it on by settling."""
        other = self._keys.get(message.key)
        return other is not None and (other.revoked or not other.settled)

    def start(self, job: Job) -> bool:
        """Any thread. Registers a job, which then needs end(). Returns False if it must not run."""
        message = job.message
        self.jobs.add(job)
        if message.key:
            with self._lock:
                if self.is_key_busy(message):
                    return False
                self._keys[message.key] = message
        # Checked last, so that the I/O thread finds the job if it revokes the message after this.
        return not message.revoked

    def end(self, job: Job) -> None:
        """Any thread. Frees the job's worker and key."""
        job.is_running = False
        if key := job.message.key:
            with self._lock:
                if self._keys.get(key) is job.message:
                    del self._keys[key]
