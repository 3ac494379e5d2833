import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import segue
from cluster import TIMEOUT, eventually
from python_checks import drain, fails_with, fill
from python_cluster import Proxy, tcp_cluster
from segue._core.protocol import Protocol


def endpoints(cluster):
    return [router["endpoint"] for router in cluster.config["routers"]]


def router_of(cluster, connection):
    return f"r{endpoints(cluster).index(connection.router) + 1}"


def first_two_routers(**options):
    random.seed(1)  # as in forked workers, or in a program that wants repeatable results
    routers = Protocol(segue.Options("a:1,b:1,c:1,d:1", **options)).routers
    first = routers.current
    routers.failed(segue.Error(segue.ErrorCode.DISCONNECTED, "killed"), uptime=60, now=0)
    return first, routers.current


def test_clients_spread_over_all_routers_and_then_over_all_survivors():
    assert len({first_two_routers() for _ in range(1000)}) == 4 * 3
    assert {first_two_routers(shuffle_routers=False) for _ in range(20)} == {("tcp://a:1", "tcp://b:1")}
    random.seed()


@pytest.mark.parametrize("routers", [1, 2], ids=["restart", "failover"])
def test_killing_routers_during_pipelined_publishing_loses_and_repeats_nothing(routers):
    with tcp_cluster(routers) as cluster, segue.connect(endpoints(cluster)) as connection:
        connection.declare_queue("q")
        bodies = [b"%d" % number for number in range(30_000)]
        confirmations = []
        for number, body in enumerate(bodies):
            confirmations.append(connection.publish("q", body))
            if number % 7000 == 6999:
                victim = router_of(cluster, connection)
                cluster.kill(victim)
                cluster.start(victim)
        connection.wait_for_confirms()
        assert all(each.done and not each.error for each in confirmations)
        assert drain(connection, "q") == bodies


def test_messages_that_were_stored_but_not_confirmed_are_not_stored_again():
    with tcp_cluster(routers=2) as cluster, Proxy(cluster.endpoint()) as proxy:
        with segue.connect(cluster.endpoint("r2")) as observer:
            observer.declare_queue("q")
            with segue.connect([proxy.endpoint, cluster.endpoint("r2")], shuffle_routers=False) as connection:
                assert connection.router == proxy.endpoint
                proxy.drop_replies = True
                confirmations = [connection.publish("q", b"%d" % number) for number in range(500)]
                eventually(lambda: observer.queue_status("q").ready == 500)
                assert not any(each.done for each in confirmations)
                cluster.kill("r1")
                connection.publish("q", b"500")
                connection.wait_for_confirms()
                assert connection.router == cluster.endpoint("r2")
            assert drain(observer, "q") == [b"%d" % number for number in range(501)]


def test_consumers_resume_after_failover_and_node_restart():
    with tcp_cluster(routers=2) as cluster, segue.connect(endpoints(cluster)) as connection:
        connection.declare_queue("q")
        fill(connection, "q", 3)
        consumer = connection.consume("q", prefetch=2)
        connection.ack_confirmed(consumer.receive(TIMEOUT))
        held = [consumer.receive(TIMEOUT), consumer.receive(TIMEOUT)]
        cluster.kill(router_of(cluster, connection))
        connection.wait_for_confirm(connection.publish("q", b"3"))
        eventually(lambda: connection.queue_status("q") == segue.QueueStatus(1, 2, 0, 1))
        connection.ack_confirmed(held.pop(0))
        held.append(consumer.receive(TIMEOUT))
        connection.publish_confirmed("q", b"4")
        cluster.kill("n1")
        cluster.start("n1")
        for delivery in held:
            connection.ack_confirmed(delivery)
        assert [each.body for each in (*held, consumer.receive(TIMEOUT))] == [b"2", b"3", b"4"]


def test_an_old_delivery_cannot_settle_the_message_that_now_has_its_tag(proxy, connection, queue):
    fill(connection, queue, 1)
    with segue.connect(proxy.endpoint) as worker:
        stale = worker.get(queue)
        proxy.disconnect()
        eventually(lambda: proxy.connections > 1 and worker.queue_status(queue).ready == 1)
        assert worker.get(queue).redelivered
        stale.ack()
        assert worker.queue_status(queue).unacked == 1


def test_a_silent_router_is_replaced_and_a_declare_is_repeated(proxy, name):
    with segue.connect(proxy.endpoint, heartbeat=1) as connection:
        proxy.drop_replies = True
        assert connection.declare_queue(name).name == name
        assert proxy.connections > 1


def test_a_purge_is_not_repeated(proxy, connection, queue):
    fill(connection, queue, 1)
    with ThreadPoolExecutor() as pool, segue.connect(proxy.endpoint) as purger:
        proxy.drop_replies = True
        purged = pool.submit(purger.purge_queue, queue)
        eventually(lambda: connection.queue_status(queue).ready == 0)
        proxy.disconnect()
        with fails_with("DISCONNECTED", match="may or may not"):
            purged.result()


def test_a_call_fails_with_its_session_and_later_calls_work(proxy, connection, queue):
    requests = connection.consume(queue, no_ack=True)
    with ThreadPoolExecutor() as pool, segue.connect(proxy.endpoint) as caller:
        reply = pool.submit(caller.call, queue, b"lost")
        assert requests.receive(TIMEOUT).body == b"lost"
        proxy.disconnect()
        with fails_with("DISCONNECTED"):
            reply.result()
        reply = pool.submit(caller.call, queue, b"second")
        request = requests.receive(TIMEOUT)
        connection.reply(request, request.body)
        assert reply.result().body == b"second"


def test_a_consumer_of_an_exclusive_queue_reports_that_the_queue_is_gone(proxy, name):
    with segue.connect(proxy.endpoint) as connection:
        consumer = connection.consume(connection.declare_queue(name, exclusive=True).name)
        proxy.disconnect()
        with pytest.raises(segue.Error) as caught:
            consumer.receive(TIMEOUT)
        assert caught.value.code in (segue.ErrorCode.NOT_FOUND, segue.ErrorCode.RESOURCE_LOCKED)


def test_a_producer_id_deduplicates_across_connections_and_has_one_owner(cluster, connection, queue):
    with segue.connect(cluster.endpoint(), producer_id=queue.encode()[:64]) as first:
        fill(first, queue, 3)
        with segue.connect(cluster.endpoint(), producer_id=queue.encode()[:64], first_seq=3) as second:
            assert [second.publish(queue, body).seq for body in (b"2", b"3")] == [3, 4]
        eventually(lambda: first.router is None)
        with fails_with("NOT_ALLOWED"):
            first.publish(queue, b"evicted")
    assert drain(connection, queue) == [b"0", b"1", b"2", b"3"]


def test_unusable_endpoints_are_skipped_and_named(cluster, tmp_path):
    dead = f"ipc://{tmp_path}/none"
    with segue.connect(["nonsense", dead, cluster.endpoint()], shuffle_routers=False) as connection:
        assert connection.router == cluster.endpoint()
    with fails_with("DISCONNECTED", match=dead):
        segue.connect(dead, connect_timeout=0.1)


def test_a_message_that_arrives_slowly_does_not_end_the_session(connection, queue, proxy):
    body = bytes(512 << 10)
    connection.publish(queue, body)
    connection.wait_for_confirms()
    proxy.reply_rate = len(body) / 3
    with segue.connect([proxy.endpoint], heartbeat=0.5) as slow:
        assert drain(slow, queue) == [body]
    assert proxy.connections == 1


def test_a_name_with_both_families_reaches_an_ipv4_listener(cluster, installed, tmp_path):
    unshare = ["unshare", "--mount", "--map-root-user"]
    if subprocess.run([*unshare, "true"]).returncode != 0:
        pytest.skip("needs mount namespaces")
    host, port = cluster.endpoint().removeprefix("tcp://").split(":")
    (tmp_path / "hosts").write_text(f"fe80::1 both\n{host} both\n")  # a link-local address fails at once
    script = f"import segue; segue.connect('both:{port}').close()"
    with_hosts = f'mount --bind {tmp_path}/hosts /etc/hosts && exec "$0" "$@"'
    subprocess.run([*unshare, "sh", "-c", with_hosts, sys.executable, "-c", script], cwd=installed, check=True)
