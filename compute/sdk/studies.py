"""The submitter's side of a study. Between submitting and collecting, it keeps only its key.

order = order_study("regress", formula="disease ~ age", family="logistic")
id = await submit_study(client, key, order, parse_sites(["north=aios1...", ...]))
await follow_study(client, id, key)
saved = await save_study(client, id, key, "odds")      # in `study_folder`
"""

import json
import math
import os
import re
import secrets
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

import trio

from compute.sdk.sites import find_older_sites
from compute.sdk.study_columns import check_columns, fit_cohort
from compute.studies.algorithm import Algorithm
from compute.studies.cohort import read_cohort
from compute.studies.derived.ordering import Definitions, order_cohort
from compute.studies.options import check_given
from compute.studies.protocol import message_bytes_needed, steps_needed
from compute.studies.registry import find_algorithm, find_kind, keeps_apart, read_asked, reads_types
from compute.studies.rows import RowNeeds
from compute.studies.sealing import SHARED_REASON, box_key, open_reason, result_secret, seal_box
from compute.studies.settings import read_settings, write_settings
from compute.studies.unsupported import refuse_unsupported
from p2p_aios.codec import schema
from p2p_aios.codec.durations import parse_duration
from p2p_aios.crypto.keys import KeyPair, address_of, format_address, is_signed, parse_address
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.studies import queries
from p2p_aios.ledger.studies.queries import StudyView
from p2p_aios.ledger.studies.records import NAME
from p2p_aios.progress import ProgressEvent, ProgressListener, ignore_progress
from p2p_aios.sdk.chapters import require_chapter
from p2p_aios.sdk.client import Client, require_success
from p2p_aios.sdk.names import find_member, learn_names
from p2p_aios.system.terminal import escape
from p2p_aios.tables.names import listed, quoted
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.types import studies
from p2p_aios.types.membership import MemberRole
from p2p_aios.types.studies import SITES_MAX, StopCause, StudyId, StudySite, StudyStatus
from p2p_aios.units import AIOS, Address, Amount, Hash, format_amount

__all__ = [
    "cancel_study",
    "fetch_study",
    "find_sites",
    "find_study",
    "follow_study",
    "order_study",
    "parse_sites",
    "submit_study",
]

NAME_BYTES_MAX: Final = 64
DEADLINE_S: Final = 7 * 86_400
"""It begins when all sites have joined. One that is off for a weekend must not end the study."""
FINAL_S_MAX: Final = 120.0
LOOK_S_MIN: Final = 0.15
LOOK_S_MAX: Final = 3.0
PATIENCE_S: Final = 1.5
"""A wait is reported only after this time for each site, since every step waits a moment."""
PATIENCE_S_MAX: Final = 120.0
PAGES_MAX: Final = 100
"""The beginning of an id is searched in this many pages of the newest studies."""
_CAUSES: Final = {
    StopCause.DECLINED: "its owner does not allow it",
    StopCause.REFUSED: "the data, a disclosure rule or a limit allows no result",
    StopCause.FAILED: "it has lost its state or its rows, or cannot use a message",
}


@dataclass(frozen=True, slots=True)
class StudyOrder:
    """What a study asks, of any sites."""

    kind: studies.StudyKind
    settings: str
    cohort: str
    needs: RowNeeds
    attachment: bytes = field(repr=False)
    purpose: str = ""
    table: str = ""
    options: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)
    """As the user has given them. They stay on this machine."""

    @property
    def algorithm(self) -> Algorithm[Any]:
        return find_algorithm(self.kind)

    @property
    def asked(self) -> Any:
        """The settings, as a site reads them."""
        return read_settings(self.algorithm.settings, self.settings)

    @property
    def modules(self) -> tuple[str, ...]:
        """The code that the sites must allow."""
        return (*self.options.get("allow_modules", ()), *self.needs.modules)

    @property
    def bases(self) -> tuple[str, ...]:
        """The pretrained bases that the sites must allow, as the submitter's machine names them."""
        if base := self.options.get("base"):
            return (os.path.abspath(base) if os.path.isdir(base) else os.fspath(base),)
        return self.algorithm.attached_bases(self.attachment)


StudyNews = ProgressEvent
StudyListener = ProgressListener
"""The names of release 0.13.0."""


def order_study(
    name: str,
    where: str | None = None,
    *,
    derive: Definitions = None,
    purpose: str = "",
    table: str = "",
    **options: Any,
) -> StudyOrder:
    """An order for the newest version of an algorithm. options: those of its kind.

    Raises Invalid for all that can be refused without rows or a node.
    """
    algorithm = find_algorithm(find_kind(name).versions[-1])
    for option in options:
        refuse_unsupported(option, f"`{option}`")
    check_given(name, algorithm.options, options)
    order = _make_order(algorithm, "", purpose, table, options)
    return replace(order, cohort=order_cohort(where, derive, order.needs, options))


def _make_order(
    algorithm: Algorithm[Any], cohort: str, purpose: str, table: str, options: Mapping[str, Any]
) -> StudyOrder:
    made = algorithm.make(**options)
    settings, attachment = made if isinstance(made, tuple) else (made, b"")
    texts = write_settings(settings), cohort
    order = StudyOrder(
        algorithm.kind, *texts, algorithm.needs(settings), attachment, purpose, table, options
    )
    _draft(order, [StudySite(Address(bytes(20)), "any")] * 2, 1, Amount(0))
    return order


def choose_kind(
    command: str, options: Mapping[str, Any], reading: TableOptions = DEFAULT_OPTIONS
) -> tuple[str, dict[str, Any]]:
    """Turn the options of `aios study COMMAND` into a kind and its options, for `order_study`.

    Raises Invalid(`wish_malformed`), and as `read_table`.
    """
    usual = find_kind(command)
    given = {name: value for name, value in options.items() if value is not None}
    for name, option in usual.command_options.items():
        if option.type is bool and not given.get(name):
            given.pop(name, None)
    for name in given:
        refuse_unsupported(name, f"`{name}`")
    kind = usual.choose_variant(given)
    for name, option in kind.options.items():
        if option.flag and option.flag.is_table and isinstance(given.get(name), str | os.PathLike):
            from p2p_aios.tables.reader import read_table

            given[name] = read_table(Path(given[name]), reading)
    return kind.name, given


def parse_sites(texts: Iterable[str]) -> tuple[StudySite, ...]:
    """Each is ADDRESS or NAME=ADDRESS. Raises as `parse_address` and `check_site_names`."""
    parts = (text.rpartition("=") for text in texts)
    sites = tuple(StudySite(parse_address(place), name or place[:12]) for name, _, place in parts)
    check_site_names([site.name for site in sites])
    return sites


async def find_sites(client: Client, texts: Iterable[str]) -> tuple[StudySite, ...]:
    """As `parse_sites`, or members by their names. Also raises as `find_member`."""
    members = await learn_names(client)

    def spell_out(text: str) -> str:
        if not members or "=aios1" in text.lower():
            return text
        if text.lower().startswith("aios1"):
            names = (each.name for each in members if each.account == parse_address(text))
            return f"{next(names, '')}={text}"
        member = find_member(members, text, MemberRole.SITE)
        return f"{member.name}={format_address(member.account)}"

    return parse_sites(map(spell_out, texts))


def check_site_names(names: Sequence[str]) -> None:
    """Raises Invalid: `study_malformed`, `site_repeated`."""
    if not 2 <= len(names) <= SITES_MAX:
        raise Invalid("study_malformed", f"a study has 2 to {SITES_MAX} sites, not {len(names)}")
    for name in names:
        if name != escape(name) or not 1 <= len(name.encode()) <= NAME_BYTES_MAX:
            why = f"the name {quoted(name)} must be 1 to {NAME_BYTES_MAX} bytes of visible text"
            raise Invalid("study_malformed", why)
        if names.count(name) > 1:
            raise Invalid("site_repeated", f"the site {quoted(name)} is named twice")


def parse_deadline(text: str) -> float:
    """In seconds. Raises Invalid(`study_malformed`)."""
    with suppress(Invalid):
        if span_ms := parse_duration(text):
            return span_ms / 1000
    raise Invalid("study_malformed", "the deadline must be a time such as 30m, 12h or 7d")


async def submit_study(
    client: Client,
    key: KeyPair,
    order: StudyOrder,
    sites: Sequence[StudySite],
    *,
    budget: Amount | None = None,
    deadline_s: float | None = None,
    tell: ProgressListener = ignore_progress,
) -> StudyId:
    """budget: by default 1 AIOS for each site, and none on a private network.

    Raises Invalid, before anything is paid, if a site does not offer this study or a limit is
    passed; and as `Client.send_and_wait`.
    """
    await require_chapter(client, NAME, 1, "a study")
    interval_s = (await client.params()).block_interval_ms / 1000
    if deadline_s is None:
        blocks = min(math.ceil(DEADLINE_S / interval_s), studies.StudyParameters().blocks_max)
    else:
        blocks = math.ceil(deadline_s / interval_s)
    if budget is None:
        is_private = (await client.read(list_members, NoParameters())).is_private
        budget = Amount(0 if is_private else AIOS * len(sites))
    order = replace(order, cohort=await fit_cohort(client, order.cohort, sites, order.table, tell))
    order = await _fit_version(client, order, sites, tell)
    spec = _draft(order, sites, blocks, budget)
    await check_columns(client, spec, order.needs)
    if order.attachment:
        keys = [await _offer_key(client, site) for site in sites]
        box = seal_box(key.address + order.attachment, keys, secrets.token_bytes(32))
        spec = replace(spec, attachment=await client.put_blob(box))
    id = await client.send(key, replace(spec, result_key=box_key(result_secret(key, spec))))
    text = f"submitted study {id.hex()}"
    if budget:
        text += f", with a budget of {format_amount(budget)} AIOS"
    tell(ProgressEvent("submitted", text, {"study": id.hex()}))
    require_success(await client.wait(id, FINAL_S_MAX))
    return id


async def _fit_version(
    client: Client, order: StudyOrder, sites: Sequence[StudySite], tell: ProgressListener
) -> StudyOrder:
    """Order an earlier version if a site has not been upgraded, and say so."""
    behind = await find_older_sites(client, sites, order.kind)
    if not behind:
        return order
    kind = replace(order.kind, version=min(behind.values()))
    why = f"version {order.kind.version} of {kind.name} needs an upgrade at {listed([*behind])}"
    steps = (step for column in read_cohort(order.cohort).derived for step in column.steps)
    if ("as.Date",) in steps:
        advice = "leave it out if the dates have no times of day"
        raise Invalid("study_malformed", f"{why}, and so does as.Date(); {advice}")
    try:
        earlier = _make_order(
            find_algorithm(kind), order.cohort, order.purpose, order.table, order.options
        )
    except Invalid as fault:
        raise Invalid(fault.code, f"{fault.message}; {why}") from None
    risk = "which can give a wrong result without a warning; the changelog lists the cases"
    if keeps_apart(kind) and not reads_types(kind):
        risk = (
            "which reads durations and periods as the integers that each site has stored, and "
            "whose models know no time zone. Tables without such columns give the same result"
        )
    if not keeps_apart(kind):
        risk += (
            ". It merges identifiers of 16 digits or more and codes with the same label, and "
            "ignores the codes behind labels, also in as.numeric()"
        )
    tell(ProgressEvent("note", f"warning: {why}. This study uses version {kind.version}, {risk}"))
    # The options only show what that version refuses and lacks: since the order was made, its
    # settings may have been replaced, or the lists and files that the options name.
    given = json.loads(order.settings)
    kept = {name: given[name] for name in json.loads(earlier.settings) if name in given}
    settings = read_settings(earlier.algorithm.settings, json.dumps(kept))
    if earlier.algorithm.downgrade is not None:
        settings = earlier.algorithm.downgrade(settings)
        tell(ProgressEvent("note", "for these sites, the model uses version 1 of the exact pass"))
    return replace(order, kind=kind, settings=write_settings(settings))


async def follow_study(
    client: Client,
    id: StudyId,
    key: KeyPair | None = None,
    tell: ProgressListener = ignore_progress,
) -> StudyView:
    """Wait until all sites have signed, also while the node is away.

    Raises Invalid: `unknown_study`, and what `explain_ending` returns.
    """
    view, told = await fetch_study(client, id), None
    changed_s, fault = trio.current_time(), None
    patience_s = PATIENCE_S * len(view.record.sites)
    while view.record.status.is_open:
        waited_s, stage = trio.current_time() - changed_s, (view.record.status, view.record.step)
        if (news := fault or describe_progress(view, is_late=waited_s > patience_s)) != told:
            tell(told := news)
        await trio.sleep(min(LOOK_S_MIN + waited_s / 10, LOOK_S_MAX))
        try:
            view, fault = await fetch_study(client, id), None
        except AiosError as error:
            # A node that has restarted may not have reached the study's block yet.
            if not isinstance(error, Unavailable) and not error.has(Trait.ABSENT):
                raise
            fault = fault or ProgressEvent("note", f"waiting for the node: {error.message}")
        if stage != (view.record.status, view.record.step):
            changed_s = trio.current_time()
            if stage[0] is StudyStatus.RUNNING:  # With large tables, every step takes long.
                patience_s = max(patience_s, min(2 * waited_s, PATIENCE_S_MAX))
    if ending := explain_ending(view, key):
        raise ending
    return view


async def cancel_study(client: Client, key: KeyPair, id: StudyId) -> None:
    """The budget returns. Raises Invalid once a site has signed the result."""
    await client.send_and_wait(key, studies.CancelStudy(id), timeout_s=FINAL_S_MAX)


async def fetch_study(client: Client, id: StudyId) -> StudyView:
    return await client.read(queries.get_study, queries.GetStudy(id))


async def find_study(client: Client, text: str) -> StudyId:
    """Find a study by the beginning of its id. Raises as `complete_id` and `require_chapter`."""
    prefix, before, ids = _parse_prefix(text), None, list[StudyId]()
    await require_chapter(client, NAME, 1, "a study")
    if len(prefix) == 64:
        return Hash(bytes.fromhex(prefix))
    for _ in range(PAGES_MAX):
        if not (page := await client.read(queries.list_studies, queries.ListStudies(None, before))):
            break
        ids += (entry.record.id for entry in page)
        before = page[-1].number
    return complete_id(prefix, ids, "recent studies")


def complete_id(text: str, known: Iterable[StudyId], what: str) -> StudyId:
    """A whole id need not be known. Raises Invalid: `id_malformed`, `unknown_study`."""
    if len(prefix := _parse_prefix(text)) == 64:
        return Hash(bytes.fromhex(prefix))
    if len(ids := [id for id in known if id.hex().startswith(prefix)]) != 1:
        why = f"the ids of {len(ids) or 'no'} {what} begin with {prefix}; give the whole id"
        raise Invalid("unknown_study", why)
    return ids[0]


def describe_progress(view: StudyView, *, is_late: bool = True) -> ProgressEvent:
    """Say how far an open study is. is_late: also say for whom it waits."""
    status, step = view.record.status, view.record.step
    figures = {"status": status.name.lower(), "step": step}
    text = f"step {step + 1}" if status is StudyStatus.RUNNING else status.name.lower()
    if status is StudyStatus.RUNNING and (usual := _usual_steps(view.agreement.spec)):
        figures["steps_usual"] = usual
        text += f" of usually up to {usual}" if step < usual else " (more than usual)"
    if not is_late:
        return ProgressEvent("step", text, figures)
    names = [site.name for site in view.agreement.spec.sites if site.address in view.awaited]
    if status is StudyStatus.JOINING:
        text += f": waiting for {listed(names)} to approve (`aios worker approve`), unless such a "
        text += "site is off, or still reads its table"
    else:
        text += f": waiting for {listed(names)}; such a site is off, or is still at work"
        if step <= 1:
            text += ", or must approve again because its table has changed"
    return ProgressEvent("waiting", text, {**figures, "awaited": names})


@lru_cache(maxsize=1)
def _usual_steps(spec: studies.SubmitStudy) -> int | None:
    """The totals decide how many steps a study takes, and only the sites see them."""
    try:
        return find_algorithm(spec.kind).usual_steps(read_asked(spec))
    except Invalid:
        return None


def explain_ending(view: StudyView, key: KeyPair | None = None) -> Invalid | None:
    """Why a study has ended without a result. The submitter's key opens a site's reason."""
    record, spec = view.record, view.agreement.spec
    if record.status is StudyStatus.CANCELLED:
        if record.stopped_by is not None:
            who = {site.address: site.name for site in spec.sites}.get(record.stopped_by)
            why = f"the validators have removed {who or 'its submitter'} from the network"
            return Invalid("study_cancelled", f"the study has ended: {why}")
        return Invalid("study_cancelled", "the submitter has cancelled the study")
    if record.status is StudyStatus.DISAGREED:
        return Invalid("study_disagreed", f"the sites have disagreed in step {record.step + 1}")
    if record.status is StudyStatus.EXPIRED:
        parts = record.messages if all(view.agreement.joins) else view.agreement.joins
        late = [site.name for site, part in zip(spec.sites, parts, strict=True) if part is None]
        return Invalid("study_expired", f"the deadline passed while waiting for {listed(late)}")
    if record.stop is None:
        return None
    name = spec.sites[record.sites.index(record.stopped_by)].name
    code = "study_stopped"
    why = _CAUSES[record.stop.cause]
    if key is not None:
        with suppress(Invalid):
            said, text = open_reason(record.stop.reason, result_secret(key, spec))
            code, why = said if re.fullmatch("[a-z][a-z0-9_]{0,63}", said) else code, escape(text)
    if why.startswith(SHARED_REASON):
        return Invalid(code, why.removeprefix(SHARED_REASON), reported_by=name)
    if why == _CAUSES[StopCause.REFUSED]:  # Only the sealed reason says whose refusal it is.
        return Invalid(code, f"{why} (reported by {quoted(name)})", reported_by=name)
    return Invalid(code, f"{quoted(name)} has stopped the study: {why}", site=name)


def _parse_prefix(text: str) -> str:
    if not re.fullmatch("[0-9a-f]{4,64}", prefix := text.lower().removeprefix("0x")):
        raise Invalid("id_malformed", "give the first 4 to 64 hexadecimal digits of a study's id")
    return prefix


def _draft(
    order: StudyOrder, sites: Sequence[StudySite], blocks: int, budget: Amount
) -> studies.SubmitStudy:
    """Without attachment and result key. Raises Invalid(`study_malformed`) beyond its limits."""
    asked = tuple(sites), order.kind, order.settings, order.cohort
    algorithm = order.algorithm
    salt, steps = Hash(secrets.token_bytes(32)), steps_needed(algorithm)
    spec = studies.SubmitStudy(*asked, None, salt, bytes(32), steps, blocks, budget)
    size = message_bytes_needed(algorithm)
    spec = replace(spec, purpose=order.purpose, table=order.table, message_bytes_max=size)
    try:
        return schema.decode(studies.SubmitStudy, schema.encode(spec))
    except Invalid as fault:
        raise Invalid("study_malformed", f"the study passes a limit: {fault.message}") from None
    except UnicodeEncodeError:
        raise Invalid("study_malformed", "the purpose or the table is no text in UTF-8") from None


async def _offer_key(client: Client, site: StudySite) -> bytes:
    try:
        offer = (await client.read(queries.get_site, queries.GetStudySite(site.address))).offer
    except Invalid as fault:
        fault.message = f"the site {quoted(site.name)}: {fault.message}"
        raise
    digest = studies.offer_digest((await client.chain())[0], offer.key)
    is_own = address_of(offer.signer) == site.address
    if not is_own or not is_signed(offer.signer, digest, offer.signature):
        why = f"the site {quoted(site.name)} has not signed the key that the node shows"
        raise Invalid("order_unsigned", why)
    return offer.key
