"""Options of contributors and examiners: what their data may be used for, and how it is read."""

import math
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from typer import Option

from p2p_aios.cli.shell.arguments import checked, parse_account, parse_owner
from p2p_aios.cli.shell.bases import allowed_bases
from p2p_aios.cli.shell.session import current, reopen_session
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.codec.cid import parse_cid
from p2p_aios.errors import Invalid
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.pretrained import OWNER_PARAMETERS
from p2p_aios.units import Cid, Hash

if TYPE_CHECKING:
    from compute.contributor.api import Consent, DpSgd, SiteData

FeeMaxOption = Annotated[str, Option(help="Highest fee of one transaction, in AIOS.")]
NodesOption = Annotated[
    list[str] | None,
    Option(
        "--rpc",
        metavar="URL",
        help="The node to use. Repeat it for more: if one fails, the next one is used. Default: "
        "$AIOS_RPC, then the profile, then port 8645.",
    ),
]


@dataclass(frozen=True, slots=True)
class ChainOptions:
    HEADING = "Nodes and chain"

    rpc: NodesOption = None
    chain_id: Annotated[
        str | None,
        Option(metavar="HEX", help="Id of the chain to sign for. Default: the chain of the node."),
    ] = None
    genesis: Annotated[
        Path | None,
        Option(
            metavar="FILE", help="Sign only for the chain of this genesis.json or founding.json."
        ),
    ] = None

    def open_nodes(self) -> tuple[str, ...]:
        """The URLs of the nodes. The first one becomes that of the session."""
        urls = [] if self.rpc else current().urls
        for given in reversed(self.rpc or ()):
            reopen_session(given)
            urls.insert(0, current().rpc)
        return tuple(dict.fromkeys(urls))

    def named(self) -> Hash | None:
        """The id of the chain, if an option names it. Raises as `load_genesis`."""
        from compute.contributor.api import parse_chain_id

        if self.genesis is None:
            return checked(parse_chain_id)(self.chain_id) if self.chain_id else None
        if self.chain_id:
            raise typer.BadParameter("use either --chain-id or --genesis")
        from p2p_aios.node.founding import read_network

        return chain_id(read_network(self.genesis)[0])


class LeastProtection(StrEnum):
    PRIVATE = "private"
    NOISE = "noise"
    NONE = "none"


@dataclass(frozen=True, slots=True)
class ConsentOptions:
    HEADING = "What your data may be used for"

    submitters: Annotated[
        list[str] | None,
        Option(
            "--allow-submitter",
            metavar="ADDRESS",
            help="Also serve the learning tasks, jobs or studies of this account. Repeat it for "
            "more.",
        ),
    ] = None
    is_any_task: Annotated[
        bool,
        Option(
            "--allow-any-task", help="Train for the learning tasks of everybody, also of strangers."
        ),
    ] = False
    rows_min: Annotated[int, Option(min=1, help="Do not train with fewer rows.")] = 32
    steps_min: Annotated[
        int | None,
        Option(
            min=1,
            help="Do not train an update in fewer steps. Default: 4, or any without protection.",
        ),
    ] = None
    passes_max: Annotated[
        int | None,
        Option(
            min=1,
            help="Do not use your rows more often for an update. Default: 16, or any without "
            "protection.",
        ),
    ] = None
    protection: Annotated[
        LeastProtection,
        Option(
            help="The least protection of single rows that you accept. noise: as --clip and "
            "--noise say, which guarantees nothing. private: that, and an ε, your privacy budget, "
            "or masks among partners. With noise or none, public updates may show your rows."
        ),
    ] = LeastProtection.PRIVATE
    clip: Annotated[
        float | None, Option(help="Largest influence of one row on a step. Default: 4.")
    ] = None
    noise: Annotated[
        float | None,
        Option(
            min=0, help="Least noise that hides this influence, in units of --clip. Default: 0.25."
        ),
    ] = None
    modules: Annotated[
        list[str] | None,
        Option(
            "--allow-module",
            metavar="PATH",
            help="Also train this PyTorch module, e.g. nets.small:Net. Its code runs on your "
            "machine. Repeat it for more.",
        ),
    ] = None
    functions: Annotated[
        list[str] | None,
        Option(
            "--allow-function",
            metavar="PATH",
            help="Also train with this function, e.g. nets.small:fit. Its code runs on your "
            "machine, and it needs --protection none. Repeat it for more.",
        ),
    ] = None
    bases: Annotated[
        list[str] | None,
        Option(
            "--allow-base",
            metavar="MODEL",
            help="Also fine-tune this pretrained model: a folder, OWNER/NAME of Hugging Face, or "
            "'OWNER/*' for all models of this owner. Repeat it for more.",
        ),
    ] = None
    base_parameters_max: Annotated[
        int, Option(min=0, max=2**48, help="Largest model of a whole owner.")
    ] = OWNER_PARAMETERS
    device: Annotated[str, Option(help="Where PyTorch trains, e.g. cuda:0.")] = "cpu"
    epsilon_max: Annotated[
        float | None,
        Option(
            "--epsilon",
            min=0,
            help="Privacy budget of the data, for all its updates together. Only tasks with "
            "enough noise get some. It stays with the data until you name another, or inf.",
        ),
    ] = None
    delta: Annotated[
        float | None, Option(help="The δ that belongs to --epsilon. Default: 1e-6.")
    ] = None
    partners: Annotated[
        list[str] | None,
        Option(
            "--partner",
            metavar="ADDRESS",
            help="Share the masks and noise of masked tasks, and the totals of studies, only with "
            "such a contributor. You trust that it is not the submitter. Repeat it for more.",
        ),
    ] = None
    is_any_partner: Annotated[
        bool,
        Option(
            "--any-partner",
            help="Share masks and noise with any contributors of a task. You trust that they are "
            "not the submitter.",
        ),
    ] = False
    colluders: Annotated[
        int, Option(min=0, help="Shared noise must withstand so many colluding partners.")
    ] = 1
    is_cluster_trusted: Annotated[
        bool,
        Option(
            "--trust-cluster",
            help="Train for every request from the cluster, without a check on the chain. Use this "
            "only if all its machines are yours.",
        ),
    ] = False

    def consent(self) -> "Consent":
        """Raises as `Consent.validate` and `allowed_bases`."""
        from compute.contributor.api import Consent

        if self.delta is not None and self.epsilon_max in (None, math.inf):
            raise Invalid("budget_malformed", "--delta needs --epsilon")
        if self.partners and self.is_any_partner:
            raise typer.BadParameter("use either --partner or --any-partner")
        # Not by name: whoever gives the names could then pose as all partners.
        partners = frozenset(checked(parse_account)(each) for each in self.partners or ())
        consent = Consent(
            submitters=frozenset(map(checked(parse_owner), self.submitters or ())),
            is_any_task=self.is_any_task,
            rows_min=self.rows_min,
            steps_min=self.steps_min,
            passes_max=self.passes_max,
            dp_sgd=self._dp_sgd(),
            modules=frozenset((*(self.modules or ()), *(self.functions or ()))),
            epsilon_max=self.epsilon_max,
            device=self.device,
            bases=allowed_bases(self.bases or (), self.base_parameters_max),
            partners=None if self.is_any_partner else partners,
            colluders=self.colluders,
            delta=Consent().delta if self.delta is None else self.delta,
            is_private_only=self.protection is LeastProtection.PRIVATE,
        )
        consent.validate()
        return consent

    def _dp_sgd(self) -> "DpSgd | None":
        from compute.contributor.api import DpSgd

        if self.protection is LeastProtection.NONE:
            if (self.clip, self.noise, self.epsilon_max) != (None, None, None):
                raise Invalid(
                    "clip_malformed", "--protection none contradicts --clip, --noise and --epsilon"
                )
            return None
        if self.functions:
            raise Invalid(
                "clip_malformed",
                "a training function cannot clip single rows: --allow-function needs "
                "--protection none",
            )
        default = DpSgd()
        clip = default.clip if self.clip is None else self.clip
        noise = default.noise if self.noise is None else self.noise
        return DpSgd(clip, noise)


def parse_data(text: str) -> Path | Cid:
    """A path, or the CID of an object. Raises Invalid(`cid_malformed`)."""
    is_path = "/" in text or "." in text or Path(text).exists()
    return Path(text) if is_path else parse_cid(text)


@dataclass(frozen=True, slots=True)
class DataOptions:
    HEADING = "If your data is a table or a dataset"

    label: Annotated[
        str,
        Option(
            metavar="COLUMN",
            help="The only column that tasks may predict. Tasks without features need it.",
        ),
    ] = ""
    table: Annotated[str, Option(help="Which table, if the dataset has several.")] = ""
    left_out: Annotated[
        list[str] | None,
        Option(
            "--leave-out",
            metavar="COLUMN",
            help="No task or study may read this column. Repeat it for more.",
        ),
    ] = None
    classes: Annotated[
        list[str] | None,
        Option(
            "--class",
            metavar="VALUE",
            help="For tasks without features: a value of the label. Name all of them, in the "
            "order of the task's classes. Default: numbers stay as they are, and words are sorted.",
        ),
    ] = None

    memory: Annotated[
        int | None,
        Option(
            min=1,
            max=1 << 20,
            metavar="GIB",
            help="GiB that its rows may need. Default: half of this machine's memory.",
        ),
    ] = None

    def settings(self, reading: TableReading) -> "SiteData":
        """How to read the data, still without tables. Raises Invalid(`table_option_wrong`)."""
        from compute.contributor.api import SiteData

        return SiteData(
            reading=replace(reading.options(), sheet=self.table or reading.sheet),
            label=self.label,
            left_out=tuple(self.left_out or ()),
            classes=tuple(self.classes or ()),
            bytes_max=None if self.memory is None else self.memory << 30,
        )
