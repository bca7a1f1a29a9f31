"""What the owner of the data allows: for whom to train, and how."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from compute.privacy.budget import DELTA, is_meaningful, limit_of
from compute.privacy.dp_sgd import DpSgd
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import SUBMITTERS_MAX
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import TrainingPlan
from p2p_aios.types.pretrained import NONE_ALLOWED, AllowedBases
from p2p_aios.types.protection import NO_PROTECTION, Protection
from p2p_aios.units import FIXED_ONE, Address

STEPS_MIN: Final = 4
PASSES_MAX: Final = 16
"""These two limits hold for protected updates, unless the owner sets others."""


@dataclass(frozen=True, slots=True)
class Consent:
    """The owner's conditions. By default, the contributor trains only for its own account."""

    submitters: frozenset[Address] = frozenset()
    """Other accounts whose learning tasks and TRAIN jobs may use the data."""
    is_any_task: bool = False
    """Whether the learning tasks of all accounts may use it. This does not include TRAIN jobs."""
    rows_min: int = 32
    """Minimum number of rows. An update from fewer rows would reveal too much about each."""
    steps_min: int | None = None
    """Minimum number of steps for an update. An update from a single step is a plain gradient."""
    passes_max: int | None = None
    """Largest number of passes for an update. Each pass uses all rows again, with other noise, and
    so reveals more about them."""
    dp_sgd: DpSgd | None = field(default_factory=DpSgd)
    """The least protection. None: the owner accepts updates without any."""
    modules: frozenset[str] = frozenset()
    """Import paths of the PyTorch modules and training functions that may run on this machine."""
    epsilon_max: float | None = None
    """Privacy budget for all updates together. See `compute.privacy.budget`."""
    device: str = "cpu"
    """Where PyTorch trains."""
    bases: AllowedBases = NONE_ALLOWED
    """The pretrained models that it fine-tunes."""
    partners: frozenset[Address] | None = frozenset()
    """With whom it shares masks and noise in masked rounds. None: with anybody. Empty: its noise
    with nobody, and its masks only in a task that it would also accept without them."""
    colluders: int = 1
    """Shared noise must withstand at least so many of them."""
    delta: float = DELTA
    """Of the budget `epsilon_max`."""
    is_private_only: bool = True
    """Whether it trains only with an ε, masks among `partners`, a privacy budget, or the approval
    of the task. An owner who sets `dp_sgd` to None has agreed to less."""

    @property
    def protection(self) -> Protection:
        """The least protection, as the chain is told."""
        if self.dp_sgd is None:
            return NO_PROTECTION
        clip, noise = (round(value * FIXED_ONE) for value in (self.dp_sgd.clip, self.dp_sgd.noise))
        return Protection(max(1, clip), noise)

    def validate(self) -> None:
        """Check what an owner has written. Raises Invalid: `clip_malformed`, `budget_malformed`,
        `device_malformed`, `submitters_malformed`."""
        if self.dp_sgd and not (0 < self.dp_sgd.clip < 1e6 and 0 <= self.dp_sgd.noise < 1e6):
            why = "--clip must be above 0, and --clip and --noise below one million"
            raise Invalid("clip_malformed", why)
        if self.epsilon_max is not None and not (self.dp_sgd and self.dp_sgd.noise):
            raise Invalid("clip_malformed", "--epsilon needs a --noise above 0")
        limit_of(self.epsilon_max, self.delta)
        if not re.fullmatch(r"[a-z]+(:[0-9]{1,3})?", self.device):
            raise Invalid("device_malformed", "--device must be a name such as cpu, cuda or cuda:0")
        if len(self.submitters) > SUBMITTERS_MAX:
            raise Invalid("submitters_malformed", f"name at most {SUBMITTERS_MAX} submitters")

    def dp_sgd_for(self, asked: Protection | None) -> DpSgd | None:
        """What a task asks for, or else the least. Raises Invalid(`protection_too_weak`)."""
        if asked is None:
            return self.dp_sgd
        if not asked.covers(self.protection):
            raise Invalid(
                "protection_too_weak",
                "the task protects single rows less than this contributor demands; see "
                "--protection, --clip and --noise",
            )
        return DpSgd.of(asked)

    def accepts_terms(self, task: SubmitTask | None) -> bool:
        """Whether it would train for this task without a privacy budget, and without asking.

        Masks count only if the owner has said with whom it shares them, because they hide nothing
        from a submitter who has all other seats. task: None for a job, or a task without terms.
        """
        if not self.is_private_only or self.dp_sgd is None:
            return True
        if task is None:
            return False
        has_partners = self.partners is None or bool(self.partners)
        return is_meaningful(task.guarantee) or (task.masking is not None and has_partners)

    def check_submitter(self, owner: Address, submitter: Address, *, is_task: bool) -> None:
        """Raises Invalid(`submitter_not_allowed`)."""
        if submitter == owner or submitter in self.submitters or (is_task and self.is_any_task):
            return
        raise Invalid(
            "submitter_not_allowed",
            f"this contributor does not train for {format_address(submitter)}",
        )

    def check_partners(
        self, owner: Address, task: SubmitTask, group: Iterable[Address] = ()
    ) -> None:
        """If the owner has named partners, nobody else may hold masks of an update.

        One partner in a group is not enough: it may drop out, and the others then take its masks
        off. group: the members of a round, which is all that a task without names tells.

        Raises Invalid(`unknown_partner`).
        """
        if task.masking is None or not self.partners:
            return
        others = {*group, *(named.address for named in task.contributors)} - {owner}
        if strangers := others - self.partners:
            raise Invalid(
                "unknown_partner",
                f"it would share masks with {format_address(min(strangers))}, who is no --partner",
            )

    def check_sharing(self, owner: Address, task: SubmitTask) -> None:
        """A share of the noise hides nothing from a submitter who has all other seats of a group.

        Raises Invalid: `unknown_partner`, `colluders_too_few`.
        """
        others = {named.address for named in task.contributors} - {owner}
        if self.partners is not None and (strangers := others - self.partners):
            raise Invalid(
                "unknown_partner",
                f"the task names {format_address(min(strangers))}, who is no --partner",
            )
        if task.masking is None or task.masking.colluders < self.colluders:
            raise Invalid(
                "colluders_too_few", f"the noise must withstand {self.colluders} colluders"
            )

    def check_rows(self, rows: int) -> None:
        """Raises Invalid(`too_few_rows`)."""
        if rows < self.rows_min:
            raise Invalid(
                "too_few_rows",
                f"{rows} rows are too few, because an update would reveal too much about each; use "
                f"at least {self.rows_min}, lower --rows-min, or leave `train` out of --kinds",
            )

    def check_steps(self, plan: TrainingPlan, rows: int, *, is_protected: bool) -> None:
        """Raises Invalid(`too_few_steps`)."""
        least = self.steps_min or (STEPS_MIN if is_protected else 1)
        if plan.epochs * -(-rows // plan.batch) < least:
            raise Invalid(
                "too_few_steps",
                f"this contributor needs at least {least} steps for an update; "
                "use a smaller batch, or more epochs",
            )

    def check_passes(self, plan: TrainingPlan, *, is_protected: bool) -> None:
        """Raises Invalid(`too_many_passes`)."""
        most = self.passes_max or (PASSES_MAX if is_protected else plan.epochs)
        if plan.epochs > most:
            raise Invalid(
                "too_many_passes", f"this contributor allows at most {most} passes for an update"
            )
