"""Runs one of the programs: `python -m peers flower LESSON ROUNDS`.

It prints a line of JSON with the accuracy and the time after each round.
"""

import sys
from importlib import import_module

from .lesson import LearningRecord, load

if __name__ == "__main__":
    name, path, rounds = sys.argv[1:]
    record = LearningRecord()
    import_module(f"{__package__}.{name}").learn(path, load(path), int(rounds), record)
    record.write()
