"""The ways out of an app's code."""

from typing import NoReturn


class HostAnswer(BaseException):
    """Leaves the app's code with a reply, past its `except Exception`."""


def refuse_masking(name: str) -> NoReturn:
    refuse(f"Flower's own masking ({name})", "remove it: a study masks all sums itself")


def refuse(what: str, instead: str = "") -> NoReturn:
    why = f"{what} cannot run in a study{'; ' if instead else ''}{instead}"
    raise HostAnswer({"refusal": "flower_unsupported", "why": why})


def refuse_reply(why: str) -> NoReturn:
    raise HostAnswer({"refusal": "flower_reply_unfit", "why": why})
