import hashlib
import random

from .._errors import Error, ErrorCode

_MIN_BACKOFF = 0.05
_MAX_BACKOFF = 2.0
_ATTEMPT_TIMEOUT = 2.0
# A shorter session counts as a failed attempt, so that a router that ends every session is not flooded.
_STABLE_UPTIME = 1.0
_REFUSALS = {ErrorCode.ACCESS_REFUSED, ErrorCode.NOT_FOUND, ErrorCode.FRAME_ERROR, ErrorCode.NOT_IMPLEMENTED}
# A seeded generator would make the same choices in forked processes, or in programs that call random.seed().
_random = random.SystemRandom()


class Routers:
    """Chooses the router, its address and the time of the next connection attempt."""

    def __init__(self, endpoints: list[str], shuffle: bool) -> None:
        self.next_attempt = 0.0
        #: The last failure of each router since a session was open.
        self.errors: dict[str, Error] = {}
        # With only a random start, the clients of a failed router would all move to the same next one.
        self._endpoints = _random.sample(endpoints, len(endpoints)) if shuffle else endpoints
        self._index = 0
        self._failures = 0
        self._salt = _random.randbytes(16) if shuffle else b""
        # The addresses of the current router that have been tried, and whether it has others.
        self._tried: set[str] = set()
        self._has_untried = False

    @property
    def current(self) -> str:
        return self._endpoints[self._index]

    @property
    def attempt_timeout(self) -> float:
        return _ATTEMPT_TIMEOUT * min(1 + self._failures // len(self._endpoints), 4)

    def choose(self, addresses: list[str]) -> str:
        """Returns the address of the current router that is to be tried next."""
        if self._salt:
            addresses = sorted(addresses, key=lambda address: hashlib.sha256(self._salt + address.encode()).digest())
        untried = [address for address in addresses if address not in self._tried] or addresses[:1]
        self._tried.add(untried[0])
        self._has_untried = len(untried) > 1
        return untried[0]

    def failed(self, error: Error, uptime: float, now: float) -> None:
        """Moves on to the next address or router, with a backoff once all have failed."""
        # A refusal at one address says more than that nothing listens at another, as with localhost's two addresses.
        if len(self._tried) < 2 or not self._has_refused(self.current):
            self.errors[self.current] = error
        if uptime >= _STABLE_UPTIME:
            self._failures = 0
        if self._has_untried:
            self._has_untried = False
            return
        self._tried.clear()
        self._index = (self._index + 1) % len(self._endpoints)
        self._failures += uptime < _STABLE_UPTIME
        rounds, position = divmod(self._failures, len(self._endpoints))
        if position == 0:
            self.next_attempt = now + min(_MIN_BACKOFF * 2 ** min(rounds, 10), _MAX_BACKOFF) * _random.uniform(0.5, 1)

    def moved(self) -> None:
        """Moves on to the next address or router at once, because the current one has asked for that."""
        self._failures = 0
        if not self._has_untried:
            self._tried.clear()
            self._index = (self._index + 1) % len(self._endpoints)
        self._has_untried = False

    def all_refused(self) -> bool:
        """Returns True if every router has refused the client for a reason that a retry cannot fix."""
        return not self._tried and all(map(self._has_refused, self._endpoints))

    def _has_refused(self, router: str) -> bool:
        return router in self.errors and self.errors[router].code in _REFUSALS

    def describe_errors(self) -> str:
        return "; ".join(f"{router}: {self.errors.get(router, 'no answer')}" for router in self._endpoints)
