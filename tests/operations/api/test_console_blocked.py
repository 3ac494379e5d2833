"""The console closes the blocked connections that its preview has shown, and marks those whose client has left."""

import pytest
from pika import spec

from amqp_client import Connection
from browser import Console, start_chromium
from cluster import eventually
from cluster_helpers import outcome

pytestmark = pytest.mark.slow  # needs a browser


def test_only_the_connections_in_the_preview_are_closed(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.segue("vhost", "create", "shop", "--max-bytes", "100KiB")
    cluster.segue("queue", "declare", "q", "--vhost", "shop")
    cluster.segue("publish", "--queue", "q", "--vhost", "shop", stdin="x" * 200_000)
    eventually(lambda: outcome(cluster, "publish", "--queue", "q", "--body", "x", "--vhost", "shop")[0] != 0)

    def block(messages):
        channel = Connection(cluster.address(listener="amqp"), vhost="shop").channel()
        channel.connection.write(channel.publish_frames("q", b"waits") * messages)
        assert isinstance(channel.connection.receive(0), spec.Connection.Blocked)
        return channel

    def await_waiting(messages):
        eventually(lambda: cluster.get("blocked-connections")["messages"] == messages)

    channels = [block(3)]
    await_waiting(3)
    driver = start_chromium()
    try:
        console = Console(driver, f"http://{cluster.address()}/")
        console.open("connections")
        console.click("Close blocked…")
        console.find("dialog pre", "Closing 1")
        assert console.texts("dialog pre") == [cluster.get("blocked-connections")["text"]]
        channels.append(block(5))
        await_waiting(8)
        console.submit()
        await_waiting(5)
        channels[1].connection.disconnect()
        console.find("tr", "client has left")
        assert console.problems() == []
    finally:
        driver.quit()
