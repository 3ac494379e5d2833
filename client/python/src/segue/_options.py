"""The settings of a connection."""

import enum
import inspect
import os
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import ParamSpec, TypeVar

from ._errors import Error
from ._text_file import read_lines

P = ParamSpec("P")
T = TypeVar("T")


class ConnectionState(enum.Enum):
    """The argument of Options.on_state."""

    CONNECTING = enum.auto()
    CONNECTED = enum.auto()
    CLOSED = enum.auto()


@dataclass(frozen=True)
class Options:
    """The arguments of connect(). Times are in seconds."""

    #: Router endpoints, each as HOST:PORT, tcp://HOST:PORT or ipc://PATH. A string may hold several, separated by
    #: commas. The default is $SEGUE_ROUTER, or else the local router.
    routers: str | Sequence[str] = field(default_factory=lambda: os.environ.get("SEGUE_ROUTER") or "127.0.0.1:5680")
    _: KW_ONLY
    #: Each connection tries `routers`, and the addresses of each name, in its own random order, so that clients spread
    #: evenly, also after a router fails. Set it to False to keep the given order and the resolver's.
    shuffle_routers: bool = True
    vhost: str = "/"
    #: The credentials, required if the cluster has users.
    user: str = ""
    password: str = field(default="", repr=False)
    #: A file whose first line replaces `password`. It is read for each connection attempt, so the password can change
    #: while the program runs. If the routers refuse a reconnect, the client keeps trying while it has this file or
    #: `token`. With a fixed password, the connection closes with ACCESS_REFUSED after two minutes.
    password_file: str | os.PathLike[str] | None = None
    #: Returns the OAuth 2 token that replaces them. The router ends the session when the token expires, and the client
    #: reconnects with the next one. Runs on a background thread for each connection attempt. If it raises an
    #: exception, that attempt fails and the client tries again.
    token: Callable[[], str] | None = None
    #: A file of router public keys. Without it nothing is encrypted, not even the password. Key files are read again
    #: for each reconnect.
    router_key_file: str | os.PathLike[str] | None = None
    #: A file with this client's secret key. Needed only if the routers restrict client keys.
    client_key_file: str | os.PathLike[str] | None = None
    #: Identifies the application in the broker's logs.
    client_name: str = "segue-python"
    #: The id, up to 64 bytes, by which the broker recognizes resent messages. Set it only to deduplicate across
    #: restarts of the application, and set `first_seq` to the lowest Confirmation.seq that was not confirmed.
    producer_id: bytes = field(default_factory=lambda: os.urandom(16))
    first_seq: int = 1
    #: The client reconnects after two intervals without a complete frame, so the largest message must arrive in one.
    heartbeat: float = 10.0
    #: How long connect() tries to reach a router.
    connect_timeout: float = 10.0
    #: How long other operations wait, unless they are given their own timeout.
    timeout: float = 30.0
    #: publish() waits while this many messages, or bytes of bodies and headers, are unconfirmed.
    max_in_flight_messages: int = 1000
    max_in_flight_bytes: int = 64 << 20
    #: Must not exceed the routers' limits.max_batch_messages.
    max_batch_messages: int = 1000
    #: The callbacks run one at a time on the connection's event thread, also with asyncio. A call on the connection
    #: that would wait fails there with NOT_ALLOWED. An exception in a callback is logged and ignored.
    #:
    #: Called when a session opens, when it is lost, and when the connection ends, with the error that caused this.
    on_state: Callable[[ConnectionState, Error | None], object] | None = None
    #: Called with the router and the reason after each failed connection attempt, including those of connect().
    on_attempt_failed: Callable[[str, Error], object] | None = None
    #: Called with the reason when the broker blocks publishes, and with None when that ends.
    on_blocked: Callable[[str | None], object] | None = None

    def __post_init__(self) -> None:
        if not self.endpoints:
            raise ValueError("routers is empty; specify at least one router")
        if any(endpoint.startswith(("amqp://", "amqps://")) for endpoint in self.endpoints):
            # The message omits the URL, which may contain a password.
            raise ValueError("routers has an AMQP URL; use HOST:PORT with the router's ZeroMQ port, 5680 by default")
        if not 1 <= len(self.producer_id) <= 64:
            raise ValueError(f"producer_id has {len(self.producer_id)} bytes; it must have 1 to 64")
        if self.password_file and (self.password or self.token):
            raise ValueError("password_file cannot be combined with password or token")
        if self.client_key_file and not self.router_key_file:
            raise ValueError("client_key_file requires router_key_file")
        for name in ("token", "on_state", "on_attempt_failed", "on_blocked"):
            if inspect.iscoroutinefunction(getattr(self, name)):
                raise TypeError(f"{name} runs on a background thread, so it must be a plain function, not `async def`")
        if not 0.1 <= self.heartbeat <= 600:
            raise ValueError(f"heartbeat is {self.heartbeat}; it must be from 0.1 to 600 seconds")
        for name in ("first_seq", "max_in_flight_messages", "max_in_flight_bytes", "max_batch_messages"):
            if getattr(self, name) < 1:
                raise ValueError(f"{name} is {getattr(self, name)}; it must be 1 or more")

    def read_password(self) -> str | None:
        """Returns the first line of `password_file`, if that is set. Raises OSError or ValueError."""
        if not self.password_file:
            return None
        lines = read_lines(self.password_file)
        if not lines or not lines[0]:
            raise ValueError(f"{self.password_file} must start with a password")
        return lines[0]

    @property
    def endpoints(self) -> list[str]:
        """Returns `routers` as ZeroMQ endpoints."""
        routers = self.routers.replace(",", " ").split() if isinstance(self.routers, str) else self.routers
        return [router if "://" in router else f"tcp://{router}" for router in routers]


def with_arguments_of(make: Callable[P, Options]) -> Callable[[Callable[[Options], T]], Callable[P, T]]:
    """Turns a function of one Options object into a function with the arguments of `make`."""

    def decorate(function: Callable[[Options], T]) -> Callable[P, T]:
        def wrapper(*args: P.args, **kwargs: P.kwargs) -> T:
            return function(make(*args, **kwargs))

        wrapper.__name__ = wrapper.__qualname__ = function.__name__
        wrapper.__doc__ = function.__doc__
        return wrapper

    return decorate
