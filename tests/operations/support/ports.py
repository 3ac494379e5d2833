"""TCP ports for servers that cannot choose their own, or that must keep theirs across a restart."""

import socket


def reserve_port(host="127.0.0.1"):
    """Returns a free port, which the kernel assigns to no other socket until this process exits.

    The port stays bound to a socket that does not listen. A server needs SO_REUSEADDR to listen on it, and connections
    are refused while none does.
    """
    with socket.socket() as reservation:
        reservation.bind((host, 0))
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        port = reservation.getsockname()[1]
        reservation.detach()
    return port
