import math

MAX_WINDOW = 500
# A job that holds the GIL delays the reading of a reply, which must not stretch the periods by minutes.
_MAX_ROUND_TRIP = 5.0


class Window:
    """The default prefetch of a consumer in one session: about as many messages as it settles in a second.

    `held` is the number of deliveries that the application has taken and not settled.
    """

    def __init__(self) -> None:
        self.size = 1
        #: True from a receive that has found nothing until the next delivery.
        self.waiting = False
        self._period = 1.0
        self._period_start = math.inf  # infinite while no period runs
        self._settlements = 0
        self._last_use = 0.0

    @property
    def deadline(self) -> float:
        """The time at which advance() must be called."""
        if self._period_start == math.inf:
            return math.inf
        return min(self._period_start, self._last_use) + self._period

    def on_round_trip(self, seconds: float) -> None:
        self._period = 1 + 2 * min(seconds, _MAX_ROUND_TRIP)

    def on_settled(self, now: float) -> None:
        if self._period_start == math.inf:
            self._period_start = now
        self._last_use = now
        self._settlements += 1
        if self.size < MAX_WINDOW and self._settlements >= min(1.25 * self.size, MAX_WINDOW):
            self.size = min(self._settlements, MAX_WINDOW)

    def on_empty(self, held: int, now: float) -> None:
        """Notes that the application has asked for a message while none was buffered."""
        self.waiting = True
        if self.size <= held and self.size < MAX_WINDOW:
            self.size = min(held + 1, MAX_WINDOW)
            if self._period_start == math.inf:
                self._period_start = self._last_use = now

    def advance(self, held: int, now: float, arrived: int = 0) -> None:
        """Ends the period if it is over, which may shrink the window.

        `arrived` is the number of buffered messages if the application's last receive has found none, or else 0.
        """
        if now < self.deadline:
            return
        floor = max(1, held + self.waiting)
        if arrived and not held:
            # The application drains its buffer and then leaves for a while, so the window is what limits its rate.
            if self._settlements and arrived >= self.size:
                self.size = min(2 * self.size, MAX_WINDOW)
            self._last_use = now
        elif now >= self._last_use + self._period:
            self.size = min(self.size, floor)
        elif (target := max(floor, self._settlements)) < 0.75 * self.size:
            self.size = target
        self._settlements = 0
        self._period_start = now if self.size > floor else math.inf
