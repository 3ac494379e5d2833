#!/usr/bin/python3
"""Copies the documents, and the files for monitoring and Compose: scripts/documents.py DIRECTORY

The files keep their paths in the source tree, because links, error messages and alerts use those paths.
"""

import re
import sys
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[1]
PATTERNS = ["README.md", "CHANGELOG.md", "SECURITY.md", "docs/**/*.*", "client/README.md", "client/python/README.md",
            "client/examples/javascript/*.js", "client/examples/javascript/package.json",
            "client/examples/javascript/README.md", "client/python/examples/*.py",
            "common/proto/segue/v1/*.proto", "router/api/openapi.yaml",
            "deploy/cluster.example.yaml", "deploy/monitoring/alerts.yaml", "deploy/monitoring/dashboard.json",
            "deploy/monitoring/prometheus.yaml", "deploy/compose*.yaml", "deploy/config/*.yaml"]
FILES = {path for pattern in PATTERNS for path in SOURCE.glob(pattern)}
LINKABLE = FILES | {directory for path in FILES for directory in path.parents}
RELATIVE_LINK = re.compile(r"\[([^][]*)\]\(([^)#:\s]+)(#[^)]*)?\)")


def without_source_links(page):
    """Returns the text of `page`, in which each link to a file that is not copied has become plain text."""
    return RELATIVE_LINK.sub(lambda link: link[0] if (page.parent / link[2]).resolve() in LINKABLE else link[1],
                             page.read_text())


for path in FILES:
    copy = Path(sys.argv[1], path.relative_to(SOURCE))
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.write_bytes(without_source_links(path).encode() if path.suffix == ".md" else path.read_bytes())
