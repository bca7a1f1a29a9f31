"""`POST /join`: the holder of a ticket becomes a member, without reading anything.

The body is a signed transaction with AcceptInvitation, so it proves both keys. If its nonce and
last height fit, it is submitted. The answer names those that fit.
"""

from starlette.requests import Request
from starlette.responses import Response

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import is_signed
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.membership.invitations import check_acceptance
from p2p_aios.ledger.membership.records import INVITATIONS, MEMBERS
from p2p_aios.ledger.money.accounts import account_of
from p2p_aios.ledger.query import query
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.signing import expiry
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.rpc.guests.readers import member_removed
from p2p_aios.rpc.guests.sign_in import REQUEST_BYTES_MAX, REQUEST_S_MAX
from p2p_aios.rpc.http.bodies import JSON_TYPE, read_body
from p2p_aios.rpc.jsonrpc.dispatch import write_json
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.types.membership import AcceptInvitation, acceptance_digest
from p2p_aios.types.sign_in import JoinProgress, members_only
from p2p_aios.types.transaction import CheckedTransaction, check_transaction


async def answer_join(service: Service, request: Request) -> Response:
    """Raises Invalid(`members_only`) without a ticket; and as `check_acceptance` and `submit`."""
    backend = service.backend
    try:
        raw = await read_body(request, REQUEST_BYTES_MAX, REQUEST_S_MAX)
        sent = check_transaction(raw, backend.chain_id, service.rulebook.vocabulary)
    except Invalid:
        raise members_only() from None
    progress = await backend.read(_find_progress, sent)
    if progress is None:
        raise members_only()
    if not progress.is_member and sent.body.nonce == progress.nonce:
        try:
            await backend.submit(raw)
        except (Invalid, Unavailable) as fault:
            # The first attempt is too old, and later ones meet one that waits, or is final by now.
            is_unchanged = await backend.read(_find_progress, sent) == progress
            if is_unchanged and not fault.has(Trait.OUTRUN, Trait.PAST):
                raise
    return Response(write_json(schema.to_json(progress)), media_type=JSON_TYPE)


@query("guest.join", CheckedTransaction, JoinProgress)
def _find_progress(state: State, params: Params, sent: CheckedTransaction) -> JoinProgress | None:
    action, guest, chain_id = sent.body.action, sent.sender, sent.body.chain_id
    if not isinstance(action, AcceptInvitation):
        return None
    is_holder = is_signed(action.ticket, acceptance_digest(chain_id, guest), action.signature)
    if not is_holder or (invitation := state.get(INVITATIONS, action.ticket)) is None:
        return None
    if invitation.used_by == guest:
        if not state.require(MEMBERS).has(guest):
            raise member_removed()
        return JoinProgress(is_member=True)
    check_acceptance(state, chain_id, guest, action)
    height = state.require(CHAIN).height
    return JoinProgress(False, account_of(state, guest).nonce, expiry(params, height))
