"""`aios worker join`: runs a contributor by itself, or in the Ray cluster of an operator."""

import os
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import trio
import typer

from compute.contributor.offering import (
    BATCH_CAPACITY,
    CAPACITY,
    USUAL_KINDS,
    check_tunable,
    choose_kinds,
)
from p2p_aios.cli.shell.arguments import (
    JsonOption,
    KeyOption,
    PassphraseOption,
    checked,
    unlock,
)
from p2p_aios.cli.shell.bases import fetch_allowed
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.cli.worker.app import AppOptions
from p2p_aios.cli.worker.batches import BatchConsentOptions
from p2p_aios.cli.worker.events import say_event
from p2p_aios.cli.worker.invited import find_role, has_role
from p2p_aios.cli.worker.log import PageOption
from p2p_aios.cli.worker.options import (
    ChainOptions,
    ConsentOptions,
    DataOptions,
)
from p2p_aios.cli.worker.ray_options import RayOptions
from p2p_aios.cli.worker.studies import DisclosureOptions, StudyConsentOptions
from p2p_aios.cli.worker.tables import SiteTableOptions
from p2p_aios.crypto.keys import format_address, parse_address
from p2p_aios.errors import Invalid
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.terminal import join_lines, log_to_stderr
from p2p_aios.types.compute import JobKind
from p2p_aios.types.pretrained import TABLES_ONLY
from p2p_aios.types.protection import Protection
from p2p_aios.units import FIXED_ONE, Amount, Hash, format_amount, parse_amount

if TYPE_CHECKING:
    from compute.contributor.agent import Policy
    from compute.contributor.batches.process import BatchConsent
    from compute.contributor.registration import WorkerOffer
    from compute.contributor.standalone.running import StandaloneConfig
    from compute.contributor.worker import WorkerConfig
    from compute.privacy.consent import Consent
    from p2p_aios.crypto.keys import KeyPair

KINDS: Final = ",".join(kind.name.lower() for kind in USUAL_KINDS)

JobKindsOption = Annotated[
    str | None,
    typer.Option(
        help=f"Kinds of job to accept, separated by commas. Default: {KINDS}; none with "
        "--allow-study; standing without --data. --allow-batch adds batch."
    ),
]
RegisterOption = Annotated[
    bool, typer.Option("--register/--no-register", help="Register this contributor on the chain.")
]
FolderOption = Annotated[
    Path | None,
    typer.Option(
        help="Folder for committed updates. Do not delete it. Default: $AIOS_HOME/workers/ADDRESS."
    ),
]
HomeOption = Annotated[
    str | None,
    typer.Option(
        metavar="ADDRESS",
        help="Home: validator at which others look for your updates. Default: the node.",
    ),
]
BondOption = Annotated[
    str | None,
    typer.Option(
        metavar="AIOS",
        help="Coins to lock for the place as a worker. `aios worker retire` returns them. Default: "
        "the minimum. If all places are taken, a higher bond gets one.",
    ),
]
InviteOption = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE",
        help="An invitation. That of a worker starts Ray, and takes batches. With that of a site, "
        "each study and task waits for your approval.",
    ),
]
CapacityOption = Annotated[
    int | None,
    typer.Option(
        min=1,
        max=64,
        help=f"Jobs at the same time. Default: {CAPACITY}; {BATCH_CAPACITY} with --allow-batch.",
    ),
]


@dataclass(frozen=True, slots=True)
class ContributorOptions:
    is_registered: RegisterOption = True
    folder: FolderOption = None
    page: PageOption = None
    home: HomeOption = None
    capacity: CapacityOption = None
    kinds: JobKindsOption = None
    bond: BondOption = None
    fee_max: Annotated[str, typer.Option(help="Highest fee of one transaction, in AIOS.")] = "0.1"

    def fee_limit(self) -> Amount:
        return checked(parse_amount)(self.fee_max)

    def offer(self, consent: "Consent", batches: "BatchConsent | None") -> "WorkerOffer":
        from compute.contributor.registration import WorkerOffer

        locked = None if self.bond is None else checked(parse_amount)(self.bond)
        validator = checked(parse_address)(self.home) if self.home else None
        capacity = self.capacity or (BATCH_CAPACITY if batches else CAPACITY)
        models = fetch_allowed(batches.bases) if batches else None
        bases = fetch_allowed(consent.bases)
        return WorkerOffer(validator, capacity, locked, bases=bases, batches=models)


@spread
def join(
    consent: ConsentOptions,
    studies: StudyConsentOptions,
    rules: DisclosureOptions,
    tables: SiteTableOptions,
    use: DataOptions,
    reading: TableReading,
    chain: ChainOptions,
    cluster: RayOptions,
    work: ContributorOptions,
    batching: BatchConsentOptions,
    app: AppOptions,
    invite: InviteOption = None,
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
    as_json: JsonOption = False,
) -> None:
    """Contribute data and computing power, until you press Ctrl-C.

    It needs only a connection to a node, which gets neither your key nor your table. It checks all
    orders with proofs, and accepts only the kinds of job and the accounts that you allow. Unless
    invited, the account needs some AIOS, for fees and bonds. Updates are public, or their masked
    sum. They and the sums of a study can reveal rows: see docs/concepts/threat-model.md.

    \b
    aios worker join --invite box.invite
    aios worker join --invite east.invite --data patients.csv
    aios worker join --rpc https://a.example.org --data mine.csv --allow-submitter aios1...
    aios worker join --rpc https://a.example.org --allow-batch 'sentence-transformers/*'
    aios worker join --address 192.168.1.5:6379 --token-file ray.token --data mine.csv
    """
    os.environ.update(ONE_THREAD)  # before the next line imports numpy
    from compute.contributor.agent import Policy
    from compute.contributor.standalone.running import StandaloneConfig

    role = find_role(cluster.context, invite, key, has_data=bool(tables.data or app.app))
    (studies, kinds), batching = role.studies(studies, work.kinds), role.batches(batching)
    allowed = checked(_choose_kinds)(kinds, studies, tables, batching, app)
    urls, named = chain.open_nodes(as_json), chain.named()
    cluster = role.ray(cluster)
    operators = cluster.operators(len(urls), consent, studies)
    own = cluster.own(studies, starts_ray=role.is_worker)
    batches, limit = batching.consent(consent.base_parameters_max), work.fee_limit()
    early = checked(replace(consent, submitters=None).consent)()  # only members look up names
    site = studies.consent(early, rules.rules(), is_standalone=operators is None)
    site = app.add_to(site, early, has_data=bool(tables.data))
    offer, is_registered, page = work.offer(early, batches), work.is_registered, work.page
    check_tunable(allowed, early.bases, early.device)
    if invite is not None:
        tables.origins(use, reading)  # before the invitation is spent
        urls = role.accept(chain, passphrase_file)
    given, keys = checked(consent.consent)(), unlock(role.key, passphrase_file)
    origins = tables.origins(use, reading, is_standalone=operators is None)
    origin, kept = next(iter(origins), None), work.folder or _default_folder(keys)
    log_to_stderr()
    if operators is None:
        source = chain.source(urls, kept, role.invitation.checkpoint if role.invitation else None)
        policy = Policy(
            source.chain_id, limit, allowed, given, site, studies.needs_approval, batches
        )
        alone = StandaloneConfig(source, origin, policy, offer if is_registered else None, own)
        return _work_alone(replace(alone, further=origins[1:], page=page), keys)
    member, url = cluster.member(*operators, keys, kept), current().rpc if is_registered else None
    chain_id = _settle_chain(kept, named, url)
    policy = Policy(chain_id, limit, allowed, given, batches=batches)
    member = partial(member, rpc_url=url, rpc_token=current().token, ca_file=current().ca_file)
    config = member(data=origin, policy=policy, source=consent.source(chain_id, kept), offer=offer)
    return _work_in_cluster(replace(config, page=page), keys)


def _default_folder(keys: "KeyPair") -> Path:
    from compute.contributor.enrolment import default_folder

    return default_folder(current().home, keys.address)


def _settle_chain(folder: Path, named: Hash | None, url: str | None) -> Hash:
    from compute.contributor.enrolment import PIN, settle_chain

    if named is None and not (folder / PIN).exists():
        url = current().rpc  # also with --no-register
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    return trio.run(
        settle_chain, folder, named, url, current().token, current().ca_file, current().find_signer
    )


def _work_alone(config: "StandaloneConfig", keys: "KeyPair") -> None:
    from compute.cluster.raylet import run_until_signalled
    from compute.contributor.approval.limits import inherit_folder
    from compute.contributor.standalone.running import run_standalone

    if has_role("site") and config.source.folder == (folder := _default_folder(keys)):
        inherit_folder(folder, f"{config.policy.chain_id.hex()} {current().saved.member}")
    _introduce(keys, config.policy, config.source.folder, is_checking=True)
    tell = _tell_registered if config.policy.kinds else _tell_offered
    tell = _tell_ready if has_role("site") else tell
    work = partial(run_standalone, config, keys, partial(tell, keys))
    trio.run(run_until_signalled, work)


def _work_in_cluster(config: "WorkerConfig", keys: "KeyPair") -> None:
    from compute.contributor.worker import WorkerCallbacks, run_worker

    def joined(seconds: float) -> None:
        text = f"joined {config.ray_address} as {config.node_ip} after {seconds:.1f} s"
        name = format_address(keys.address)
        say_event(text, event="joined", address=name, seconds=round(seconds, 3))

    _introduce(keys, config.policy, config.folder, is_checking=config.source is not None)
    trio.run(run_worker, config, keys, WorkerCallbacks(joined, partial(_tell_registered, keys)))


def _introduce(keys: "KeyPair", policy: "Policy", folder: Path, *, is_checking: bool) -> None:
    name, chain = format_address(keys.address), policy.chain_id.hex()
    consent, epsilon = policy.consent, policy.consent.epsilon_max
    studies = ", ".join(kind.name for kind in policy.studies.offered)
    models = (TABLES_ONLY, *policy.batches.bases.names) if policy.batches else ()
    heading = [
        f"contributor {name}",
        f"chain {chain}",
        f"folder {folder}",
        f"fees up to {format_amount(policy.fee_max)} AIOS",
        f"trains for {_served(policy, is_checking)}",
    ]
    if has_role("site"):
        heading = [f"site {current().saved.member}", f"profile {current().saved_name}"]
    text = join_lines(
        *heading,
        *(
            [f"least protection {protection_text(consent.protection)}"]
            if JobKind.TRAIN in policy.kinds
            else []
        ),
        *([f"runs batches: {', '.join(models)}"] if models else []),
        *([f"answers studies: {studies}"] if studies else []),
        *([] if epsilon is None else [f"privacy budget ε = {epsilon:g}, δ = {consent.delta:g}"]),
    )
    say_event(text, event="agent", address=name, chain_id=chain, folder=str(folder))


def _tell_registered(keys: "KeyPair", bond: Amount) -> None:
    text = join_lines(
        "registered on the chain: waiting for work",
        f"{format_amount(bond)} AIOS are locked; `aios worker retire` with this key returns them",
    )
    say_event(text, event="registered", address=format_address(keys.address), bond=str(bond))


def _tell_ready(keys: "KeyPair", bond: Amount) -> None:
    text = "ready: `aios worker requests` shows what waits for your approval"
    say_event(text, event="registered", address=format_address(keys.address), bond=str(bond))


def _tell_offered(keys: "KeyPair", bond: Amount) -> None:
    text = "the chain knows which studies this site allows"
    say_event(text, event="registered", address=format_address(keys.address), bond=str(bond))


def _served(policy: "Policy", is_checking: bool) -> str:
    """For whom the contributor trains, in words."""
    consent = policy.consent
    if JobKind.TRAIN not in policy.kinds:
        return "nobody"
    if not is_checking:
        return "everybody in the cluster"
    if consent.is_any_task and policy.needs_approval:
        return "anybody whose task you approve"
    if consent.is_any_task:
        return "all learning tasks: any stranger can choose the model that your data trains"
    named = ", ".join(sorted(map(format_address, consent.submitters)))
    return f"this account and {named}" if named else "this account only; see --allow-submitter"


def _choose_kinds(
    text: str | None,
    studies: StudyConsentOptions,
    tables: SiteTableOptions,
    batching: BatchConsentOptions,
    app: AppOptions,
) -> tuple[JobKind, ...]:
    named, has_batches = None if text is None else _parse_kinds(text), bool(batching.allow_batch)
    if named and JobKind.BATCH in named and not has_batches:
        raise Invalid("kinds_malformed", "the kind batch needs --allow-batch")
    has = {"has_data": bool(tables.data), "has_batches": has_batches, "has_app": bool(app.app)}
    return choose_kinds(named, is_site=bool(studies.allow_study), **has)


def _parse_kinds(text: str) -> tuple[JobKind, ...]:
    names = {kind.name.lower(): kind for kind in JobKind}
    wanted = [name.strip() for name in text.split(",") if name.strip()]
    unknown = [name for name in wanted if name not in names]
    if unknown or not wanted:
        raise Invalid("kinds_malformed", f"{text!r} is not valid; choose from {', '.join(names)}")
    return tuple(sorted({names[name] for name in wanted}))


def protection_text(least: Protection | None) -> str:
    if least is None or not least.clip:
        return "-" if least is None else "none"
    return f"clip {least.clip / FIXED_ONE:g}, noise {least.noise / FIXED_ONE:g}"
