from collections.abc import Callable


class Signal(set[Callable[[], None]]):
    """The callbacks of the callers that wait for a change. Each is called once, and must not block."""

    def fire(self) -> None:
        while self:
            self.pop()()
