"""Control of child processes."""

import os
import signal


def pause_process(process):
    """Sends SIGSTOP, and waits until every thread has stopped."""
    process.send_signal(signal.SIGSTOP)
    if process.returncode is None:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
