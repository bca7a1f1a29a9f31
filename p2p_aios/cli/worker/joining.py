"""`aios worker join`: runs a contributor by itself, or in the Ray cluster of an operator."""

import os
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import trio
import typer

from p2p_aios.cli.shell.arguments import JsonOption, KeyOption, PassphraseOption, checked, unlock
from p2p_aios.cli.shell.bases import fetch_allowed, fetch_draft
from p2p_aios.cli.shell.optiongroup import list_first, spread
from p2p_aios.cli.shell.progress import print_progress
from p2p_aios.cli.shell.session import current, reopen_session
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.cli.worker.app import AppOptions
from p2p_aios.cli.worker.invited import find_role, is_from_environment
from p2p_aios.cli.worker.options import ChainOptions, ConsentOptions, DataOptions
from p2p_aios.cli.worker.ray_options import RayOptions
from p2p_aios.cli.worker.studies import DisclosureOptions, StudyConsentOptions
from p2p_aios.cli.worker.tables import SiteTableOptions
from p2p_aios.cli.worker.work_options import BatchConsentOptions, ContributorOptions
from p2p_aios.crypto.keys import KeyPair, parse_address
from p2p_aios.errors import Invalid
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.terminal import log_to_stderr
from p2p_aios.types.compute import JobKind
from p2p_aios.units import parse_amount

if TYPE_CHECKING:
    from compute.contributor.api import SiteConfig


WITH_CONFIG: Final = ("config_file", "key", "passphrase_file", "_json")
"""The options that say nothing which the file says."""

print_event = partial(print_progress, with_text=False)

SiteConfigOption = Annotated[
    Path | None,
    typer.Option(
        "--config",
        metavar="FILE",
        help="A JSON file with all settings but the key, as in a testnet.",
    ),
]
InviteOption = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE",
        help="An invitation. That of a worker starts Ray, and takes jobs. With that of a site, "
        "each study and task waits for your approval.",
    ),
]


@list_first("For an invited worker", "invite", "cpus", "allow_batch", "brought_mib", "min_price")
@spread
def join(
    context: typer.Context,
    batching: BatchConsentOptions,
    work: ContributorOptions,
    cluster: RayOptions,
    chain: ChainOptions,
    tables: SiteTableOptions,
    consent: ConsentOptions,
    studies: StudyConsentOptions,
    rules: DisclosureOptions,
    use: DataOptions,
    reading: TableReading,
    app: AppOptions,
    invite: InviteOption = None,
    config_file: SiteConfigOption = None,
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
    _json: JsonOption = False,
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
    from compute.contributor.api import SiteConfig, default_folder

    role = find_role(context, invite, key, has_data=bool(tables.data or app.app))
    if config_file is not None:
        config = read_config(context, config_file)
        reopen_session(next(iter(config.nodes), None))  # A profile's token is for its node.
        return _run(role.accept(config, chain, passphrase_file), unlock(key, passphrase_file))
    studies, kinds = role.studies(studies, work.kinds)
    batches = role.batches(batching).consent(consent.base_parameters_max)
    if (role.is_worker or studies.allow_study) and is_from_environment(context, "address"):
        cluster = replace(cluster, address=None)
    config = SiteConfig(
        Path(),  # An invitation may still make the key, which names the folder.
        chain.open_nodes(),
        chain.named(),
        data=tables.add_to(use.settings(reading)),
        consent=checked(replace(consent, submitters=None).consent)(),  # only members look up names
        studies=studies.consent(rules.rules()),
        needs_approval=studies.needs_approval,
        batches=batches,
        kinds=None if kinds is None else checked(_parse_kinds)(kinds, batches is not None),
        capacity=work.capacity,
        bond=None if work.bond is None else checked(parse_amount)(work.bond),
        home=checked(parse_address)(work.home) if work.home else None,
        fee_max=checked(parse_amount)(work.fee_max),
        is_registered=work.is_registered,
        cluster=cluster.choose(starts_ray=role.is_worker, is_trusted=consent.is_cluster_trusted),
        page=work.page,
        price_min=checked(parse_amount)("0" if batching.min_price is None else batching.min_price),
    )
    config = role.accept(_prepare(config, app), chain, passphrase_file)
    given, keys = checked(consent.consent)(), unlock(role.key, passphrase_file)
    folder = work.folder or default_folder(current().home, keys.address)
    return _run(replace(config, folder=folder, consent=given), keys)


def _prepare(config: "SiteConfig", app: AppOptions) -> "SiteConfig":
    """Refuse contradictions as wrong usage, add the app, and download models with a bar."""
    if why := config.find_conflict():
        raise typer.BadParameter(why)
    if config.studies:
        checked(config.studies.validate)(config.consent, needs_approval=config.needs_approval)
    config = app.add_to(config)
    checked(config.choose_kinds)()
    fetch_allowed(config.consent.bases)
    if config.batches:
        fetch_allowed(config.batches.bases)
        fetch_draft(config.batches.draft)
    return config


def read_config(context: typer.Context, file: Path) -> "SiteConfig":
    """An option beside the file is refused: its owner would count on a limit that does not hold."""
    from compute.contributor.api import read_site_config

    others = (context.get_parameter_source(n) for n in context.params if n not in WITH_CONFIG)
    has_others = any(source and source.name == "COMMANDLINE" for source in others)
    if has_others or context.find_root().params.get("rpc"):
        raise typer.BadParameter("with --config, all settings but the key belong into the file")
    return checked(read_site_config)(file)


def _run(config: "SiteConfig", keys: KeyPair) -> None:
    from compute.cluster.api import run_until_signalled
    from compute.contributor.api import run_site

    session = current()
    checkpoint = config.checkpoint or session.read_trusted()
    config = replace(config, checkpoint=checkpoint, ca_file=config.ca_file or session.ca_file)
    log_to_stderr()
    trio.run(run_until_signalled, partial(run_site, config, keys, print_event, session.token))


def _parse_kinds(text: str, has_batches: bool) -> tuple[JobKind, ...]:
    names = {kind.name.lower(): kind for kind in JobKind}
    wanted = [name.strip() for name in text.split(",") if name.strip()]
    unknown = [name for name in wanted if name not in names]
    if unknown or not wanted:
        raise Invalid("kinds_malformed", f"{text!r} is not valid; choose from {', '.join(names)}")
    if "batch" in wanted and not has_batches:
        raise Invalid("kinds_malformed", "the kind batch needs --allow-batch")
    return tuple(sorted({names[name] for name in wanted}))
