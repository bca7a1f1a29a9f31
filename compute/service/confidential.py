"""Reads the parameter `confidential`, and tells a caller who can read its rows."""

import json
from typing import Any, Final

from compute.sdk.batches import Confidentiality
from compute.service.trainings import name_options
from p2p_aios.crypto.keys import parse_address
from p2p_aios.errors import Invalid
from p2p_aios.types.node_jobs import JsonValue

NAMED_WORKERS_MAX: Final = 1024
NOT_SECRET: Final = (
    "the rows and results of a job are not secret: everybody can read and keep them, or on a "
    "private network every member"
)
OPERATOR_READS: Final = (
    "this node is the buyer, so its operator and whoever has its token can read all rows and "
    "results"
)
STILL_SHARED: Final = (
    "the file is also in the node's shared store, because others have stored or used it too; "
    "whoever knows its CID can read it there, unlike a file from PUT /job/file"
)
_FORM: Final = (
    "`confidential` is true, false, null, or an object with any of workers (a list of up to "
    f"{NAMED_WORKERS_MAX:,} addresses), check (a number), twice and dispute (true or false)"
)
_KINDS: Final = {"workers": (list,), "check": (int, float), "twice": (bool,), "dispute": (bool,)}


def choose_confidential(given: Any, by_default: bool) -> JsonValue | None:
    """Fix the choice of a new job. None means public. Raises Invalid(`params_invalid`)."""
    given = by_default if given is None else given
    if given is False:
        return None
    choice = JsonValue(json.dumps({} if given is True else given))
    read_choice(choice)
    return choice


def read_choice(choice: JsonValue, *, is_training: bool = False) -> Confidentiality:
    """Turn a choice into the buyer's terms. Raises Invalid(`params_invalid`)."""
    given = json.loads(choice)
    if not isinstance(given, dict) or any(
        type(value) not in _KINDS.get(name, ()) for name, value in given.items()
    ):
        raise Invalid("params_invalid", _FORM)
    if given.get("workers") == []:
        raise Invalid("params_invalid", "`workers` is empty; leave it out to allow any worker")
    names, may_dispute = given.pop("workers", []), given.pop("dispute", True)
    if len(names) > NAMED_WORKERS_MAX or not all(isinstance(name, str) for name in names):
        raise Invalid("params_invalid", _FORM)
    try:
        terms = Confidentiality(tuple(map(parse_address, names)), may_dispute=may_dispute, **given)
        return terms.for_training() if is_training else terms
    except Invalid as fault:
        raise Invalid("params_invalid", f"`confidential`: {name_options(fault.message)}") from None


def describe_readers(choice: JsonValue | None, *, is_training: bool = False) -> str:
    """Write the first note of a job, which callers of every schema get. Raises as `read_choice`."""
    if choice is None:
        return NOT_SECRET
    terms = read_choice(choice, is_training=is_training)
    own, shown = "the rows of its parts", "one row, or a group of cheap ones"
    if is_training:
        own = shown = "all rows"
    told = ["this job is confidential", OPERATOR_READS]
    if terms.workers:
        told.append(f"each named worker reads {own}")
    else:
        told.append(f"a worker reads {own}, and anybody can become a worker")
    if terms.may_dispute:
        told.append(f"in a dispute, validators read {shown}")
    told.append("all of these get the model too")
    return "; ".join(told)
