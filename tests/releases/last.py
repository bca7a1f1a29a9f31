"""The last release. The one lock of stored formats has its commit in its name."""

from pathlib import Path

(LOCK,) = Path(__file__).parent.glob("lock-*.txt")
COMMIT = LOCK.stem.removeprefix("lock-")
