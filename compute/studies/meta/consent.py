"""What a meta-analysis shows of single sites, and which of its forms need their consent.

Each site that contributes to a coefficient has two unknowns: its estimate and its variance. The two
steps of DerSimonian and Laird give the sites six totals, which determine three such pairs, without
their names. The result has four independent figures, which determine two. Iterated methods give two
more totals with each step, and so all pairs. The count is no proof for more sites: estimates that
follow from a few whole numbers can be searched for.

A site knows its own pair, so it takes five to hide the others'. Who contributes is known only after
the owners have agreed. So they are asked if a study names three or four sites, and a study that
names more pools nothing from fewer than five.
"""

from typing import Final, Protocol

from compute.studies.meta.pooling import METHODS, REML
from compute.studies.result import StudyResult
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed

OWN_CONSENT: Final = (
    "the result of --meta has each site's own estimates. For these, their forest plot and "
    "--meta-method reml, real sites must agree with --allow-site-figures"
)
POOLED_SITES_MIN: Final = 3
HIDING_SITES: Final = 5


class MetaSettings(Protocol):
    @property
    def meta(self) -> bool: ...

    @property
    def meta_method(self) -> str | None: ...


def contributors_min(rules: DisclosureRules, sites: int, version: int) -> int:
    """Count the sites that a pooled coefficient needs. sites: all that the study names."""
    if rules.allows_site_figures:
        return 2
    return HIDING_SITES if sites >= HIDING_SITES and version > 2 else POOLED_SITES_MIN


def find_concerns(settings: MetaSettings, rules: DisclosureRules, sites: int) -> list[str]:
    """Tell the owner of a site if the totals can show estimates that its rules keep private."""
    if not settings.meta or settings.meta_method == REML or rules.allows_site_figures:
        return []
    if not POOLED_SITES_MIN <= sites < HIDING_SITES:
        return []
    return [
        f"the meta-analysis pools only {sites} sites, so another site can work out your own "
        "estimates and their standard errors, although you do not allow figures of your site "
        "alone"
    ]


def check_method(is_meta: bool, method: str | None) -> None:
    """Raises Invalid(`study_malformed`)."""
    if method is not None and method not in METHODS:
        raise Invalid("study_malformed", f"--meta-method must be one of {listed(METHODS)}")
    if method is not None and not is_meta:
        raise Invalid("study_malformed", "--meta-method needs --meta")


def require_consent(method: str | None, rules: DisclosureRules) -> None:
    """Raises Invalid(`model_disclosive`)."""
    if method == REML and not rules.allows_site_figures:
        raise Invalid(
            "model_disclosive",
            "--meta-method reml shows each site's own estimates, and not all sites allow that "
            "(--allow-site-figures); leave it out, for the method of DerSimonian and Laird",
        )


def discloses(method: str | None, rules: DisclosureRules) -> str:
    if method == REML and not rules.allows_site_figures:
        return "It pools the sites' fits by REML, so the study ends without --allow-site-figures."
    said = (
        "Your site fits the model alone, and gives only estimates that obey the rules on its rows."
    )
    if rules.allows_site_figures:
        return (
            f"{said} The other sites and the result can have these estimates and their standard "
            "errors under your name, or the reason why you have none."
        )
    return (
        f"{said} They leave in weighted sums. Where only three or four sites contribute, another "
        "site can work out the estimates and standard errors of all, and guess from their "
        "precision which are yours. With more sites that can still hold for a model of "
        "categories alone. The result counts the sites left out for each reason."
    )


def hide_events(result: StudyResult) -> StudyResult:
    """Drop a regression's count of events if some sites' estimates are shown and others' are not.

    Estimates and errors can give a site's events, and the total would then give those of the rest.
    """
    sites = result.tables["site_estimates"].records() if "site_estimates" in result.tables else []
    if "events" not in result.facts or not any(row["left_out"] for row in sites):
        return result
    why = "The number of events is not shown, since it could give that of a site that was left out."
    return result.joined(StudyResult({}, {"events": None}, [why]))
