"""The management API's objects: their statuses, and that what is written reads back equal."""

import signal
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

from pika import spec

from cluster import eventually, fetch
from queue_helpers import open_channel


def subset(actual, expected):
    return {key: actual.get(key) for key in expected} == expected


def test_queue_lifecycle(cluster):
    path = "queues/%2F/" + quote("a/b %c+é", safe="")
    queue = {"durable": True, "auto_delete": False, "arguments": {"x-max-length": 5}}
    cluster.api("PUT", path, queue, 201)
    cluster.api("PUT", path, queue | {"durable": "true"}, 204)
    refused = cluster.api("PUT", path, queue | {"durable": False}, 400).json
    assert refused["error"] == "bad_request" and "durable" in refused["reason"]
    read = cluster.get(path)
    assert subset(read, queue | {"name": "a/b %c+é", "vhost": "/", "exclusive": False, "policy": None,
                                 "type": "classic", "state": "running", "messages": 0, "consumers": 0})
    assert read["node"] in ("n1", "n2")
    cluster.api("DELETE", path, status=204)
    assert cluster.api("DELETE", path, status=404).json["error"] == "Object Not Found"
    cluster.api("GET", path, status=404)
    cluster.api("PUT", "queues/missing/q", {}, 404)
    cluster.api("PUT", "queues//q", {}, 404)


def test_conditional_delete_and_purge(cluster):
    cluster.api("PUT", "queues/%2F/q", {"durable": True})
    cluster.segue("publish", "--queue", "q", "--body", "x")
    cluster.api("DELETE", "queues/%2F/q?if-empty=true", status=400)
    cluster.api("DELETE", "queues/%2F/q/contents", status=204)
    cluster.api("DELETE", "queues/%2F/q?if-empty=true", status=204)
    cluster.api("DELETE", "queues/%2F/q/contents", status=404)


def test_exchanges(cluster):
    exchange = {"type": "topic", "durable": False, "auto_delete": False, "internal": True,
                "arguments": {"alternate-exchange": "other"}}
    cluster.api("PUT", "exchanges/%2F/e", exchange, 201)
    cluster.api("PUT", "exchanges/%2F/e", exchange, 204)
    cluster.api("PUT", "exchanges/%2F/e", exchange | {"type": "fanout"}, 400)
    assert cluster.get("exchanges/%2F/e") == exchange | {"name": "e", "vhost": "/", "bindings": 0}
    assert cluster.get("exchanges/%2F/amq.default")["name"] == ""
    assert {"", "amq.direct", "e"} <= {listed["name"] for listed in cluster.get("exchanges")}
    cluster.api("DELETE", "exchanges/%2F/e", status=204)
    cluster.api("DELETE", "exchanges/%2F/e", status=404)


def test_bindings_are_addressed_by_their_location(cluster):
    cluster.api("PUT", "queues/%2F/q", {"durable": True})
    cluster.api("PUT", "exchanges/%2F/e", {"durable": True, "type": "headers"})
    wanted = [{"routing_key": key, "arguments": arguments}
              for key in ("", "~", "a.#/%") for arguments in ({}, {"x-match": "any", "n": 1})]
    for parent, destination in (("bindings/%2F/e/e/q/", "q"), ("bindings/%2F/e/e/e/", "amq.topic")):
        locations = [cluster.api("POST", parent + destination, binding, 201).headers["Location"]
                     for binding in wanted]
        assert len(set(locations)) == len(cluster.get(parent + destination)) == len(wanted)
        assert len(cluster.get("exchanges/%2F/e/bindings/source")) == len(wanted)
        for binding, location in zip(wanted, locations):
            read = cluster.get(parent + location)
            assert subset(read, binding | {"source": "e", "destination": destination})
            assert location.endswith("/" + quote(read["properties_key"], safe="").replace("~", "%7E"))
            cluster.api("DELETE", parent + location, status=204)
            cluster.api("DELETE", parent + location, status=404)
    implicit = [{"source": "", "vhost": "/", "destination": "q", "destination_type": "queue",
                 "routing_key": "q", "arguments": {}, "properties_key": "q"}]
    assert cluster.get("bindings") == cluster.get("queues/%2F/q/bindings") == implicit


def test_policies_show_on_queues(cluster):
    policy = {"pattern": "^q", "apply-to": "queues", "priority": 3, "definition": {"max-length": 7}}
    cluster.api("PUT", "policies/%2F/p", policy, 201)
    cluster.api("PUT", "policies/%2F/p", policy, 204)
    assert cluster.get("policies") == [policy | {"name": "p", "vhost": "/"}]
    cluster.api("PUT", "queues/%2F/q", {"durable": True})
    assert subset(cluster.get("queues/%2F/q"),
                  {"policy": "p", "effective_policy_definition": {"max-length": 7}})
    cluster.api("PUT", "policies/%2F/bad", policy | {"pattern": "("}, 400)
    cluster.api("DELETE", "policies/%2F/p", status=204)
    cluster.api("DELETE", "policies/%2F/p", status=404)


def test_vhosts_users_and_permissions_survive_a_restart(cluster):
    cluster.api("PUT", "users/root", {"password": "secret", "tags": "monitoring,administrator"}, 201)
    cluster.login = ("root", "secret")
    vhost = {"description": "Team A", "tags": ["x", "y"], "limits": {"max-queues": 4}}
    cluster.api("PUT", "vhosts/a", vhost, 201)
    cluster.api("PUT", "vhosts/a", status=204)
    cluster.api("PUT", "vhosts/%2F", {"description": "Default"}, 204)
    cluster.api("PUT", "users/app", {"password": "p", "tags": ["management"]}, 201)
    cluster.api("PUT", "users/app", {"password": "q"}, 204)
    permission = {"configure": "^a", "write": "", "read": ".*"}
    cluster.api("PUT", "permissions/a/app", permission, 201)
    cluster.api("PUT", "permissions/a/app", permission, 204)
    for name in ("r1", "n1", "n2"):
        cluster.stop(name)
    cluster.start_all()
    assert subset(cluster.get("vhosts/a"), vhost)
    assert cluster.get("vhosts/%2F")["description"] == "Default"
    assert cluster.get("users/root")["tags"] == ["monitoring", "administrator"]
    assert cluster.get("users/app")["tags"] == ["management"]
    assert cluster.get("whoami", login=("app", "q")) == {"name": "app", "is_internal_user": True, "tags": ["management"]}
    for path in ("permissions", "vhosts/a/permissions", "users/app/permissions"):
        assert cluster.get(path) == [permission | {"user": "app", "vhost": "a"}]
    for path in ("permissions/a/app", "users/app", "vhosts/a"):
        cluster.api("DELETE", path, status=204)
        cluster.api("DELETE", path, status=404)


def test_columns_are_those_of_the_full_object_whatever_its_texts_contain(cluster):
    awkward = 'a\\\\",{"durable":[1,\\'
    arguments = {"x-dead-letter-exchange": awkward, "x-max-length": 5}
    cluster.api("POST", "definitions", {"queues": [{"name": awkward, "vhost": "/", "arguments": arguments}]}, 204)
    full = cluster.get("queues")[0]
    for names in (["name"], ["arguments", "durable", "vhost"], list(full)):
        assert cluster.get("queues?columns=nam,unknown," + ",".join(names))[0].keys() == set(names)
    assert cluster.get("queues?columns=name,arguments") == [{"name": awkward, "arguments": full["arguments"]}]
    assert cluster.get("queues?columns=arguments.x-max-length") == [{"arguments": {"x-max-length": 5}}]


def test_lists_filter_sort_page_and_select_columns(cluster):
    cluster.api("PUT", "vhosts/b")
    queues = [{"name": f"q{i:04}", "vhost": "/b"[i % 2]} for i in range(2500)]
    cluster.api("POST", "definitions", {"queues": queues}, 204)
    cluster.segue("publish", "--queue", "q1234", "--body", "x")

    def names(query):
        listed = cluster.get("queues?" + query)
        return [queue["name"] for queue in (listed["items"] if "page=" in query else listed)]

    assert names("sort=name") == [queue["name"] for queue in queues]
    assert names("sort=messages&sort_reverse=true&page=1&page_size=1") == ["q1234"]
    assert names("name=Q249&sort=name&page=2&page_size=4") == ["q2494", "q2495", "q2496", "q2497"]
    assert names("page=9&name=q0001") == []
    page = cluster.get("queues/b?page=1&use_regex=true&pagination=false&name=%5Eq00.1%24&page_size=4"
                       "&columns=name,message_stats.publish")
    assert page.pop("items")[0] == {"name": "q0001", "message_stats": {"publish": 0}}
    assert page == {"page": 1, "page_size": 4, "page_count": 3, "item_count": 4,
                    "filtered_count": 10, "total_count": 1250}
    assert cluster.get("bindings?sort=destination&sort_reverse=true&page=2&page_size=1"
                       "&columns=destination")["items"] == [{"destination": "q2498"}]
    assert cluster.get("bindings/b?page=3&page_size=500")["item_count"] == 250
    for query in ("page=0", "page=x", "page=1&page_size=501", "use_regex=true&name=(", "sort=x"):
        cluster.api("GET", "queues?" + query, status=400)


def test_queue_of_a_lost_node_never_looks_empty(cluster):
    cluster.api("POST", "definitions", {"queues": [{"name": f"q{i}"} for i in range(20)]})
    lost = next(queue["name"] for queue in cluster.get("queues") if queue["node"] == "n2")
    assert cluster.get("health/checks/alarms") == {"status": "ok"}
    cluster.stop("n2", signal.SIGKILL)
    eventually(lambda: cluster.get("overview")["alarms"])
    for path in (f"queues/%2F/{lost}", "queues", "queues?page=1&columns=messages",
                 "queues?page=1&page_size=1&sort=messages&sort_reverse=true"):
        assert "n2" in cluster.api("GET", path, status=503).json["reason"]
    down = cluster.get(f"queues/%2F/{lost}?allow_down=true")
    assert down["state"] == "down" and "messages" not in down
    assert len(cluster.get("queues?columns=name,node")) == 20
    alarms = cluster.api("GET", "health/checks/alarms", status=503).json["alarms"]
    assert [(alarm["node"], alarm["resource"]) for alarm in alarms] == [("n2", "node_down")]
    assert [node["running"] for node in cluster.get("nodes")] == [True, False]


def test_definitions_round_trip(make_cluster):
    source, target = make_cluster(), make_cluster(nodes=1)
    source.api("PUT", "vhosts/a", {"description": "d", "limits": {"max-queues": 9, "max-bytes": 99}})
    source.api("PUT", "queues/a/q", {"durable": True, "arguments": {"x-message-ttl": 5}})
    source.api("PUT", "exchanges/a/e", {"durable": True, "type": "fanout"})
    source.api("POST", "bindings/a/e/e/q/q", {"routing_key": "k"})
    source.api("PUT", "policies/a/p", {"pattern": "", "definition": {"max-length": 1}})
    source.api("PUT", "users/root", {"password": "secret", "tags": "administrator,x"})
    source.login = ("root", "secret")
    source.api("PUT", "permissions/a/root", {"configure": "a", "write": "b", "read": "c"})
    exported = source.get("definitions")
    target.api("POST", "definitions/%2F", source.get("definitions/a"), 204)
    assert [binding["source"] for binding in target.get("bindings/%2F")] == ["", "e"]
    for path in ("queues/%2F/q", "exchanges/%2F/e", "policies/%2F/p"):
        target.api("DELETE", path)
    target.api("POST", "definitions", exported, 204)
    target.login = source.login
    target.api("POST", "definitions", exported, 204)
    assert target.get("definitions") == exported


def test_import_reports_what_it_cannot_create(cluster):
    document = {"queues": [{"name": "q"}], "exchanges": [{"name": "e", "type": "x-recent-history"}]}
    assert "x-recent-history" in cluster.api("POST", "definitions", document, 400).json["reason"]
    assert cluster.get("queues") == []
    cluster.api("POST", "definitions?skip_unsupported=true", document, 204)
    different = {"queues": [{"name": "q", "durable": False}]}
    assert "queue 'q'" in cluster.api("POST", "definitions", different, 400).json["reason"]


def test_connections_and_consumers(make_cluster):
    cluster = make_cluster(settings={"limits": {"max_sessions": 1}})
    cluster.api("PUT", "queues/%2F/q", {"durable": True})
    cluster.spawn("consume", "q", "--prefetch", 7)
    [consumer] = eventually(lambda: cluster.get("consumers/%2F?queue=q"))
    [connection] = cluster.get("connections")
    assert subset(consumer, {"queue": {"name": "q", "vhost": "/"}, "prefetch_count": 7})
    assert consumer["channel_details"]["connection_name"] == connection["name"]
    assert [channel["consumer_count"] for channel in cluster.get("channels")] == [1]
    assert cluster.get("overview")["object_totals"]["connections"] == 1
    path = "connections/" + connection["name"]
    assert cluster.get("connections/r1%2F" + connection["name"])["name"] == connection["name"]
    cluster.api("DELETE", path, status=204, headers={"X-Reason": "maintenance"})
    cluster.wait_for_log("r1", "closed by an operator: maintenance")
    cluster.api("GET", path, status=404)
    cluster.api("DELETE", path, status=404)


def test_shards_moves_and_garbage_collection(cluster):
    cluster.api("PUT", "queues/%2F/q", {"durable": True})
    cluster.segue("publish", "--queue", "q", "--body", "x")
    queue = cluster.get("queues/%2F/q")
    move = {"shard": queue["shard"], "target": "n1" if queue["node"] == "n2" else "n2"}
    assert subset(cluster.api("POST", "moves", move | {"dry_run": True}).json["moves"][0], move)
    assert cluster.get("moves") == []
    cluster.api("POST", "moves", move)
    eventually(lambda: cluster.get("shards")[queue["shard"]]["node"] == move["target"])
    assert cluster.get("queues/%2F/q")["messages"] == 1
    cluster.api("POST", "moves", {"shard": 1 << 40, "target": "n1"}, 404)
    cluster.api("POST", "moves", {}, 400)
    cluster.api("POST", "queues/%2F/q/gc", {"action": "pause"})
    assert cluster.get("queues/%2F/q/segments")["paused"]
    assert sum(node["paused_queues"] for node in cluster.get("gc")) == 1


def test_a_queue_that_is_deleted_during_a_request_is_not_reported_as_down(cluster):
    def churn(name):
        channel = open_channel(cluster)
        for _ in range(150):
            channel.declare(name, durable=False)
            channel.call(spec.Queue.Delete(queue=name))
        channel.connection.close()

    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(churn, f"brief-{number}") for number in range(4)]
        while not all(client.done() for client in clients):
            cluster.get("queues")
            response = fetch(cluster.address(), "GET", "/api/queues/%2F/brief-0", login=cluster.login)
            assert response.status in (200, 404), response
        for client in clients:
            client.result()
