"""The OpenAPI description of the HTTP API."""

import yaml

from cluster import SOURCE

API = SOURCE / "router/api"
DESCRIPTION = yaml.safe_load((API / "openapi.yaml").read_text())


def closed(node):
    """Returns a copy in which objects may have only their documented properties."""
    if not isinstance(node, dict):
        return node
    copy = {key: closed(value) for key, value in node.items()}
    return copy | {"additionalProperties": False} if copy.get("type") == "object" and "properties" in copy else copy


COMPONENTS = closed(DESCRIPTION["components"])
