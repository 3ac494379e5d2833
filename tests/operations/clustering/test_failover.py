"""The basic failovers, which are in the default set. test_replication.py has the other cases."""

from test_replication import NODES, Queues, make, wait_until_at_home, wait_until_replaced  # noqa: F401 (a fixture)


def test_messages_and_declares_survive_the_loss_of_every_disk_in_turn(make):
    cluster = make()
    queues = Queues(cluster)
    remaining = set(NODES)
    while remaining:
        leader = cluster.shards()[0]["node"]  # of the catalog
        node = leader if leader in remaining else min(remaining)
        remaining.remove(node)
        cluster.segue("queue", "declare", f"before-{node}")
        queues.publish()
        cluster.wipe(node)
        cluster.segue("queue", "declare", f"without-{node}")
        queues.publish()
        queues.check()
        wait_until_replaced(cluster, node)
        cluster.start(node)
        cluster.wait_until_in_sync()
    # Only rebuilt copies are left. A restarted router has only the catalog that the nodes give it.
    cluster.restart("r1")
    queues.check()
    names = cluster.segue("queue", "list", "--names").split()
    assert {f"{when}-{node}" for when in ("before", "without") for node in NODES} <= set(names)


def test_a_returning_node_catches_up_and_leads_again(make):
    cluster = make()
    queues = Queues(cluster)
    home = cluster.shards()[1]["home"]
    for fail, recover in ((cluster.kill, cluster.start), (cluster.pause, cluster.resume)):
        fail(home)
        queues.publish()
        recover(home)
        assert wait_until_at_home(cluster)[1]["node"] == home
        queues.check()
        cluster.wait_until_in_sync()
