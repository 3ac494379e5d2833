#!/usr/bin/python3
"""Prints a bill of materials in CycloneDX 1.5 JSON: scripts/bill_of_materials.py VERSION COMMIT ARTIFACT=FILE...

Each FILE lists the Debian packages in one artifact, as lines of NAME VERSION ARCHITECTURE.
"""

import json
import sys
from pathlib import Path
from urllib.parse import quote


def main(version, commit, *lists):
    components = {}
    for artifact, file in (argument.split("=", 1) for argument in lists):
        for name, package_version, architecture in map(str.split, Path(file).read_text().splitlines()):
            purl = f"pkg:deb/debian/{quote(name)}@{quote(package_version)}?arch={architecture}&distro=bookworm"
            component = components.setdefault(
                purl, {"type": "library", "name": name, "version": package_version, "purl": purl, "properties": []})
            component["properties"].append({"name": "segue:part-of", "value": artifact})
    segue = {"type": "application", "name": "segue", "version": version, "licenses": [{"license": {"id": "MIT"}}],
             "properties": [{"name": "segue:commit", "value": commit}]}
    print(json.dumps({"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "metadata": {"component": segue},
                      "components": [components[purl] for purl in sorted(components)]}, indent=2))


if __name__ == "__main__":
    main(*sys.argv[1:])
