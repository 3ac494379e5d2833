"""The first user ends every connection that was opened without a checked login."""

import json

import pytest

import amqp_client
import mqtt_client
import native_session
from cluster import eventually

pytestmark = pytest.mark.slow

ADMINISTRATOR = {"password": "secret", "tags": "administrator"}


def test_connections_are_closed_whatever_name_they_gave(make_cluster):
    cluster = make_cluster(nodes=1, routers=2, mqtt=True)
    amqp = [amqp_client.Connection(cluster.address(router, "amqp"), login=(name, "wrong"))
            for router in ("r1", "r2") for name in ("admin", "nobody")]
    device = mqtt_client.Client(cluster.address("r2", "mqtt"), user="admin", password="wrong")
    native = native_session.Session(cluster.endpoint(), "/", ("admin", "wrong"))
    # A request for a user that has failed makes no exception.
    assert native.request([native_session.protocol.Request(set_user={"name": "eve"})])[0].error.code

    cluster.api("PUT", "users/admin", ADMINISTRATOR)

    for connection in amqp:
        with pytest.raises(amqp_client.Closed) as closed:
            connection.channel()
        assert closed.value.code == 320
    device.wait_closed()
    with pytest.raises(native_session.Ended):
        native.request([native_session.protocol.Request(list_users={})])
    native.close()


@pytest.mark.parametrize("way", ["command", "api"])
def test_an_import_of_the_first_users_finishes(cluster, way):
    names = [f"app{number}" for number in range(600)]
    definitions = {
        "vhosts": [{"name": "shop"}],
        "queues": [{"name": "q", "vhost": "shop", "durable": True}],
        "users": [{"name": "admin", **ADMINISTRATOR}, *({"name": name, "password_hash": ""} for name in names)],
        "permissions": [{"user": name, "vhost": "shop", "configure": "", "write": "q", "read": ""} for name in names]}
    if way == "api":
        cluster.api("POST", "definitions", definitions)
    else:
        cluster.segue("definitions", "import", stdin=json.dumps(definitions))
    cluster.login = ("admin", "secret")
    assert {one["user"] for one in cluster.get("permissions")} >= set(names)
    eventually(lambda: not cluster.get("connections"))
