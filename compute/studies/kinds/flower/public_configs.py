"""Keeps passwords and tokens out of an app's configs, which stay on the chain for good."""

import re
from collections.abc import Iterable
from typing import Final

from compute.features.api import name_words
from compute.flower.hosted.configs import read_messages
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

_SECRET: Final = re.compile(
    r"(password|passwd|passphrase|\bpwd|secret|credentials?|token|authorization"
    r"|(api|access|auth|private|secret|encryption|licen[cs]e|wandb) ?key)( [0-9]+)?$"
)
_OF_TOKENIZER: Final = re.compile(r"\b(pad|padding|bos|eos|unk|sep|cls|mask|stop|special) token$")
_URL_PASSWORD: Final = re.compile(r"://[^/@:\s]*:[^/@\s]+@")


def refuse_secrets(source: str, entries: Iterable[tuple[str, object]]) -> None:
    """Refuse a text under a key such as `hf-token`, and a URL with a password under any key.

    Raises Invalid(`flower_config_malformed`).
    """
    for key, value in entries:
        words = name_words(key)
        is_named = bool(_SECRET.search(words)) and not _OF_TOKENIZER.search(words)
        for text in value if isinstance(value, list) else [value]:
            has_password = isinstance(text, str) and _URL_PASSWORD.search(text)
            if has_password or (is_named and isinstance(text, str | bytes) and text):
                raise Invalid(
                    "flower_config_malformed",
                    f"{quoted(key)} in {source} looks like a secret, and would stay on the chain "
                    "for good; let each site give it with --node-config, and read it from "
                    "context.node_config. If it is no secret, give the key another name",
                )


def refuse_sent_secrets(messages: str) -> None:
    """Check the configs of all rounds. Raises as `refuse_secrets`."""
    sent = read_messages(messages)
    for key, changes in (*sent["train"].items(), *sent["evaluate"].items()):
        if isinstance(changes, list):  # Otherwise it is a counter.
            refuse_secrets("the ServerApp's config", ((key, value) for _, value in changes))
