"""Assertions shared by the Python client's tests."""

import contextlib

import pytest
import segue
from cluster import TIMEOUT


@contextlib.contextmanager
def fails_with(code, match=None):
    with pytest.raises(segue.Error, match=match) as caught:
        yield
    assert caught.value.code == segue.ErrorCode[code], caught.value


def fill(connection, queue, count):
    """Publishes the numbers below `count`, and returns their bodies."""
    bodies = [b"%d" % number for number in range(count)]
    for body in bodies:
        connection.publish(queue, body)
    connection.wait_for_confirms()
    return bodies


def drain(connection, queue):
    """Removes all ready messages, and returns their bodies."""
    count = connection.queue_status(queue).ready
    with connection.consume(queue, no_ack=True) as consumer:
        return [consumer.receive(TIMEOUT).body for _ in range(count)]
