"""The configs of all rounds, short enough for the settings of a study.

A *schedule* has an entry for each key: `[[round, value], ...]`, where each value holds until the
next, and null means that the key is absent; or `{"first": 1, "step": 1}` for a counter.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final

SKIPS: Final = "$skips"
"""A key that is true in the rounds in which no message is sent."""

RoundConfigs = Sequence[Mapping[str, Any] | None]
"""One for each round. None: no message."""


def make_schedule(configs: RoundConfigs) -> dict[str, Any]:
    filled = [{SKIPS: True} if config is None else config for config in configs]
    schedule: dict[str, Any] = {}
    for key in dict.fromkeys(key for config in filled for key in config):
        values = {
            number: config.get(key)
            for number, config in enumerate(filled, 1)
            if key == SKIPS or SKIPS not in config
        }
        schedule[key] = _describe_counter(values) or _list_changes(values)
    return schedule


def find_config(schedule: Mapping[str, Any], number: int) -> dict[str, Any] | None:
    """Take the config of a round from a schedule. None: no message."""
    config = {}
    for key, entry in schedule.items():
        if isinstance(entry, dict):
            config[key] = entry["first"] + entry["step"] * (number - 1)
        elif (value := next((it for at, it in entry[::-1] if at <= number), None)) is not None:
            config[key] = value
    return None if SKIPS in config else config


def write_messages(sent: object) -> str:
    return json.dumps(sent, default=lambda data: {"$bytes": data.hex()}, separators=(",", ":"))


def read_messages(text: str) -> Any:
    return json.loads(text, object_hook=_read_bytes)


def _describe_counter(values: Mapping[int, Any]) -> dict[str, int] | None:
    if len(values) < 3 or any(type(value) is not int for value in values.values()):
        return None
    (start, low), *_, (end, high) = values.items()
    step = (high - low) // (end - start)
    first = low - step * (start - 1)
    if step and all(value == first + step * (number - 1) for number, value in values.items()):
        return {"first": first, "step": step}
    return None


def _list_changes(values: Mapping[int, Any]) -> list[tuple[int, Any]]:
    changes, last = [], None
    for number, value in values.items():
        if repr(value) != repr(last):  # To an app, 1, 1.0 and True may differ.
            changes.append((number, last := value))
    return changes


def _read_bytes(value: dict[str, Any]) -> Any:
    return bytes.fromhex(value["$bytes"]) if "$bytes" in value else value
