"""What an invitation means for `aios worker join`, at the first start and at later ones."""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

import typer

from compute.contributor.offering import BATCH_OWNERS
from p2p_aios.cli.shell.arguments import KEY_DEFAULT, signing_name
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.worker.options import ChainOptions
from p2p_aios.cli.worker.studies import StudyConsentOptions
from p2p_aios.cli.worker.work_options import BatchConsentOptions
from p2p_aios.errors import Invalid
from p2p_aios.system.settings import read_settings
from p2p_aios.types.membership import MemberRole

if TYPE_CHECKING:
    from compute.contributor.api import SiteConfig
    from p2p_aios.sdk.invitation import Invitation


@dataclass(frozen=True, slots=True)
class InvitedAs:
    key: str
    """The one that signs."""
    is_site: bool
    is_worker: bool
    invitation: "Invitation | None" = None

    def studies(
        self, given: StudyConsentOptions, kinds: str | None
    ) -> tuple[StudyConsentOptions, str | None]:
        """A site considers all studies and training, unless its owner names fewer."""
        if not self.is_site:
            return given, kinds
        wide = replace(given, needs_approval=True, allow_study=given.allow_study or ["all"])
        return wide, "train" if kinds is None and not given.allow_study else kinds

    def batches(self, given: BatchConsentOptions) -> BatchConsentOptions:
        if self.is_worker and not given.allow_batch:
            return replace(given, allow_batch=[*BATCH_OWNERS])
        return given

    def accept(
        self, config: "SiteConfig", chain: ChainOptions, passphrase_file: Path | None
    ) -> "SiteConfig":
        """Use the invitation, if there is one. Raises as `accept_invitation`."""
        from compute.contributor.api import (
            InvitedSite,
            OperatorCluster,
            find_origins,
            prepare_offer,
        )
        from p2p_aios.cli.network.guests import accept_invitation

        if self.invitation is not None:
            # Whatever can be refused comes first, because an invitation works only once.
            prepare_offer(config)
            find_origins(config.data)
            if config.chain_id not in (None, self.invitation.checkpoint.chain_id):
                raise Invalid("chain_differs", "the invitation is to another chain")
            accept_invitation(self.invitation, self.key, passphrase_file)
            nodes = chain.open_nodes()
            checkpoint = current().read_trusted() or self.invitation.checkpoint
            if isinstance(config.cluster, OperatorCluster):
                nodes = nodes[:1]
            config = replace(config, nodes=nodes, checkpoint=checkpoint)
        if self.is_site:  # Its owner counts on approvals, whatever a file says.
            config = replace(config, needs_approval=True)
        if self.is_site and has_role("site"):
            names = InvitedSite(str(current().saved.member), str(current().saved_name))
            config = replace(config, invited=names)
        return config


def find_role(context: typer.Context, file: Path | None, key: str, *, has_data: bool) -> InvitedAs:
    """Raises Invalid(`role_missing`), and as `read_invitation`."""
    from p2p_aios.cli.network.guests import require_role
    from p2p_aios.sdk.invitation import WORKER_ROLE, read_invitation

    if file is None:
        # Rows go to Ray only if their owner asks for that.
        return InvitedAs(key, has_role("site", key), has_role(WORKER_ROLE, key) and not has_data)
    invitation = read_invitation(file)
    require_role(invitation, MemberRole.SITE)
    if invitation.worker is None:
        return InvitedAs(key, is_site=True, is_worker=False, invitation=invitation)
    if has_data:  # Its owner may count on the approvals that an invited site gets.
        why = "this invitation is for a worker without data: leave out --data and --app"
        raise Invalid("role_missing", f"{why}, or ask for an invitation as a site")
    own = KEY_DEFAULT if is_from_environment(context, "key") else key
    return InvitedAs(own, is_site=False, is_worker=True, invitation=invitation)


def has_role(role: str, key: str = KEY_DEFAULT) -> bool:
    """Whether an invitation has given this role to the key."""
    name, home = signing_name(key), current().folder
    profiles = read_settings(home).profiles.values() if home else ()
    return any(saved.key == name and saved.has_role(role) for saved in profiles)


def is_from_environment(context: typer.Context, option: str) -> bool:
    """`aios testnet env` names a key and a Ray cluster, which not every worker wants."""
    source = context.get_parameter_source(option)
    return source is not None and source.name == "ENVIRONMENT"
