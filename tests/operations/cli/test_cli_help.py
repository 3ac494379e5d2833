"""The help of `segue`, and the man pages that are generated from it."""

import gzip
import re
import shutil
import subprocess

import pytest

from cluster import BIN, SOURCE, TIMEOUT


def segue(*arguments):
    return subprocess.check_output([BIN / "segue", *arguments], text=True, timeout=TIMEOUT)


def sections(text):
    """Maps each heading to the indented lines below it."""
    return dict(re.findall(r"^(\S.*):\n((?:  .*\n)+)", text, re.MULTILINE))


def all_commands():
    return re.findall(r"^  ([a-z]\S*(?: \S+)?)  ", segue("help", "--all"), re.MULTILINE)


def test_the_overview_is_short_and_names_every_command_under_a_task():
    overview = segue("--help")
    assert len(overview.splitlines()) <= 70
    assert max(map(len, overview.splitlines())) <= 100
    assert re.search(r"^  queue +declare \| list \| ", sections(overview)["Manage queues and routing"], re.MULTILINE)
    rows = re.findall(r"^  ([a-z]\S*) +(.*)", overview, re.MULTILINE)
    assert len(dict(rows)) == len(rows), "the commands of a group are not adjacent in the table"
    assert len(all_commands()) > 80
    for first, *second in map(str.split, all_commands()):
        assert set(second) <= set(dict(rows)[first].split(" | "))


@pytest.mark.parametrize("command, own", [("queue list", []), ("migrate", ["--vhost"]), ("consume", ["--timeout"])])
def test_global_options_are_named_apart_unless_they_have_a_special_meaning(command, own):
    described = re.findall(r"^  ... (--\S+)", sections(segue("help", "--all"))["Global options"], re.MULTILINE)
    assert "--router" in described
    found = sections(segue(*command.split(), "--help"))
    assert [name for name in described if f" {name} " in found["Options"]] == own
    named = found["Global options (see `segue help --all`)"].strip().split(", ")
    assert named == [name for name in described if name not in own]


def test_the_two_import_commands_point_to_each_other():
    assert "`segue definitions import`" in " ".join(segue("import", "--help").split())
    assert "`segue import`" in " ".join(segue("definitions", "import", "--help").split())


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("help2man"), reason="only a release needs help2man")
def test_every_command_has_a_man_page(tmp_path):
    subprocess.run([SOURCE / "scripts/manuals.sh", BIN, tmp_path], check=True, timeout=5 * TIMEOUT)
    pages = {path.name.removesuffix(".1.gz"): gzip.decompress(path.read_bytes()).decode()
             for path in (tmp_path / "man/man1").iterdir()}
    programs = ["segue", "segue-node", "segue-router", "segue-server"]
    assert sorted(pages) == sorted(programs + ["segue-" + command.replace(" ", "-") for command in all_commands()])
    assert "queue declare" in pages["segue"] and "SEGUE_ROUTER" in pages["segue"]
    assert r"\-\-password\-file" in pages["segue-queue-declare"]
