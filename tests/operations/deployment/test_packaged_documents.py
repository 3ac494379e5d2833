"""The documents that scripts/documents.py copies into the packages must be usable without the source tree."""

import re
import subprocess
import sys

import pytest

from cluster import BIN, SOURCE, TIMEOUT

sys.path.append(str(SOURCE / "scripts"))
from check_links import anchors  # noqa: E402


@pytest.fixture(scope="module")
def documents(tmp_path_factory):
    directory = tmp_path_factory.mktemp("documents")
    subprocess.run([SOURCE / "scripts/documents.py", directory], check=True, timeout=TIMEOUT)
    return directory


def mentioned_paths(file):
    """Returns the paths in docs/ and deploy/ that `file` mentions, with anchors. In C++, looks only at the strings."""
    text = file.read_text().replace("deploy/Dockerfile", "")  # only a clone builds the image
    if file.suffix in (".cc", ".h"):
        without_comments = re.sub(r"(^|\s)//.*", "", text)
        text = re.sub(r'"\s+"', "", without_comments)  # joins the parts of a long string
    return {path.rstrip(".") for path in re.findall(r"(?<!\.org/)(?<!\.com/)\b(?:docs|deploy)/[-./\w#]*", text)}


def exists(documents, mention):
    path, _, anchor = mention.partition("#")
    return (documents / path).exists() and (not anchor or anchor in anchors(documents / path))


def test_every_path_that_an_operator_is_sent_to_is_packaged(documents):
    files = [file for folder in ("cli", "client", "common", "node", "router", "server", "storage")
             for file in (SOURCE / folder).rglob("*") if file.suffix in (".cc", ".h", ".js", ".html", ".yaml")]
    for pattern in "debian/segue*", "debian/postinst", "standalone/start.sh", "helm/segue/templates/*":
        files += (SOURCE / "deploy").glob(pattern)
    files += documents.glob("deploy/**/*.*")
    mentions = {(file.name, path) for file in files for path in mentioned_paths(file)}
    assert {("alerts.yaml", "docs/how-to/respond-to-alerts.md#seguememberdown"),
            ("keygen.cc", "docs/how-to/secure-a-cluster.md")} <= mentions
    assert [mention for mention in mentions if not exists(documents, mention[1])] == []


def test_relative_links_work(documents):
    links = {(page, target) for page in documents.rglob("*.md")
             for target in re.findall(r"\]\(([^)#:\s]+)[)#]", page.read_text())}
    assert (documents / "docs/reference/configuration.md", "../../deploy/cluster.example.yaml") in links
    assert [(page, target) for page, target in links if not (page.parent / target).exists()] == []


def test_the_help_says_where_the_documents_are():
    assert "/usr/share/doc/segue" in subprocess.check_output([BIN / "segue", "--help"], text=True, timeout=TIMEOUT)
