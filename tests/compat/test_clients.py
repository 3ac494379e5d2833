"""A round trip with each of the clients that have no suite to run."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import aio_pika
import pytest

from cluster import SOURCE, TIMEOUT

BUNNY = """
require "bunny"
connection = Bunny.new(ARGV[0]).start
channel = connection.create_channel
channel.confirm_select
queue = channel.queue("", exclusive: true).bind(channel.topic("events"), routing_key: "a.#")
channel.topic("events").publish("hello", routing_key: "a.b", headers: {n: 1})
channel.wait_for_confirms or abort "the publish was not confirmed"
delivery, properties, body = queue.pop(manual_ack: true)
channel.ack(delivery.delivery_tag)
connection.close
print body, properties.headers["n"]
"""

PHP_AMQPLIB = """
require "PhpAmqpLib/autoload.php";
$connection = new PhpAmqpLib\\Connection\\AMQPStreamConnection($argv[1], $argv[2], "guest", "guest");
$channel = $connection->channel();
$channel->confirm_select();
[$queue] = $channel->queue_declare();
$channel->basic_publish(new PhpAmqpLib\\Message\\AMQPMessage("hello", ["priority" => 1]), "", $queue);
$channel->wait_for_pending_acks();
$channel->basic_consume($queue, "", false, false, false, false, function ($message) {
    echo $message->body, $message->get("priority");
    $message->ack();
});
$channel->wait();
$connection->close();
"""


def output_of(*command):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=TIMEOUT).stdout


@pytest.fixture
def cluster(segue):
    with segue() as started:
        yield started


@pytest.fixture
def url(cluster):
    return f"amqp://guest:guest@{cluster.address(listener='amqp')}"


def test_aio_pika(url):
    async def round_trip():
        async with await aio_pika.connect(url) as connection:
            channel = await connection.channel()
            queue = await channel.declare_queue("q", durable=True)
            await asyncio.gather(*(channel.default_exchange.publish(aio_pika.Message(b"m"), "q") for _ in range(100)))
            async with queue.iterator() as messages:
                for _ in range(100):
                    await (await anext(messages)).ack()
            return (await channel.declare_queue("q", passive=True)).declaration_result.message_count

    assert asyncio.run(asyncio.wait_for(round_trip(), TIMEOUT)) == 0


def test_bunny(url):
    assert output_of("ruby", "-e", BUNNY, url) == "hello1"


def test_celery_with_quorum_queues(url):
    """Debian's Celery predates the support for quorum queues."""
    python, environment = SOURCE / "build/rabbitmq/bin/python", os.environ | {"AMQP_URL": url}
    run = {"cwd": Path(__file__).parent, "env": environment}
    worker = subprocess.Popen([python, "-B", "-m", "celery", "--app", "celery_quorum_app", "worker",
                               "--pool", "threads", "--concurrency", "2", "--without-mingle"], **run)
    try:
        subprocess.run([python, "-B", "celery_quorum_app.py"], check=True, timeout=2 * TIMEOUT, **run)
    finally:
        worker.kill()
        worker.wait()


def test_php_amqplib(cluster):
    assert output_of("php", "-r", PHP_AMQPLIB, *cluster.address(listener="amqp").split(":")) == "hello1"


def test_rabbitmqadmin(cluster):
    script = next(Path(SOURCE, "build/rabbitmq/lib/rabbitmq/plugins").glob("*/priv/www/cli/rabbitmqadmin"))
    admin = [sys.executable, script, "--host", "127.0.0.1", "--port", cluster.address().split(":")[1]]
    output_of(*admin, "declare", "queue", "name=q", "queue_type=quorum")
    output_of(*admin, "publish", "routing_key=q", "payload=hello")
    assert "quorum" in output_of(*admin, "list", "queues", "name", "type")
    assert "hello" in output_of(*admin, "get", "queue=q")


def test_aio_pika_opens_a_channel_for_each_request(url):
    async def serve():
        async with await aio_pika.connect(url) as connection:
            previous = await connection.channel()
            for _ in range(2100):
                current = await connection.channel()
                await previous.close()
                previous = current
            return previous.number

    assert asyncio.run(asyncio.wait_for(serve(), TIMEOUT)) > 2047


def test_aio_pika_subscribes_again_after_a_crash_has_emptied_its_queue(cluster, url):
    async def subscribe():
        async with await aio_pika.connect_robust(url, reconnect_interval=0.1) as connection:
            received, channel = asyncio.Queue(), await connection.channel()
            queue = await channel.declare_queue("mine", exclusive=True)
            await queue.bind("amq.fanout")
            await queue.consume(received.put, no_ack=True)
            node = cluster.get("queues/%2F/mine")["node"]
            cluster.kill(node)
            await asyncio.to_thread(cluster.start, node)
            message = {"routing_key": "", "payload": "m", "payload_encoding": "string", "properties": {}}
            while received.empty():
                await asyncio.to_thread(cluster.api, "POST", "exchanges/%2F/amq.fanout/publish", message)
                await asyncio.sleep(0.1)
            return received.get_nowait().body

    assert asyncio.run(asyncio.wait_for(subscribe(), TIMEOUT)) == b"m"
