"""Agents from files or from the chain, and keeping the latter in step with it."""

import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from compute.answers.api import (
    ModelUse,
    OpenedModel,
    check_disputable,
    open_model,
    recognize_format,
    unknown_format,
)
from compute.export import manifest as files
from compute.export.api import inherited_rule, load_model
from compute.export.chain_api import check_proofs, read_proofs
from compute.export.manifest import ModelSource
from compute.export.record_proofs import PROOFS_BYTES_MAX
from compute.hub.agents import HubAgent
from compute.hub.cashier import Cashier
from compute.hub.served import ServedModel
from compute.planning.api import OnWarning
from compute.sdk.agents import listing_of, name_after
from compute.sdk.brought_agents import find_brought
from compute.sdk.models import prove_model
from compute.sdk.naming import OwnKeys, channel_in, find_source
from compute.verify.api import compare_manifest
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.agents.disputes import disputable_bytes
from p2p_aios.ledger.agents.queries import AgentView, GetAgent, get_agent
from p2p_aios.ledger.agents.records import NAME
from p2p_aios.ledger.agents.registry import check_serving
from p2p_aios.ledger.governance.queries import GetChannel, get_channel
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import describe_unadopted
from p2p_aios.system.files import try_lock
from p2p_aios.types.agents import RenewAgent
from p2p_aios.units import Height

POLL_S: Final = 1.0
OWN_RULE_SINCE: Final = 3
"""A version of `learning`. Agents of older tasks keep their vectors: callers have stored them."""
log = logging.getLogger(__name__)


def open_local(
    text: str,
    is_pretrained: Callable[[str], bool],
    modules: Iterable[str],
    on_progress: Callable[[str, float], None],
) -> tuple[str, ServedModel] | None:
    """Open a model of any format, and name its agent. None if `text` means the chain."""
    path = Path(text)
    if files.is_model_folder(text):
        return name_after(path.resolve().name), open_served_folder(path, modules)
    if recognize_format(text) or (is_pretrained(text) and not path.exists()):
        title = path.resolve() if path.is_dir() else Path(text.partition("@")[0])
        name = name_after(path.stem if path.is_file() else title.name)
        return name, open_served_base(text, on_progress)
    if "/" in text and path.is_file():
        raise unknown_format(text)
    if "/" in text and path.is_dir():
        why = f"{text} is no model folder: it has no model.json or config.json"
        raise Invalid("unknown_model", why)
    return None


def open_served_folder(folder: Path, modules: Iterable[str] = ()) -> ServedModel:
    """Raises as `load_model` and `read_training`, also if the proofs do not show the model.

    The proofs of a study hold its request, so callers do not get them.
    """
    manifest, model = files.read_manifest(folder), load_model(folder, allow_modules=modules)
    if manifest.is_training_folder:
        from compute.fitting.folder.api import describe_fit, read_fit

        if manifest != describe_fit(read_fit(folder), manifest.embedding):
            raise files.damaged(folder, "its model is not that of its last state")
        return ServedModel(model, manifest, None, Height(0), embedding=manifest.embedding)
    if manifest.is_study_folder:
        if not manifest.adapted_from:
            from compute.studies.model_folder import read_training

            read_training(folder)
        return ServedModel(model, manifest, None, Height(0))
    try:
        proven = check_proofs(read_proofs(folder), manifest.source)
    except Invalid as fault:
        raise files.damaged(folder, f"its proofs fail: {fault.message}") from None
    for difference in compare_manifest(folder, manifest, proven):
        raise files.damaged(folder, difference)
    proofs = files.read_part(folder / files.PROOFS_FILE, PROOFS_BYTES_MAX)
    report = proven.report_of(manifest.best.cid)
    return ServedModel(
        model, manifest, report, proven.header.height, proofs, embedding=manifest.embedding
    )


def open_served_base(
    name: str, on_progress: Callable[[str, float], None] = lambda *_: None
) -> ServedModel:
    """Open a model that AIOS has not trained: OWNER/NAME, a folder or a file.

    Raises Invalid(`unknown_model`), and as `open_model`.
    """
    if files.is_model_folder(name):
        raise Invalid("unknown_model", f"{name} has a manifest; use `open_served_folder`")
    model = open_model(name, ModelUse(on_progress=on_progress))
    return ServedModel(model, None, None, Height(0), embedding=model.embedding)


async def fetch_served(
    client: Client, source: ModelSource, modules: Iterable[str] = ()
) -> ServedModel:
    """Raises as `fetch_model`."""
    chained = await prove_model(client, source, allow_modules=modules)
    manifest, proven = chained.manifest, chained.proven
    report = proven.report_of(manifest.best.cid)
    served = ServedModel(await chained.fetch(client), manifest, report, proven.header.height)
    if proven.training or (proven.task and proven.task.version >= OWN_RULE_SINCE):
        served.embedding = await trio.to_thread.run_sync(inherited_rule, served.trained)
    return served


async def fetch_agent(
    client: Client, text: str, key: KeyPair, modules: Iterable[str], owner: OwnKeys, warn: OnWarning
) -> HubAgent:
    """Make an agent that is not registered, for a model of the chain. Raises as `find_source`."""
    source = await find_source(client, text, owner, warn)
    served, channel = await fetch_served(client, source, modules), channel_in(text)
    record = served.manifest.record if served.manifest else None
    name = channel or (record.name if record else name_after(text[:8]))
    return HubAgent(name, key, served, channel=channel)


async def open_registered(
    client: Client,
    view: AgentView,
    key: KeyPair,
    modules: Iterable[str] = (),
    copy: OpenedModel | None = None,
) -> HubAgent:
    """Open an agent of the chain. copy: as for `find_brought`.

    Raises Invalid: `agent_ended`, `not_agent_owner`, `unknown_model`, and as `fetch_model` and
    `find_brought`.
    """
    entry = view.record
    check_serving(entry)
    if entry.owner != key.address:
        raise Invalid("not_agent_owner", f"agent {entry.number} belongs to another key")
    if entry.spec.brought is not None:
        model, (chain, _) = await find_brought(client, entry, copy), await client.chain()
        served = ServedModel(model, None, None, view.height, registered_on=chain)
    elif view.model is None:
        raise Invalid("unknown_model", f"the DAO's channel {entry.spec.channel} has no model now")
    else:
        served = await fetch_served(client, view.model, modules)
        served.height = view.height
    agent = HubAgent(entry.spec.name, key, served, entry=entry, channel=entry.spec.channel)
    if entry.locked:
        agent.input_bytes_max = disputable_bytes(await client.params())
        check_disputable(served.model, agent.input_bytes_max)
        agent.undisputable = await _find_undisputable(client)
        if agent.undisputable is not None:
            log.warning("%s refuses all questions for now: %s", agent.name, agent.undisputable)
    return agent


async def _find_undisputable(client: Client) -> str | None:
    """Say why the chain cannot judge new answers. The hub still runs, to collect its vouchers."""
    return await describe_unadopted(client, "an answer with a bond", NAME)


@contextmanager
def keeping_vouchers(agent: HubAgent, client: Client, home: Path) -> Iterator[None]:
    """Give a paid agent its cashier. Raises Invalid(`agent_served`), and as `Cashier`."""
    entry, chain = agent.entry, agent.served.chain
    if entry is None or not entry.spec.price:
        yield
        return
    folder = home / "vouchers" / f"{chain.hex()[:16]}-{entry.number}"
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with (folder / "lock").open("ab") as lock:
        if not try_lock(lock.fileno(), folder):
            why = f"another hub serves {agent.name}; with two, a voucher could be used twice"
            raise Invalid("agent_served", why)
        agent.cashier = Cashier(client, chain, entry, folder)
        yield


@dataclass(slots=True)
class AgentFollower:
    """While the node is away, the agent goes on with what it knows."""

    client: Client
    agent: HubAgent
    url: str
    start: Callable[[HubAgent, ServedModel], Awaitable[None]]
    """Gives a model its running batcher."""
    _renewal: int = 0
    """Height from which the entry is renewed."""
    _listed: int | None = None
    """The model that the last renewal has described."""

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._repeat, self.follow)
            nursery.start_soon(self._repeat, self.renew)
            nursery.start_soon(self._repeat, self.collect)

    async def follow(self) -> None:
        """A new model answers only when it is ready. The old one finishes its calls."""
        agent = self.agent
        try:
            number, height = await self._read()
        except Unavailable:
            agent.is_cut_off = True
            raise
        agent.is_cut_off = False
        if number is None and agent.channel is not None:
            agent.is_withdrawn = True
            return
        old = served = agent.served
        if number is not None and number != old.number:
            served = await fetch_served(self.client, number, old.trained.family.modules)
            await self.start(agent, served)
            log.info("%s answers with model %d from now on", agent.name, number)
        served.height, agent.served, agent.is_withdrawn = height, served, False
        if served is not old and old.batcher is not None:
            old.batcher.close()

    async def renew(self) -> None:
        """When half of its time is over, or the model has changed."""
        agent, entry = self.agent, self.agent.entry
        if entry is None or entry.has_ended:
            return
        served = agent.served
        if served.number == self._listed and (await self.client.status()).height < self._renewal:
            return
        action = RenewAgent(entry.number, listing_of(served.model, self.url))
        renewed = await self.client.send_and_wait(agent.key, action)
        view = await self.client.read(get_agent, GetAgent(entry.number))
        self._renewal = ((renewed.height or view.height) + view.record.alive_until) // 2
        self._listed = served.number

    async def collect(self, *, is_last: bool = False) -> None:
        cashier, entry = self.agent.cashier, self.agent.entry
        if cashier is not None and entry is not None:
            await cashier.collect(self.agent.key, is_last=is_last or entry.has_ended)

    async def _read(self) -> tuple[int | None, Height]:
        agent = self.agent
        if agent.entry is None:
            height = (await self.client.block()).header.height
            channel = await self.client.read(get_channel, GetChannel(agent.channel or ""), height)
            return channel.model, height
        view = await self.client.read(get_agent, GetAgent(agent.entry.number))
        if view.record.has_ended and not agent.entry.has_ended:
            log.warning("%s is %s, and answers no more", agent.name, view.status.name.lower())
        agent.entry = view.record
        if agent.undisputable is not None:
            agent.undisputable = await _find_undisputable(self.client)
        return view.model, view.height

    async def _repeat(self, work: Callable[[], Awaitable[None]]) -> None:
        told = ""
        while True:
            try:
                await work()
                told = ""
            except (Invalid, Unavailable) as fault:
                if fault.message != told:
                    log.warning("%s cannot %s: %s", self.agent.name, work.__name__, fault)
                told = fault.message
            await trio.sleep(POLL_S)
