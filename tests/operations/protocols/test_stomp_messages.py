"""STOMP's destinations, headers, acknowledgements and transactions."""

from stomp_fixtures import shared_cluster, site  # noqa: F401 (fixtures)
from stomp_scenarios import LikeRabbitMq


class TestSegue(LikeRabbitMq):
    pass
