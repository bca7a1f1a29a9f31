"""Counts the calls of each method by their result, and measures their duration."""

from typing import Final

SUCCESS: Final = "ok"
OTHER: Final = "other"
"""Used instead of a method's name for unknown methods, and for messages that are refused as a
whole."""


class CallMeter:
    """Figures since the node started. Only known methods and codes are counted, so their number is
    limited."""

    def __init__(self) -> None:
        self.calls: dict[tuple[str, str], int] = {}
        """Number of calls for each method and result (SUCCESS or an error code)."""
        self.seconds: dict[str, float] = {}
        """Total duration of all calls for each method, including waits."""

    def note(self, method: str, code: str, seconds: float = 0.0) -> None:
        """Count a call that has ended."""
        self.calls[method, code] = self.calls.get((method, code), 0) + 1
        self.seconds[method] = self.seconds.get(method, 0.0) + seconds
