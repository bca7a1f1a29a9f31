"""The submitter's side of a study. Between submitting and collecting, it keeps only its key.

order = order_study("regress", formula="disease ~ age", family="logistic")
id = await submit_study(client, key, order, parse_sites(["north=aios1...", ...]))
await follow_study(client, id, key)
saved = await save_study(client, id, key, "odds")      # in `study_folder`
"""

import math
import os
import re
import secrets
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from compute.sdk.sites import check_upgraded
from compute.sdk.study_columns import check_columns, fit_cohort
from compute.sdk.study_progress import describe_progress as describe_progress
from compute.sdk.study_progress import explain_ending as explain_ending
from compute.sdk.study_progress import fetch_study, follow_study
from compute.sdk.study_rounds import WAIT_S, check_quorum, check_room, upload_start
from compute.studies.algorithm import Algorithm
from compute.studies.cohort import read_cohort
from compute.studies.derived.identifiers import refuse_serials
from compute.studies.derived.ordering import Definitions, order_cohort
from compute.studies.options import Several, check_given
from compute.studies.protocol import message_bytes_needed, steps_asked
from compute.studies.quality.accepting import REPEATED_IDS, add_accepted, refuse_row_epsilon
from compute.studies.registry import find_algorithm, find_kind
from compute.studies.rounds.parcels import StartFile
from compute.studies.rounds.terms import make_terms
from compute.studies.rows import RowNeeds
from compute.studies.sealing import box_key, result_secret, seal_box
from compute.studies.settings import read_settings, write_settings
from compute.studies.unsupported import refuse_unsupported
from p2p_aios.codec import schema
from p2p_aios.codec.durations import parse_duration
from p2p_aios.crypto.keys import KeyPair, address_of, format_address, is_signed, parse_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.studies import queries
from p2p_aios.ledger.studies.records import NAME
from p2p_aios.progress import ProgressEvent, ProgressListener, ignore_progress
from p2p_aios.sdk.chapters import require_chapter, require_newest
from p2p_aios.sdk.client import Client, require_success
from p2p_aios.sdk.names import find_member, learn_names
from p2p_aios.system.terminal import escape
from p2p_aios.tables.names import quoted
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.types import studies
from p2p_aios.types.membership import MemberRole
from p2p_aios.types.studies import SITES_MAX, StudyId, StudySite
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
PAGES_MAX: Final = 100
"""The beginning of an id is searched in this many pages of the newest studies."""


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
    start: StartFile | None = field(default=None, repr=False, compare=False)
    """The first weights, which `attachment` names."""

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


def order_study(
    name: str,
    where: str | None = None,
    *,
    derive: Definitions = None,
    accept: Several = None,
    purpose: str = "",
    table: str = "",
    **options: Any,
) -> StudyOrder:
    """An order for the newest version of an algorithm. options: those of its kind.

    accept: the columns whose findings do not end the study, `repeated-ids` and `empty-sites`.
    Raises Invalid for all that can be refused without rows or a node.
    """
    algorithm = find_algorithm(find_kind(name).versions[-1])
    for option in options:
        refuse_unsupported(option, f"`{option}`")
    check_given(name, algorithm.options, options)
    made = algorithm.make(**options)
    settings, attachment = made if isinstance(made, tuple) else (made, b"")
    start = attachment if isinstance(attachment, StartFile) else None
    attachment = attachment.attachment if isinstance(attachment, StartFile) else attachment
    asked = write_settings(settings), "", algorithm.needs(settings), attachment
    order = StudyOrder(algorithm.kind, *asked, purpose, table, options, start)
    _draft(order, [StudySite(Address(bytes(20)), "any")] * 2, 1, Amount(0))
    cohort = add_accepted(order_cohort(where, derive, order.needs, options), accept, order.needs)
    refuse_serials(read_cohort(cohort))
    has_persons = options.get("person") and REPEATED_IDS not in read_cohort(cohort).accepted
    if order.needs.privacy and has_persons:
        raise refuse_row_epsilon("--person says that persons have several rows")
    return replace(order, cohort=cohort)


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


def parse_deadline(text: str, what: str = "the deadline") -> float:
    """In seconds. Raises Invalid(`study_malformed`)."""
    with suppress(Invalid):
        if span_ms := parse_duration(text):
            return span_ms / 1000
    raise Invalid("study_malformed", f"{what} must be a time such as 30m, 12h or 7d")


async def submit_study(
    client: Client,
    key: KeyPair,
    order: StudyOrder,
    sites: Sequence[StudySite],
    *,
    budget: Amount | None = None,
    deadline_s: float | None = None,
    tell: ProgressListener = ignore_progress,
    quorum: int = 0,
    wait_s: float | None = None,
) -> StudyId:
    """budget: by default 1 AIOS for each site, and none on a private network.
    quorum: so many sites suffice for a round, if all owners allow it. wait_s: how long a step
    waits for the others. Both become `RoundTerms`.

    Raises Invalid, before anything is paid, if the chain or a site needs an upgrade, if a site
    does not offer this study, or if a limit is passed; and as `Client.send_and_wait`.
    """
    check_quorum(order.algorithm, len(sites), quorum, wait_s)
    await require_newest(client, "a study", NAME)
    await check_upgraded(client, sites, order.kind)
    interval_s = (await client.params()).block_interval_ms / 1000
    if deadline_s is None:
        blocks = min(math.ceil(DEADLINE_S / interval_s), studies.StudyParameters().blocks_max)
    else:
        blocks = math.ceil(deadline_s / interval_s)
    if budget is None:
        is_private = (await client.read(list_members, NoParameters())).is_private
        budget = Amount(0 if is_private else AIOS * len(sites))
    order = replace(order, cohort=await fit_cohort(client, order.cohort, sites, order.table))
    patience = math.ceil((wait_s or WAIT_S) / interval_s)
    spec = _draft(order, sites, blocks, budget, quorum, patience)
    await check_columns(client, spec, order.needs)
    if order.start is not None:
        await check_room(client, order.start, len(sites), quorum)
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
    if order.start is not None:
        await upload_start(client, key, id, order.start, tell)
    return id


async def cancel_study(client: Client, key: KeyPair, id: StudyId) -> None:
    """The budget returns. Raises Invalid once a site has signed the result."""
    await client.send_and_wait(key, studies.CancelStudy(id), timeout_s=FINAL_S_MAX)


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


def _parse_prefix(text: str) -> str:
    if not re.fullmatch("[0-9a-f]{4,64}", prefix := text.lower().removeprefix("0x")):
        raise Invalid("id_malformed", "give the first 4 to 64 hexadecimal digits of a study's id")
    return prefix


def _draft(
    order: StudyOrder,
    sites: Sequence[StudySite],
    blocks: int,
    budget: Amount,
    quorum: int = 0,
    patience: int = 0,
) -> studies.SubmitStudy:
    """Without attachment and result key. Raises Invalid(`study_malformed`) beyond its limits."""
    asked = tuple(sites), order.kind, order.settings, order.cohort
    algorithm = order.algorithm
    salt, steps = Hash(secrets.token_bytes(32)), steps_asked(algorithm, order.asked, quorum)
    spec = studies.SubmitStudy(*asked, None, salt, bytes(32), steps, blocks, budget)
    size = message_bytes_needed(algorithm)
    spec = replace(spec, purpose=order.purpose, table=order.table, message_bytes_max=size)
    if algorithm.plan_rounds is not None:
        spec = replace(
            spec, rounds=make_terms(algorithm.plan_rounds(order.asked), quorum, patience)
        )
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
