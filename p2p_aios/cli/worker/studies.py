"""For the owner of a site: the options that allow studies, and `aios study key`."""

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer
from typer import Option

from compute.contributor.studies.journal import list_known_studies, read_study_key
from compute.studies.api import KINDS, LEVELS_MAX, PERMISSIONS, DisclosureRules
from p2p_aios.cli.shell.arguments import KeyOption, signing_name
from p2p_aios.cli.shell.display import emit_either, emit_fields
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_result
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from compute.contributor.api import StudyConsent

StudyArgument = Annotated[str, typer.Argument(metavar="ID", help="Its first digits are enough.")]
_USUAL: Final = DisclosureRules()


@dataclass(frozen=True, slots=True)
class DisclosureOptions:
    HEADING = "Disclosure rules"

    min_cell: Annotated[int, Option(min=1, max=10**6, help="Least rows behind a figure.")] = (
        _USUAL.cell_min
    )
    min_cohort: Annotated[
        int,
        Option(
            min=1,
            max=10**9,
            help="Least rows of a study, at all sites together. A running site with fewer of its "
            "own asks its owner.",
        ),
    ] = _USUAL.cohort_min
    max_parameters: Annotated[
        int,
        Option(min=1, max=100, metavar="PERCENT", help="Most parameters of a model for 100 rows."),
    ] = _USUAL.parameters_percent
    max_levels: Annotated[
        int, Option(min=2, max=LEVELS_MAX, help="Most categories of a column.")
    ] = _USUAL.levels_max

    def rules(self) -> DisclosureRules:
        return DisclosureRules(self.min_cell, self.min_cohort, self.max_parameters, self.max_levels)


@dataclass(frozen=True, slots=True)
class StudyConsentOptions:
    HEADING = "Which studies you allow"

    allow_study: Annotated[
        list[str] | None,
        Option(
            metavar="KIND",
            help=f"Answer such studies: {', '.join(kind.name for kind in KINDS)}, all or none. "
            "Repeat it for more. Learning tasks then need --kinds.",
        ),
    ] = None
    allows_two_sites: Annotated[
        bool,
        Option(
            "--allow-two-sites",
            help="Partners may see your sums: as one of two, or by --leave-site-out.",
        ),
    ] = False
    allows_site_figures: Annotated[
        bool, Option("--allow-site-figures", help="Results may have figures of your site alone.")
    ] = False
    allows_trees: Annotated[
        bool,
        Option(
            "--allow-trees",
            help="A training may grow trees. Their exact histograms show single rows, labels "
            "included, to the other sites. It lifts --max-levels for them.",
        ),
    ] = False
    allows_wide_models: Annotated[
        bool,
        Option(
            "--allow-wide-models",
            help="A training may fit a linear model beyond --max-parameters or 120 terms. "
            "Its sums and weights can show single rows. It lifts --max-levels for trainings.",
        ),
    ] = False
    allows_publishing: Annotated[
        bool,
        Option(
            "--allow-publishing",
            help="If a training asks for it, its model and scores may be published on the chain.",
        ),
    ] = False
    allows_averaging: Annotated[
        bool,
        Option(
            "--allow-averaging",
            help="A study may average neural networks that the sites train (fedavg, flower). The "
            "mean of their updates has no ε, and can show single rows.",
        ),
    ] = False
    absences_max: Annotated[
        int,
        Option(
            "--allow-absences",
            metavar="SITES",
            min=0,
            max=62,
            help="Rounds of a training may go on without so many sites. As many fewer partners "
            "can then work out your update, and two sums estimate that of an absent site.",
        ),
    ] = 0
    approves_all: Annotated[
        bool,
        Option(
            "--approve-all",
            help="Never wait for `aios worker approve`, also if a study has concerns. A chosen "
            "cohort, a derived column or the difference of two results can then show single rows.",
        ),
    ] = False
    needs_approval: Annotated[
        bool,
        Option(
            "--require-approval",
            help="Hold each task and study until you approve it; see `aios worker requests`. An "
            "invited site always does.",
        ),
    ] = False

    def consent(self, rules: DisclosureRules) -> "StudyConsent | None":
        """Raises typer.BadParameter."""
        from compute.contributor.api import StudyConsent

        if self.needs_approval and self.approves_all:
            raise typer.BadParameter("with approvals, a site takes no --approve-all or --address")
        usual = StudyConsentOptions(needs_approval=self.needs_approval)
        if not self.allow_study and (self != usual or rules != _USUAL):
            raise typer.BadParameter("disclosure rules and options for studies need --allow-study")
        if not self.allow_study:
            return None
        kinds = frozenset(name.strip() for text in self.allow_study for name in text.split(","))
        rules = replace(rules, **{name: getattr(self, name) for name in PERMISSIONS})
        rules = replace(rules, absences_max=self.absences_max)
        return StudyConsent(frozenset() if kinds == {"none"} else kinds, rules, self.approves_all)


@dataclass(frozen=True, slots=True)
class SiteFolder:
    key: KeyOption = "default"
    folder: Annotated[
        Path | None, Option(help="Folder of the site. Default: $AIOS_HOME/workers/ADDRESS.")
    ] = None

    def find(self) -> Path:
        """Raises Invalid(`site_folder_missing`), and as `key_address`."""
        from compute.contributor.owner.api import PIN, default_folder
        from p2p_aios.cli.shell.keyring import key_address, key_path

        home, name = current().home, signing_name(self.key)
        if not self.folder and self.key == "default" and not key_path(name).exists():
            why = "no site has joined here; run `aios worker join`, or give its --key or --folder"
            raise Invalid("site_folder_missing", why)
        folder = self.folder or default_folder(home, key_address(name))
        if not (folder / PIN).exists():
            why = f"no contributor has run in {folder}; give its --key or --folder"
            raise Invalid("site_folder_missing", why)
        return folder

    def or_default(self) -> "SiteFolder":
        """Take the default key if only that has run here, and not the one in $AIOS_KEY.

        `aios testnet env` names a submitter's key, which an invited worker does not use.
        """
        is_implied = not self.folder and self.key == os.environ.get("AIOS_KEY")
        default = SiteFolder()
        return default if is_implied and not self._has_run() and default._has_run() else self

    def _has_run(self) -> bool:
        try:
            return bool(self.find())
        except Invalid:
            return False

    def find_study(self, text: str) -> Hash:
        from compute.sdk.studies import complete_id

        return complete_id(text, list_known_studies(self.find()), "studies of this site")


@spread
def study_key(
    id: StudyArgument,
    site: SiteFolder,
    out: Annotated[
        Path | None, Option("--out", "-o", help="Write it to this file, only for you.")
    ] = None,
) -> None:
    """At a site: show the key of a study, for `aios verify study --key-file`.

    It opens the totals of all steps, which can show single people.

    \b
    aios study key 3f9c --key clinic -o study.key
    """
    text = read_study_key(site.find(), site.find_study(id)).hex()
    if out is not None:
        with open_result(out, is_private=True) as file:
            file.write(f"{text}\n".encode())
        emit_fields({"file": str(out)})
    else:
        emit_either({"key": text}, text)
