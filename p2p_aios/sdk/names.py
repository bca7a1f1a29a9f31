"""The members of a closed network by their names, and work by the beginning of its id."""

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from difflib import get_close_matches
from functools import partial
from typing import Any, Final

import trio

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.datasets.queries import ListDatasets, list_datasets
from p2p_aios.ledger.learning.models import ListModels, list_models
from p2p_aios.ledger.membership.naming import fold_name
from p2p_aios.ledger.membership.queries import NamedMember, list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.studies.queries import ListStudies, list_studies
from p2p_aios.sdk.client import Client
from p2p_aios.system.names import remember_names
from p2p_aios.types.membership import MemberRole
from p2p_aios.units import Hash

NAMES_S: Final = 60.0
"""How often a process that runs for long reads the names again."""
PAGES_MAX: Final = 20
"""The beginning of an id is searched in this many pages of each list."""


def label_members(members: Sequence[NamedMember]) -> dict[str, str]:
    """By address. Members that share a name are told apart in brackets."""
    counts = Counter(fold_name(member.name) for member in members if not member.is_removed)

    def label(member: NamedMember) -> str:
        if member.is_removed:
            return f"{member.name} (removed)"
        is_second = counts[fold_name(member.name)] > 1 and MemberRole.VALIDATOR in member.roles
        return f"{member.name} (validator)" if is_second else member.name

    return {format_address(member.account): label(member) for member in members}


async def learn_names(client: Client) -> tuple[NamedMember, ...]:
    """Read the named members. From then on, this process shows them by their names."""
    members = (await client.read(list_members, NoParameters())).named
    remember_names(label_members(members))
    return members


async def keep_names(client: Client) -> None:
    """Call `learn_names` whenever the members change, until cancelled."""
    while True:
        try:
            if await learn_names(client):
                async with client.subscribe_events(("MemberNamed", "MemberRemoved")) as changes:
                    await learn_names(client)
                    async for _ in changes:
                        await learn_names(client)
        except* Invalid, Unavailable:
            pass  # Names are only for people, and a proxy may block WebSockets.
        await trio.sleep(NAMES_S)


def find_member(
    members: Sequence[NamedMember], text: str, role: MemberRole | None = None
) -> NamedMember:
    """text: `North Clinic`, or with a role `North Clinic (site)`.

    Raises Invalid: `unknown_member`, `member_ambiguous`. Neither repeats the text, which may be a
    secret that was typed in the wrong place.
    """
    fit = [each for each in members if not each.is_removed and role in (None, *each.roles)]
    found = [
        each for each in fit if fold_name(text) in map(fold_name, (each.name, *_with_roles(each)))
    ]
    if len(found) > 1 and (role or fold_name(text) != fold_name(found[0].name)):
        # A validator can have all roles. But whoever names another role means its namesake.
        found = [each for each in found if MemberRole.VALIDATOR not in each.roles]
    if len(found) == 1:
        return found[0]
    if found:
        choices = " or ".join(repr(_with_roles(each)[0]) for each in found)
        raise Invalid("member_ambiguous", f"several members have this name; write {choices}")
    for each in members:
        if each.is_removed and fold_name(each.name) == fold_name(text):
            raise Invalid("unknown_member", f"{each.name!r} has been removed from the network")
    near = get_close_matches(text, [each.name for each in fit], 1)
    hint = f"did you mean {near[0]!r}?" if near else "see `aios network members`"
    kind = role.name.lower() if role else "member"
    raise Invalid("unknown_member", f"no {kind} of the network has this name; {hint}")


async def complete_work_id(client: Client, prefix: str) -> Hash:
    """The task, study, job or dataset whose id begins so. Raises Invalid(`id_malformed`)."""
    lists = (client.tasks, client.jobs, partial(client.jobs, is_closed=True))
    ids = {each.id for read in lists for each in await _read_pages(read, "id")}
    datasets = await _read_pages(lambda at: client.read(list_datasets, ListDatasets(at)), "id")
    models = await _read_pages(lambda at: client.read(list_models, ListModels(at)), "number")
    studies = await _read_pages(
        lambda at: client.read(list_studies, ListStudies(None, at)), "number"
    )
    ids |= {each.id for each in datasets} | {each.record.id for each in studies}
    ids |= {each.task for each in models if each.task}
    if len(found := [id for id in ids if id.hex().startswith(prefix)]) != 1:
        raise Invalid(
            "id_malformed",
            f"the ids of {len(found) or 'no'} recent tasks, studies, jobs or datasets begin with "
            f"{prefix}; give all 64 hexadecimal digits",
        )
    return Hash(found[0])


async def _read_pages(read: Callable[[Any], Awaitable[Sequence[Any]]], cursor: str) -> list[Any]:
    entries: list[Any] = []
    with suppress(Invalid):  # The chain may not follow the list's chapter.
        for _ in range(PAGES_MAX):
            if not (page := await read(getattr(entries[-1], cursor) if entries else None)):
                break
            entries += page
    return entries


def _with_roles(member: NamedMember) -> list[str]:
    return [f"{member.name} ({role.name.lower()})" for role in member.roles]
