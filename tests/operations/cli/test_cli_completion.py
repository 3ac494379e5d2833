"""Completion in an interactive zsh, which runs the script for Bash in an emulation."""

import os
import pty
import select
import subprocess

import pytest

from cluster import BIN, TIMEOUT


@pytest.mark.parametrize("load", ["source <(segue completion zsh)",
                                  "fpath=($HOME $fpath); autoload compinit; compinit -u"])
def test_zsh_completes_commands_and_options(tmp_path, load):
    (tmp_path / "_segue").write_bytes(subprocess.check_output([BIN / "segue", "completion", "zsh"]))
    # The function prints the completed line instead of running it.
    (tmp_path / ".zshrc").write_text(f'{load}\nsegue() {{ echo "ran: $*."; }}\nPS1="ready>"\n')
    screen, terminal = pty.openpty()
    environment = {"HOME": str(tmp_path), "PATH": f"{BIN}:{os.environ['PATH']}", "TERM": "dumb"}
    shell = subprocess.Popen(["zsh", "--no-globalrcs", "-i"], stdin=terminal, stdout=terminal, stderr=terminal,
                             env=environment, start_new_session=True)

    def read_until(text):
        output = b""
        while text not in output:
            assert select.select([screen], [], [], TIMEOUT)[0], output
            output += os.read(screen, 4096)
        return output

    try:
        read_until(b"ready>")
        os.write(screen, b"segue que\tdecl\t--passw\t\n")
        assert b"ran: queue declare --password-file." in read_until(b".\r\n")
    finally:
        shell.kill()
        shell.wait()
        os.close(screen)
        os.close(terminal)
