"""A publish that waits delays only the methods that depend on it."""

import contextlib
import time
import uuid

import pika
import pytest
from pika import spec

import amqp10_client
import stomp_client
from amqp_client import Closed, Connection, properties
from cluster import eventually, running_cluster
from queue_helpers import status
from small_disks import disk_alarm

TIMEOUT = 1  # timeouts.shard_unavailable_timeout, in seconds
SETTINGS = {"timeouts": {"shard_unavailable_timeout": f"{TIMEOUT}s"}}


@pytest.fixture(scope="module")
def broker():
    with running_cluster(nodes=1, stomp=True) as cluster:
        yield cluster


def open_channel(cluster, vhost="/"):
    return Connection(cluster.address(listener="amqp"), vhost=vhost).channel()


@contextlib.contextmanager
def full_vhost(cluster, vhost):
    """Publishes wait before they are routed."""
    cluster.api("PUT", f"vhosts/{vhost}", {"limits": {"max-bytes": 100_000}})
    filler = open_channel(cluster, vhost)
    filler.declare("full")
    filler.call(spec.Confirm.Select())
    eventually(lambda: filler.publish("full", bytes(60_000)) or isinstance(filler.receive(), spec.Basic.Nack))
    yield
    filler.call(spec.Queue.Purge(queue="full"))


def full_disk(cluster, _vhost):
    """Publishes wait after they are routed."""
    return disk_alarm(cluster)


@pytest.fixture
def vhost(broker):
    """A virtual host in which the exchange "app" leads to the queue "jobs", and through "inner" to "results"."""
    broker.api("PUT", f"vhosts/{(name := uuid.uuid4().hex)}", {})
    channel = open_channel(broker, name)
    for exchange in "app", "inner", "other":
        channel.call(spec.Exchange.Declare(exchange=exchange, type="direct"))
    for queue in "jobs", "results", "spare":
        channel.declare(queue)
    channel.call(spec.Queue.Bind(queue="jobs", exchange="app", routing_key="jobs"))
    channel.call(spec.Exchange.Bind(destination="inner", source="app", routing_key="results"))
    channel.call(spec.Queue.Bind(queue="results", exchange="inner", routing_key="results"))
    for body in b"first", b"second":
        channel.publish("jobs", body)
    channel.connection.close()
    return name


def assert_unanswered(channel):
    """Checks that the channel's method has had no reply, although the same round trips on a later channel have."""
    later = channel.connection.channel()
    later.declare(uuid.uuid4().hex)
    later.ready("results")
    assert not channel.connection.received[channel.number]


@pytest.mark.parametrize("exchange", ["", "app"])
@pytest.mark.parametrize("cause", [full_disk, full_vhost])
def test_methods_for_other_queues_are_answered(broker, vhost, cause, exchange):
    channel = open_channel(broker, vhost)
    with cause(broker, vhost):
        channel.publish("results", b"waits", exchange)
        assert channel.get("jobs").body == b"first"
        assert channel.ready("jobs") == 1
        tag = channel.consume("jobs", no_ack=True)
        assert channel.receive().body == b"second"
        assert channel.call(spec.Basic.Cancel(tag)).consumer_tag == tag
        channel.declare("new")
        for method in (spec.Exchange.Declare(exchange="new", type="direct"),
                       spec.Queue.Bind(queue="new", exchange="other", routing_key="results"),
                       spec.Queue.Unbind(queue="new", exchange="other", routing_key="results"),
                       spec.Queue.Purge(queue="new"), spec.Queue.Delete(queue="new"),
                       spec.Exchange.Delete(exchange="new")):
            assert channel.call(method).NAME == method.NAME + "Ok"
        assert channel.connection.channel().ready("results") == 0
    assert channel.ready("results") == 1


@pytest.mark.parametrize("cause", [full_disk, full_vhost])
def test_methods_for_the_same_queue_and_a_close_wait(broker, vhost, cause):
    def waiting(method, key, exchange="", **options):
        channel = open_channel(broker, vhost)
        channel.publish(key, b"waits", exchange, **options)
        channel.send(method)
        assert_unanswered(channel)
        return channel

    setup = open_channel(broker, vhost)
    for queue in "get", "purge", "delete", "copy", "cancel":
        setup.declare(queue)
    setup.declare("parts", arguments={"x-partitions": 2, "x-key-source": "routing-key"})
    tag = setup.consume("cancel", no_ack=True)
    with cause(broker, vhost):
        get = waiting(spec.Basic.Get(queue="get"), "get")
        counted = [waiting(spec.Queue.Purge(queue="purge"), "purge"),
                   waiting(spec.Queue.Purge(queue="parts"), "parts"),
                   waiting(spec.Queue.Delete(queue="delete"), "delete"),
                   waiting(spec.Queue.Declare(queue="results", passive=True), "results", "app"),
                   waiting(spec.Queue.Purge(queue="copy"), "spare", encoded=properties(headers={"CC": ["copy"]}))]
        close = waiting(spec.Channel.Close(200, "", 0, 0), "spare")
        setup.publish("cancel", b"waits")
        setup.send(spec.Basic.Cancel(tag))
        assert_unanswered(setup)
    assert get.receive().body == b"waits"
    assert [channel.receive().message_count for channel in counted] == [1] * len(counted)
    assert isinstance(close.receive(), spec.Channel.CloseOk)
    assert setup.receive().body == b"waits"


@pytest.mark.parametrize("method", [
    spec.Queue.Bind(queue="spare", exchange="app", routing_key="results"),
    spec.Queue.Bind(queue="spare", exchange="inner", routing_key="results"),
    spec.Queue.Unbind(queue="results", exchange="inner", routing_key="results"),
    spec.Exchange.Delete(exchange="inner")], ids=["bind", "bind further on", "unbind", "delete"])
def test_a_change_of_its_route_waits_for_a_publish_that_is_not_routed(broker, vhost, method):
    channel = open_channel(broker, vhost)
    with full_vhost(broker, vhost):
        channel.publish("results", b"waits", "app")
        channel.send(method)
        assert_unanswered(channel)
    channel.receive()
    assert (channel.ready("results"), channel.ready("spare")) == (1, 0)


def test_a_declare_does_not_catch_an_earlier_publish_that_is_not_routed(broker, vhost):
    channel = open_channel(broker, vhost)
    with full_vhost(broker, vhost):
        channel.publish("results", b"waits")
        channel.publish("new", b"unroutable")
        channel.send(spec.Queue.Declare(queue="new", durable=True))
        assert_unanswered(channel)
    channel.receive()
    assert channel.ready("new") == 0


def test_a_method_finds_its_one_publish_behind_thousands_that_are_not_routed(broker, vhost):
    channel = open_channel(broker, vhost)
    with full_vhost(broker, vhost):
        channel.connection.write(b"".join(
            channel.publish_frames("results", exchange="app", encoded=properties(message_id=str(number)))
            for number in range(5000)))
        channel.declare("new")
        assert channel.get("jobs").body == b"first"
        channel.publish("jobs", b"third", "app")
        channel.send(spec.Queue.Purge(queue="jobs"))
        assert_unanswered(channel)
        broker.api("PUT", f"vhosts/{vhost}", {"limits": {"max-bytes": 100_000_000}})
    assert channel.receive().message_count == 2


def test_a_routed_publish_keeps_its_queues_when_its_bindings_change(broker, vhost):
    channel = open_channel(broker, vhost)
    with disk_alarm(broker):
        channel.publish("results", b"waits", "app")
        channel.call(spec.Queue.Bind(queue="spare", exchange="app", routing_key="results"))
        channel.call(spec.Exchange.Delete(exchange="inner"))
    assert (channel.ready("results"), channel.ready("spare")) == (1, 0)


def test_only_the_publishes_of_its_own_channel_delay_a_method(broker, vhost):
    channel = open_channel(broker, vhost)
    with disk_alarm(broker):
        channel.connection.channel().publish("jobs", b"third")
        channel.publish("results", b"waits")
        assert channel.get("jobs").body == b"first"


def test_the_error_of_a_publish_still_precedes_the_reply_to_any_method(broker, vhost):
    channel = open_channel(broker, vhost)
    channel.publish("key", exchange="missing")
    with pytest.raises(Closed, match="404 .*missing"):
        channel.call(spec.Queue.Purge(queue="jobs"))
    assert open_channel(broker, vhost).ready("jobs") == 2


@pytest.mark.parametrize("cause", [full_disk, full_vhost])
def test_stomp_subscribes_to_other_queues(broker, vhost, cause):
    observer = open_channel(broker, vhost)
    with stomp_client.Client(broker.address(listener="stomp"), host=vhost) as client:
        with cause(broker, vhost):
            client.send("SEND", b"waits", destination="/exchange/app/results")
            client.send("SUBSCRIBE", destination="/amq/queue/jobs", id="jobs", receipt="subscribed")
            assert [message.body for message in client.messages(2)] == [b"first", b"second"]
            client.send("UNSUBSCRIBE", id="jobs")
            eventually(lambda: observer.declare("jobs").consumer_count == 0)
            client.send("SUBSCRIBE", destination="/amq/queue/results", id="results")
            assert observer.declare("results").consumer_count == 0
            assert client.pending == []  # a receipt would confirm the earlier message
        client.expect("RECEIPT", "subscribed")
        assert client.message().body == b"waits"


def test_amqp10_receives_from_other_queues(broker):
    channel = open_channel(broker)
    for queue in "jobs", "results":
        channel.declare(queue)
    channel.publish("jobs", b"job")
    channel.close()
    session = amqp10_client.Connection(broker.address(listener="amqp")).session()
    sender = session.sender("/queues/results", snd_settle_mode=amqp10_client.SETTLED)
    sender.wait(lambda: sender.credit > 0)
    with disk_alarm(broker):
        sender.publish(amqp10_client.message(b"waits"), settled=True)
        assert session.receiver("/queues/jobs", credit=1).receive()


def queues_by_node(cluster):
    channel, queues = open_channel(cluster), {}
    while len(queues) < 2:
        name = channel.declare(uuid.uuid4().hex).queue
        queues[status(cluster, name)["node"]] = name
    return queues


@pytest.mark.separate_processes
def test_a_pika_worker_goes_on_beside_a_node_that_is_down(make_cluster):
    cluster = make_cluster(nodes=2, settings=SETTINGS)
    queues = queues_by_node(cluster)
    jobs, results = queues["n1"], queues["n2"]
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{cluster.address(listener='amqp')}")) as connection:
        channel = connection.channel()
        for number in range(20):
            channel.basic_publish("", jobs, b"%d" % number)
        cluster.kill("n2")
        for number in range(20):
            method, _, body = channel.basic_get(jobs)
            assert body == b"%d" % number
            channel.basic_publish("", results, body)
            channel.basic_ack(method.delivery_tag)
        assert channel.queue_declare(jobs, durable=True).method.message_count == 0
        channel.queue_bind(jobs, "amq.fanout")
        channel.basic_cancel(channel.basic_consume(jobs, lambda *_: None))
        cluster.start("n2")
        assert [channel.basic_get(results, auto_ack=True)[2] for _ in range(20)] == [b"%d" % n for n in range(20)]


@pytest.mark.slow
@pytest.mark.separate_processes
def test_a_method_that_has_overtaken_a_publish_does_not_end_its_connection(make_cluster):
    cluster = make_cluster(nodes=1, settings=SETTINGS)
    channel, idle = open_channel(cluster), open_channel(cluster)
    for queue in "jobs", "results":
        channel.declare(queue)
    cluster.kill("n1")
    channel.publish("results", b"waits")
    channel.send(spec.Basic.Get(queue="jobs"))
    with pytest.raises(Closed, match="541"):
        idle.get("jobs")
    time.sleep(TIMEOUT)
    cluster.start("n1")
    assert isinstance(channel.receive(), spec.Basic.GetEmpty)
    assert channel.ready("results") == 1
