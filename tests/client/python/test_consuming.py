import signal
import time
from concurrent.futures import ThreadPoolExecutor

import segue
from cluster import TIMEOUT, eventually
from python_checks import drain, fails_with, fill
from python_cluster import tcp_cluster


def test_acks_are_sent_before_the_connection_closes(cluster, connection, queue):
    bodies = fill(connection, queue, 3000)
    with segue.connect(cluster.endpoint()) as worker:
        for body, delivery in zip(bodies[:2000], worker.consume(queue)):
            assert (delivery.body, delivery.redelivered) == (body, False)
            delivery.ack()
    eventually(lambda: connection.queue_status(queue) == segue.QueueStatus(1000, 0, 0, 0))
    # The prefetched messages were released, which does not count as a failed delivery.
    delivery = connection.get(queue)
    assert (delivery.body, delivery.delivery_count) == (b"2000", 0)


def test_outcomes(connection, name):
    dead = connection.declare_queue(name + ".dead").name
    connection.declare_queue(name, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
    fill(connection, name, 2)
    consumer = connection.consume(name, prefetch=1)
    consumer.receive(TIMEOUT).nack()
    delivery = consumer.receive(TIMEOUT)
    assert (delivery.body, delivery.redelivered, delivery.delivery_count) == (b"0", True, 1)
    delivery.release()
    delivery = consumer.receive(TIMEOUT)
    assert (delivery.body, delivery.delivery_count) == (b"0", 1)
    delivery.reject()
    with fails_with("PRECONDITION_FAILED"):
        delivery.ack()
    consumer.receive(TIMEOUT).nack(delay=3600)
    eventually(lambda: connection.queue_status(name) == segue.QueueStatus(0, 0, delayed=1, consumers=1))
    letter = connection.consume(dead).receive(TIMEOUT)
    assert (letter.body, letter.properties.headers["x-death"][0]["reason"]) == (b"0", "rejected")


def test_a_paused_queue_accepts_messages_and_delivers_them_after_the_pause(connection, queue):
    consumer = connection.consume(queue)
    connection.pause_queue(queue)
    bodies = fill(connection, queue, 3)
    assert connection.get(queue) is None
    assert connection.queue_status(queue) == segue.QueueStatus(3, 0, 0, 1)
    connection.pause_queue(queue, False)
    deliveries = [consumer.receive(TIMEOUT) for _ in bodies]
    assert [(each.body, each.offset) for each in deliveries] == [(body, None) for body in bodies]
    with fails_with("NOT_FOUND"):
        connection.pause_queue(queue + ".missing")


def test_extend(connection, queue, caplog):
    fill(connection, queue, 1)
    delivery = connection.consume(queue, arguments={"x-consumer-timeout": 3_600_000}).receive(TIMEOUT)
    delivery.extend()
    assert connection.queue_status(queue).unacked == 1
    connection.ack_confirmed(delivery)
    assert connection.queue_status(queue) == segue.QueueStatus(0, 0, 0, 1)
    assert not caplog.text

    # It is no error to extend a delivery that has timed out. The worker's recipe tests a timely extension.
    fill(connection, connection.declare_queue(queue + ".short").name, 1)
    with connection.consume(queue + ".short", arguments={"x-consumer-timeout": 1}) as consumer:
        expired, _ = consumer.receive(TIMEOUT), consumer.receive(TIMEOUT)
        assert expired.wait_revoked(TIMEOUT)
        expired.extend()
        assert connection.queue_status(queue + ".short").consumers == 1
        assert "had no effect" not in caplog.text


def test_prefetch(connection, queue):
    fill(connection, queue, 10)
    with connection.consume(queue, prefetch=2) as consumer:
        held = [consumer.receive(TIMEOUT) for _ in range(2)]
        assert connection.queue_status(queue).unacked == 2
        assert consumer.receive(0) is None
        consumer.set_prefetch(5)
        eventually(lambda: connection.queue_status(queue).unacked == 5)
    assert list(consumer) == []
    connection.ack_confirmed(held[0])
    assert connection.queue_status(queue) == segue.QueueStatus(8, 1, 0, 0)


def test_get(connection, queue):
    assert connection.get(queue) is None
    fill(connection, queue, 2)
    connection.get(queue).nack()
    delivery = connection.get(queue)
    assert (delivery.body, delivery.delivery_count) == (b"0", 1)
    delivery.ack()
    connection.get(queue, no_ack=True).ack()
    assert connection.queue_status(queue) == segue.QueueStatus(0, 0, 0, 0)


def test_a_slow_consumer_buffers_a_bounded_amount():
    with tcp_cluster(limits={"delivery_window_bytes": "256KiB"}) as cluster:
        with segue.connect(cluster.endpoint()) as connection:
            connection.declare_queue("q", durable=False)
            for _ in range(200):
                connection.publish("q", bytes(64 << 10))
            connection.wait_for_confirms()
            consumer = connection.consume("q", no_ack=True)
            eventually(lambda: connection.queue_status("q").ready <= 200 - 64)
            # Each round trip would let another window through if the client kept reporting what it has received.
            assert min(connection.queue_status("q").ready for _ in range(50)) >= 200 - 80
            assert all(consumer.receive(TIMEOUT) for _ in range(200))


def test_refused_and_cancelled_consumers(connection, queue):
    with fails_with("NOT_FOUND"):
        connection.consume("missing")
    consumer = connection.consume(queue, exclusive=True)
    with fails_with("ACCESS_REFUSED"):
        connection.consume(queue)
    connection.delete_queue(queue)
    with fails_with("NOT_FOUND"):
        consumer.receive(TIMEOUT)


def test_closing_the_connection_ends_iteration_in_another_thread(connection, queue):
    consumer = connection.consume(queue)
    with ThreadPoolExecutor() as pool:
        received = pool.submit(list, consumer)
        connection.close()
        assert received.result(TIMEOUT) == []


def test_request_and_reply(cluster, connection, queue):
    def serve(server, requests):
        for request in requests:
            server.reply(request, request.body[::-1])
            request.ack()

    with ThreadPoolExecutor(9) as pool, segue.connect(cluster.endpoint()) as server:
        pool.submit(serve, server, server.consume(queue))
        replies = pool.map(lambda number: connection.call(queue, f"call {number}").body, range(40))
        assert list(replies) == [f"call {number}"[::-1].encode() for number in range(40)]


def test_failed_calls(connection, queue):
    with fails_with("NO_ROUTE"):
        connection.call("missing", b"")
    with fails_with("NOT_FOUND"):
        connection.call(queue, b"", exchange="missing")
    with fails_with("TIMEOUT"):
        connection.call(queue, b"late", timeout=0.05)
    # The late reply must not be mistaken for the next one.
    with ThreadPoolExecutor() as pool, connection.consume(queue) as requests:
        reply = pool.submit(connection.call, queue, b"next")
        for request in (requests.receive(TIMEOUT), requests.receive(TIMEOUT)):
            connection.reply(request, request.body)
        assert reply.result().body == b"next"


def test_an_idle_application_keeps_its_session(cluster, name):
    with segue.connect(cluster.endpoint(), heartbeat=2) as connection:
        connection.declare_queue(name, exclusive=True)
        time.sleep(5)  # the behaviour under test: more than two heartbeat intervals without a call
        assert fill(connection, name, 1) == drain(connection, name)


def test_a_signal_handler_may_close_a_consumer_whose_call_it_interrupts(connection, queue, monkeypatch):
    consumer = connection.consume(queue)
    previous = signal.signal(signal.SIGUSR1, lambda *_: consumer.close())
    waiter = connection._inner._driver._waiter

    def interrupted_waiter():
        monkeypatch.undo()
        signal.raise_signal(signal.SIGUSR1)
        return waiter()

    monkeypatch.setattr(connection._inner._driver, "_waiter", interrupted_waiter)
    try:
        assert list(consumer) == []
    finally:
        signal.signal(signal.SIGUSR1, previous)
