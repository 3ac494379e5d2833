from collections.abc import Callable


class Signal(set[Callable[[], None]]):
    """The callbacks of the callers that wait for a change. Each is called once, and must not block.

    Any thread may add a callback. It must then check its condition again, because the signal may just have fired.
    """

    def fire(self) -> None:
        if self:
            for wake in self.copy():
                wake()
                self.discard(wake)
