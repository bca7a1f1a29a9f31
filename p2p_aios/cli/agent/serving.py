"""`aios agent serve`."""

import logging
import os
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.agent.options import (
    is_pretrained_name,
    note_registration,
    probe_chain,
    registration_note,
)
from p2p_aios.cli.model.owners import own_keys
from p2p_aios.cli.shell.arguments import KeyOption, PassphraseOption, checked, signing_name, unlock
from p2p_aios.cli.shell.bases import DraftOption, fetch_base_of, fetch_draft
from p2p_aios.cli.shell.clusters import RayTokenOption, check_cluster
from p2p_aios.cli.shell.display import emit_json, warn
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec.url import parse_listen, parse_url
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.memory import release_regularly
from p2p_aios.system.process import ending_signals, spare_collector
from p2p_aios.system.terminal import log_to_stderr, say
from p2p_aios.types.model_records import check_name
from p2p_aios.units import format_amount

if TYPE_CHECKING:
    from compute.hub.api import HubAgent, HubSettings
    from p2p_aios.ledger.api import AgentView


@dataclass(frozen=True, slots=True)
class Exposure:
    """Who can reach the hub, and where it calculates."""

    HEADING = "Who reaches the hub, and where it calculates"
    listen: Annotated[str, typer.Option(metavar="HOST:PORT", help="Port 0 selects a free one.")] = (
        "127.0.0.1:8700"
    )
    url: Annotated[
        str | None,
        typer.Option(
            parser=checked(parse_url),
            metavar="URL",
            help="Where callers reach the hub, if that is not where it listens.",
        ),
    ] = None
    api_keys: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="TOML with the key and limits of each caller."),
    ] = None
    public: Annotated[
        bool, typer.Option("--public", help="Let everybody call, with limits for each address.")
    ] = False
    origins: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-origin",
            metavar="ORIGIN",
            help="Let pages of this site call (CORS), such as http://localhost:5173.",
        ),
    ] = None
    tls_cert: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Certificate chain for HTTPS, as PEM.")
    ] = None
    tls_key: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Its key, if it is a file of its own.")
    ] = None
    stdio: Annotated[
        bool, typer.Option("--stdio", help="Speak MCP on the standard streams, and open no port.")
    ] = False
    ray: Annotated[
        str | None,
        typer.Option(metavar="HOST:PORT", help="Answer on the machines of your Ray cluster."),
    ] = None
    ray_token_file: RayTokenOption = None
    replicas: Annotated[
        int | None,
        typer.Option(
            min=1, max=64, help="Copies of each model, for --ray. Default: one a machine."
        ),
    ] = None

    def settings(self) -> "HubSettings":
        """With --ray, it joins the cluster."""
        from compute.hub.api import HubSettings, count_machines, read_api_keys, read_certificate

        if (self.tls_key and not self.tls_cert) or (self.replicas and not self.ray):
            raise typer.BadParameter("--tls-key needs --tls-cert, and --replicas needs --ray")
        if self.stdio and (
            self.url or self.api_keys or self.public or self.tls_cert or self.origins
        ):
            raise typer.BadParameter("--stdio opens no port; leave out the options for one")
        host, port = checked(parse_listen)(self.listen)
        keys = read_api_keys(self.api_keys) if self.api_keys else {}
        tls = read_certificate(self.tls_cert, self.tls_key) if self.tls_cert else None
        settings = HubSettings(host, port, self.url, keys, self.public, tls, is_stdio=self.stdio)
        settings = replace(settings, origins=tuple(self.origins or ()))
        settings.check()
        if self.ray is None:
            return settings
        check_cluster(self.ray, self.ray_token_file)
        machines = count_machines(self.ray, self.ray_token_file)
        return replace(settings, replicas=self.replicas or machines)


def serve(
    names: Annotated[
        list[str],
        typer.Argument(
            metavar="AGENT...",
            help="An agent that your key has registered, a model folder, a model of the chain, "
            "a pretrained model (OWNER/NAME on Hugging Face, or its folder), a GGUF file "
            "(OWNER/NAME:TYPE, or its path), an ONNX file or its folder, or a file in an "
            "installed format.",
        ),
    ],
    exposure: Exposure,
    abstain_below: Annotated[
        float, typer.Option(min=0, max=1, help="With a lower probability, decide nothing.")
    ] = 0.6,
    modules: Annotated[
        list[str] | None,
        typer.Option("--allow-module", metavar="PATH", help="Let this PyTorch module run."),
    ] = None,
    tools: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="TOML with the MCP servers and agents that a chat uses."),
    ] = None,
    draft: DraftOption = None,
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
) -> None:
    """Answer questions over the OpenAI API, MCP and A2A. Stop with Ctrl-C.

    A folder or a pretrained model needs no chain, and its answers are free. An agent that is not
    registered signs with --key, or else with a key that the hub makes for itself.

    \b
    aios agent serve intents --listen 127.0.0.1:8700
    aios agent serve HuggingFaceTB/SmolLM2-135M-Instruct
    aios agent serve ./smollm2-1.7b-instruct-q4_k_m.gguf
    aios agent serve ./large.gguf --draft ./small.gguf
    aios agent serve model.onnx
    aios agent serve income intents --stdio
    aios agent serve assistant loans --tools tools.toml
    """
    import trio

    from compute.answers.api import OpenedModel
    from compute.hub.api import read_tools

    if not 0 <= abstain_below <= 1:
        raise typer.BadParameter("--abstain-below must be from 0 to 1")
    listed = read_tools(tools) if tools else {}
    settings = replace(exposure.settings(), tools=listed)
    opener = _Opener(key, passphrase_file, modules or [], not exposure.stdio)
    agents = [opener.open(name) for name in names]
    for agent in agents:
        agent.threshold = abstain_below
        if abstain_below and not agent.served.may_abstain:
            warn(f"{agent.name} decides by the threshold of its model, and never abstains")
        if agent.served.base is None:
            fetch_base_of(agent.served.trained.features)
        if isinstance(model := agent.served.model, OpenedModel):
            warn(*(f"{agent.name}: {note}" for note in model.notes))
    settings = replace(settings, draft=fetch_draft(draft))
    log_to_stderr()
    # The libraries of the protocols may log what a caller has sent.
    for library in ("mcp", "client", "httpx2"):
        logging.getLogger(library).setLevel(logging.CRITICAL)
    trio.run(_run, agents, settings)


@dataclass
class _Opener:
    key: str
    passphrase_file: Path | None
    modules: list[str]
    reads_registry: bool

    def open(self, text: str) -> "HubAgent":
        from compute.answers.api import AGENT_FORMAT, OpenedModel, unknown_format
        from compute.hub.api import HubAgent, fetch_agent, open_local

        if (view := self._registered(text)) is not None:
            return self._open_registered(view, _find_copy(view))
        with open_steps() as show:
            local = open_local(text, is_pretrained_name, self.modules, show)
        if local is not None:
            name, served = local
            model = served.model
            is_onnx = isinstance(model, OpenedModel) and model.format == AGENT_FORMAT
            if is_onnx and not text.startswith("./") and (view := self._registered(name)):
                return self._open_registered(view, text)
            return HubAgent(name, self._signer, served)
        try:
            key, modules = self._signer, self.modules
            return ask(lambda client: fetch_agent(client, text, key, modules, own_keys(), warn))
        except (Invalid, Unavailable) as fault:
            other = f"If you mean a model or an agent of a network: {fault.message}"
            if os.path.isfile(text):
                fault.message = f"{unknown_format(text).message}. {other}"
            elif isinstance(fault, Unavailable):
                fault.message = (
                    "there is no model folder of this name here; `aios study train … -o FOLDER` "
                    f"makes one. {other}"
                )
            raise

    def _open_registered(self, view: "AgentView", path: str | None) -> "HubAgent":
        """path: of the model that it has brought."""
        from compute.answers.api import AGENT_FORMAT, ModelUse, open_with_id
        from compute.hub.api import open_registered

        spec, copy = view.record.spec, None
        if path and spec.brought:
            copy = open_with_id(AGENT_FORMAT, path, ModelUse(), spec.brought.id)
        if path and copy is None:
            raise Invalid(
                "unknown_model",
                f"your agent {spec.name} has another model than {path}; retire it and register "
                "this one, or begin its path with ./ to serve it for free",
            )
        key, modules = self._own_key, self.modules
        return ask(lambda client: open_registered(client, view, key, modules, copy))

    def _registered(self, text: str) -> "AgentView | None":
        """An agent of the user's key. One that has ended does not hide a folder or a model."""
        from compute.sdk.agents import find_owned
        from p2p_aios.cli.shell.keyring import key_address

        try:
            check_name(text)
            owner = key_address(signing_name(self.key))
        except Invalid:
            return None
        if not self.reads_registry:
            return None
        if not self._has_chain:
            if current().folder and registration_note(owner, text).exists():
                raise Unavailable(
                    "node_unreachable",
                    f"{text} is your registered agent, and no node answers at {current().rpc}; "
                    f"./{text} would serve the folder for free",
                )
            return None
        view = ask(lambda client: find_owned(client, owner, text))
        is_serving = view is not None and not view.record.has_ended
        note_registration(owner, text, is_serving)
        return view if is_serving else None

    @cached_property
    def _has_chain(self) -> bool:
        return probe_chain() is not None

    @cached_property
    def _own_key(self) -> KeyPair:
        return unlock(self.key, self.passphrase_file)

    @cached_property
    def _signer(self) -> KeyPair:
        """The hub's own key holds no coins."""
        from p2p_aios.crypto.keystore import generate_key, load_keystore, save_keystore

        if self.key != "default":
            return self._own_key
        if (home := current().folder) is None:
            return generate_key()
        with suppress(Invalid):
            save_keystore(home / "hub.pem", generate_key(), None)
        return load_keystore(home / "hub.pem", None)


def _find_copy(view: "AgentView") -> str | None:
    """Find the model that an agent has brought: where it was registered, or under its name."""
    from compute.answers.api import AGENT_FORMAT, recognize_format

    if view.record.spec.brought is None:
        return None
    paths = [name := view.record.spec.name, f"{name}.onnx"]
    with suppress(OSError, Invalid):
        paths.insert(0, os.fsdecode(registration_note(view.record.owner, name).read_bytes()))
    present = filter(os.path.exists, paths)
    return next((path for path in present if recognize_format(path) == AGENT_FORMAT), None)


async def _run(agents: list["HubAgent"], settings: "HubSettings") -> None:
    import trio

    from compute.hub.api import serve_hub

    session = current()
    if not any(agent.entry or agent.channel for agent in agents):
        # It only asks whether the network is private, which is not worth a passphrase.
        session = replace(session, signers=[], unlock=None)
    checked = session.read_trusted()
    async with (
        session.client(checked) as client,
        trio.open_nursery() as nursery,
    ):
        home = session.home if any(agent.entry for agent in agents) else None
        if settings.is_stdio:
            await serve_hub(agents, settings, client)
            return
        url = await nursery.start(serve_hub, agents, settings, client, home)
        spare_collector()
        release_regularly()
        with trio.open_signal_receiver(*ending_signals()) as signals:
            _announce(agents, url)
            await anext(aiter(signals))
        nursery.cancel_scope.cancel()


def _announce(agents: list["HubAgent"], url: str) -> None:
    from compute.answers.api import is_transformer

    if current().is_json:
        emit_json({"url": url, "agents": [agent.describe() for agent in agents]})
        return
    for agent in agents:
        entry, served, terms = agent.entry, agent.served, "not registered: free, and without a bond"
        if entry is not None:
            price, bond = map(format_amount, (entry.spec.price, entry.bond))
            terms = f"agent {entry.number}: {price} AIOS a call, with a bond of {bond}"
        skills = " and ".join(skill.name.lower() for skill in served.skills)
        say(f"{agent.name} can {skills}", f"  {terms}")
        say(f"  receipts are signed by {format_address(agent.key.address)}")
        if served.base is not None and is_transformer(served.base):
            say(f"  pretrained: {served.base.name or served.base.title}")
        elif served.base is not None:
            say(f"  from a file, with the model id {served.base.id.hex()}")
        if agent.toolbox is not None:
            say("  uses tools: every caller can make it call them, and sees their results")
        if served.proofs is not None:
            say(f"  from a folder, which trusts the genesis of chain {served.chain.hex()}")
    places = {"page": "/", "OpenAI": "/v1", "MCP": "/mcp", "A2A": f"/a2a/{agents[0].name}/"}
    say("", *(f"{name:7} {url}{path}" for name, path in places.items()))
