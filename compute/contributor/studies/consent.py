"""Which studies the owner of a site allows. By default, none."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from compute.flower.child import InstalledApp
from compute.privacy.consent import Consent
from compute.studies.registry import KINDS
from compute.studies.rules import DisclosureRules
from p2p_aios import __version__
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind, SubmitStudy
from p2p_aios.units import Address

if TYPE_CHECKING:
    from compute.studies.rows import RowNeeds


@dataclass(frozen=True, slots=True)
class StudyConsent:
    """Submitters and partners are those that the contributor's `Consent` names."""

    kinds: frozenset[str] = frozenset()
    """Names of algorithms, or "all"."""
    rules: DisclosureRules = field(default_factory=DisclosureRules)
    approves_all: bool = False
    """Whether the owner agrees beforehand to studies with concerns."""
    app: InstalledApp | None = None

    @property
    def offered_names(self) -> list[str]:
        return [kind.name for kind in self.offered]

    @property
    def offered(self) -> tuple[StudyKind, ...]:
        named = (kind for kind in KINDS if {kind.name, "all"} & set(self.kinds))
        return tuple(kind.versions[-1] for kind in named if self.app or not kind.runs_app)

    def validate(self, consent: Consent, *, needs_approval: bool = False) -> None:
        """Raises Invalid: `kinds_malformed`, `unknown_partner`, and for rules out of range."""
        names = ["all", *(kind.name for kind in KINDS)]
        if unknown := set(self.kinds).difference(names):
            why = f"{min(unknown)!r} is no kind of study; choose from {', '.join(names)}"
            raise Invalid("kinds_malformed", why)
        if self.kinds and not consent.partners and not needs_approval:
            why = "the other sites of a study see its totals: name each of them with --partner, "
            why += "or decide on each study with --require-approval"
            raise Invalid("unknown_partner", why)
        schema.from_json(DisclosureRules, schema.to_json(self.rules))

    def check(self, consent: Consent, own: Address, submitter: Address, spec: SubmitStudy) -> None:
        """Raises Invalid, with a message for the submitter."""
        if (served := {kind.name: kind for kind in self.offered}.get(spec.kind.name)) is None:
            raise Invalid("kind_not_allowed", "its owner does not allow this kind of study")
        if served != spec.kind:
            why = f"it serves only version {served.version} of {served.name}, and the study has "
            why += f"version {spec.kind.version}; submit it again with AIOS {__version__}"
            raise Invalid("kind_not_allowed", why)
        if submitter != own and submitter not in consent.submitters:
            why = f"{format_address(submitter)} is no --allow-submitter of this site"
            raise Invalid("submitter_not_allowed", why)
        others = {site.address for site in spec.sites} - {own}
        if strangers := others.difference(consent.partners or ()):
            why = f"{format_address(min(strangers))} is no --partner of this site"
            raise Invalid("unknown_partner", why)
        if len(others) < 2 and not self.rules.allows_two_sites:
            why = "of two sites, each sees the other's sums; its owner must allow that "
            why += "with `aios worker join --allow-two-sites`"
            raise Invalid("two_sites_not_allowed", why)


def check_runnable(consent: Consent, needs: "RowNeeds") -> None:
    """Raises Invalid, for the submitter: `module_not_allowed`, `base_not_allowed`."""
    if strange := set(needs.modules) - consent.modules:
        why = f"its owner has not allowed {min(strange)} (--allow-module)"
        raise Invalid("module_not_allowed", why)
    if needs.base is None:
        return
    from compute.pretrained.api import accept_bases

    if not accept_bases(consent.bases).covers(needs.base):  # They were opened at the start.
        why = f"its owner has not allowed {needs.base.title} (--allow-base)"
        raise Invalid("base_not_allowed", why)
