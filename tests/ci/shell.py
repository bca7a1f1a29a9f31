"""Runs the commands of `.ci/run`, none of which may outlast it."""

import os
import re
import signal
import subprocess
import sys
import threading
import time

COLOUR = re.compile(r"\x1b\[[\d;]*m")


def say(text: str) -> None:
    print(f".ci/run: {text}", file=sys.stderr, flush=True)


def run_shell(command: str, deadline: float) -> tuple[int, str]:
    """Run a command, and show its output as it comes. Returns its exit status and that output.

    At the deadline it is killed with its children, so its status is not 0.
    """

    def kill() -> None:
        say("the time is over, so this command is killed")
        os.killpg(shell.pid, signal.SIGKILL)

    output, arguments = bytearray(), ["bash", "-euo", "pipefail", "-c", command]
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE}
    with subprocess.Popen(arguments, process_group=0, **pipes) as shell:
        timer = threading.Timer(min(deadline - time.time(), threading.TIMEOUT_MAX), kill)
        timer.start()
        try:
            while chunk := shell.stdout.read1():
                sys.stdout.buffer.write(chunk)
                sys.stdout.flush()
                output += chunk
            shell.wait()
        except KeyboardInterrupt:
            os.killpg(shell.pid, signal.SIGINT)
            shell.communicate()
            raise
        finally:
            timer.cancel()
    return shell.returncode, COLOUR.sub("", output.decode(errors="replace"))
