#!/usr/bin/python3
"""Prints a bill of materials in CycloneDX 1.5 JSON: scripts/bill_of_materials.py VERSION COMMIT ARTIFACT=FILE...

Each FILE lists the packages in one artifact. A line is either "DEBIAN_RELEASE NAME VERSION ARCHITECTURE" or
"conda-forge NAME VERSION BUILD".
"""

import json
import sys
from pathlib import Path
from urllib.parse import quote


def package_url(origin, name, version, variant):
    if origin == "conda-forge":
        return f"pkg:conda/{quote(name)}@{quote(version)}?build={variant}&channel={origin}"
    return f"pkg:deb/debian/{quote(name)}@{quote(version)}?arch={variant}&distro={origin}"


def main(version, commit, *lists):
    components = {}
    for artifact, file in (argument.split("=", 1) for argument in lists):
        for origin, name, package_version, variant in map(str.split, Path(file).read_text().splitlines()):
            purl = package_url(origin, name, package_version, variant)
            component = components.setdefault(
                purl, {"type": "library", "name": name, "version": package_version, "purl": purl, "properties": []})
            component["properties"].append({"name": "segue:part-of", "value": artifact})
    segue = {"type": "application", "name": "segue", "version": version, "licenses": [{"license": {"id": "MIT"}}],
             "properties": [{"name": "segue:commit", "value": commit}]}
    print(json.dumps({"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "metadata": {"component": segue},
                      "components": [components[purl] for purl in sorted(components)]}, indent=2))


if __name__ == "__main__":
    main(*sys.argv[1:])
