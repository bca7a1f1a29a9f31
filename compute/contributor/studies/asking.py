"""A study as a request to the owner of a site.

Each function writes one line of the request. What only one kind of study discloses is said by
`discloses` of its algorithm, in `compute.studies.kinds`.
"""

from typing import Final

from compute.contributor.approval.definitions import list_requested
from compute.contributor.approval.parties import RequestCircle
from compute.contributor.approval.request import SiteRequest, UsedData, name_study_request
from compute.contributor.studies.holdings import SiteHoldings
from compute.studies.cohort import read_cohort
from compute.studies.protocol import privacy_of
from compute.studies.registry import find_algorithm, find_kind, read_asked
from compute.studies.rules import DisclosureRules
from compute.studies.wording import describe_disclosure, describe_request
from p2p_aios.types.studies import StudyId, SubmitStudy

_SETTINGS_IN_WORDS: Final = {
    "tests": "tests between the groups",
    "robust": "robust standard errors",
    "propensity": "weights from the propensity model",
    "meta": "meta-analysis of each site's own fit",
    "meta_method": "method of the meta-analysis",
    "random_intercept": "a random intercept for each site",
    "competing": "values for competing events",
    "accepted": "goes on despite what the checks of the data find in",
    "replaced": "start arrays that come from an earlier model",
}
"""Other settings go by their names. New words for a released one would void open approvals."""


def word_study(
    site: SiteHoldings,
    id: StudyId,
    spec: SubmitStudy,
    circle: RequestCircle,
    data: UsedData,
    concerns: str,
) -> SiteRequest:
    words, privacy = describe_request(spec), privacy_of(spec)
    return SiteRequest(
        chain_id=site.chain_id,
        site=site.key.address,
        work=id,
        kind=name_study_request(spec.kind.name),
        submitter=circle.submitter,
        purpose=spec.purpose,
        sites=circle.sites,
        data=data,
        question=_say_question(find_algorithm(spec.kind).title, words),
        leaves=" ".join(_say_what_leaves(spec, site.studies.rules, data)),
        readers=" ".join(_say_who_sees_it(spec, site.studies.rules, circle)),
        is_masked=len(spec.sites) > 2,
        guarantee=privacy.guarantee if privacy else None,
        concerns=concerns,
        cohort=words["cohort"],
        derived=list_requested(read_cohort(spec.cohort), data),
    )


def _say_question(title: str, words: dict[str, str]) -> str:
    parts = [title]
    for name, text in words.items():
        if name not in ("cohort", "columns_read", "derived"):  # They have lines of their own.
            label = _SETTINGS_IN_WORDS.get(name, name.replace("_", " "))
            parts.append(f"{label}: {text}")
    return "; ".join(parts)


def _say_what_leaves(spec: SubmitStudy, rules: DisclosureRules, data: UsedData) -> list[str]:
    of_this_kind = describe_disclosure(spec, rules)
    if find_kind(spec.kind.name).runs_app:
        return [of_this_kind, "The site cannot count or check the rows that the app reads."]
    if privacy_of(spec):
        return [
            of_this_kind,
            "Only masked sums with noise leave, and whether you have the columns.",
            "Your privacy account pays the ε once. It takes the place of the disclosure limits, "
            "and protects a person with several rows less, also with --person.",
        ]
    said = [
        "No table is copied. Exact counts and sums over your rows leave under masks, and the "
        "names, types and categories of the columns.",
        of_this_kind,
    ]
    if data.folder and not find_algorithm(spec.kind).reads_images:
        said.append("If it uses the names of files, one that several sites share can leave, too.")
    said.append("After exact sums, this table can never get a privacy budget.")
    return said


def _say_who_sees_it(spec: SubmitStudy, rules: DisclosureRules, circle: RequestCircle) -> list[str]:
    if privacy_of(spec):
        said = ["The sites see the noisy totals.", f"{circle.submitter} sees the result."]
    elif find_kind(spec.kind.name).runs_app:
        said = [_say_what_sites_see(spec), f"{circle.submitter} sees the result."]
    else:
        said = [_say_what_sites_see(spec), *_say_what_the_submitter_sees(spec, rules, circle)]
    said.append(circle.standing)
    said.append(f"Question, purpose, cohort and who takes part are open to {circle.audience}.")
    return said


def _say_what_sites_see(spec: SubmitStudy) -> str:
    if len(spec.sites) == 2:
        return "The other site sees your own sums, where a small group can show a person."
    if find_algorithm(spec.kind).shows_own_sums(read_asked(spec)):
        return "All other sites see your own sums, where a small group can show a person."
    return (
        "The sites see all totals, where a small group can show a person. Your own sums stay "
        "hidden from a site only while another honest site has rows that it does not know."
    )


def _say_what_the_submitter_sees(
    spec: SubmitStudy, rules: DisclosureRules, circle: RequestCircle
) -> list[str]:
    said = [f"{circle.submitter} sees the result, with a least cell size of {rules.cell_min}."]
    if rules.allows_site_figures:
        said.append("It may have figures of your site alone.")
    said.append("It can name your site where a column is missing or unlike the others'.")
    cohort = read_cohort(spec.cohort)
    if cohort.derived:
        said.append("The submitter has defined columns, which can let it read single values.")
    if cohort.terms:
        said.append("The submitter has chosen the cohort, which can let it read single values.")
    said.append(
        "A question that separates the sites, as with an intercept for each, shows the other "
        "sites some of your own sums."
    )
    return said
