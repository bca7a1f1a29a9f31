"""Plays trials in a process of its own, so that several can run at the same time.

The process reads one trial from each line of its input. It answers with a line that contains the
result, or why the trial is impossible.
"""

import json
import subprocess
import sys
from dataclasses import asdict
from typing import Self

import trio

from p2p_aios.errors import Invalid, invariant
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.process import ONE_THREAD
from testnet.lab.attack.play import play
from testnet.lab.attack.trial import Trial, TrialResult


class Player:
    """Such a process. It ends with the `with` block, or when this process ends."""

    def __init__(self) -> None:
        self._process = subprocess.Popen(
            python_command("testnet.lab.attack.player"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=child_environment() | ONE_THREAD,
            text=True,
            # Ctrl-C in the terminal reaches only this process, which then ends the player.
            start_new_session=True,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._process:
            self._process.kill()

    def play(self, trial: Trial) -> TrialResult:
        """Raises as `testnet.lab.attack.play.play`."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(json.dumps(asdict(trial)) + "\n")
        self._process.stdin.flush()
        line = self._process.stdout.readline()
        invariant(line != "", "a player answers every trial")
        result, refusal = json.loads(line)
        if refusal is not None:
            raise Invalid(*refusal)
        return TrialResult(**result)


def run_trial(trial: Trial) -> TrialResult:
    """Play a trial in this process. Raises as `testnet.lab.attack.play.play`."""
    return trio.run(play, trial)


def answer(line: str) -> str:
    """The answer to a line of the input."""
    try:
        return json.dumps([asdict(run_trial(Trial(**json.loads(line)))), None])
    except Invalid as refused:
        return json.dumps([None, [refused.code, refused.message]])


if __name__ == "__main__":
    for given in sys.stdin:
        print(answer(given), flush=True)
