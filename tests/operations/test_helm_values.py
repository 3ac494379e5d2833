"""Checks the Helm chart's defaults without Helm, which only the soak installs."""

import json

import jsonschema
import yaml

from cluster import SOURCE

CHART = SOURCE / "deploy/helm/segue"


def test_the_schema_accepts_the_default_values():
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    values["image"]["repository"] = "example.org/segue"
    jsonschema.validate(values, json.loads((CHART / "values.schema.json").read_text()))
