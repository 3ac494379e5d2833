"""Password files and key files as people save them."""

import subprocess

import pytest
import segue
from cluster import BIN
from segue._transport import Keys


@pytest.fixture
def key_file(tmp_path):
    subprocess.run([BIN / "segue", "keygen", tmp_path / "router"], check=True, capture_output=True)
    return tmp_path / "router.pub"


def test_a_byte_order_mark_and_crlf_change_nothing(key_file, tmp_path):
    key_file.write_text(key_file.read_text(), encoding="utf-8-sig", newline="\r\n")
    Keys(segue.Options(router_key_file=key_file))
    (tmp_path / "password").write_text(" grüne Wiese \nmore\n", encoding="utf-8-sig", newline="\r\n")
    assert segue.Options(password_file=tmp_path / "password").read_password() == " grüne Wiese "


@pytest.mark.parametrize("option", ["password_file", "router_key_file"])
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "latin-1"])
def test_another_encoding_is_refused(tmp_path, option, encoding):
    (tmp_path / "file").write_text("# grün\n", encoding=encoding)
    with pytest.raises(ValueError, match="file: line 1: this is not UTF-8 text; PowerShell writes UTF-16"):
        segue.connect(f"ipc://{tmp_path}/unused", **{option: tmp_path / "file"})


@pytest.mark.parametrize("option", ["password_file", "router_key_file"])
def test_a_file_above_the_limit_is_refused(tmp_path, option):
    (tmp_path / "file").write_text("a\n" * 2**19 + "a")
    with pytest.raises(ValueError, match="the limit is 1048576"):
        segue.connect(f"ipc://{tmp_path}/unused", **{option: tmp_path / "file"})
