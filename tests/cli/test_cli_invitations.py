"""From the founding of a private network to its guests, with a chain in this process."""

import base64
import hashlib
import json
import shlex
import textwrap
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from compute.contributor.config import OwnHead
from p2p_aios.cli.shell.keyring import add_key
from p2p_aios.cli.shell.session import current, open_session
from p2p_aios.cli.worker import joining
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.node.config import load_config
from p2p_aios.node.founding import peer_address, read_document
from p2p_aios.node.identity import load_genesis
from p2p_aios.node.voting.restoring import allow_resuming
from p2p_aios.sdk import invitation, trust_genesis
from p2p_aios.sdk.invitation import Invitation, KnownNode, encode_invitation, read_invitation
from p2p_aios.sdk.profiles import open_profile
from p2p_aios.system.settings import Profile, read_settings, write_profile
from p2p_aios.types.compute import JobKind
from p2p_aios.types.membership import MemberRole, MembershipParameters
from testnet.folder.ports import choose_ports
from tests.cli.test_cli_network import refusal
from tests.ledger.membership.closed import closed_editions
from tests.node.entries import entry_of
from tests.rpc import world

FOUND = "network found {0} --founder {0} --name clinics --private --preset fast --announce {0}.test"
PEER = peer_address(entry_of(1).claim)
SAMPLE = Invitation(
    "clinics",
    trust_genesis(world.GENESIS),
    (KnownNode("https://a.test"),),
    "Süd",
    (MemberRole.SITE,),
    b"s" * 32,
)
TEXT = encode_invitation(SAMPLE).decode()


@pytest.fixture
def aios(run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def run_line(line, code=None):
        ran = run(*shlex.split(line))
        assert (refusal(ran) if ran.code else None) == code, ran.err
        return ran

    return run_line


@pytest.fixture
def url(aios, home, monkeypatch, request):
    """Of a private network, whose founder has the default profile."""
    chapters = closed_editions(MembershipParameters(is_private=True))
    monkeypatch.setattr(world, "GENESIS", replace(world.GENESIS, chapters=chapters))
    url, chain = request.getfixturevalue("node").url, trust_genesis(world.GENESIS).chain_id.hex()
    monkeypatch.delenv("AIOS_RPC")
    write_profile(
        home, "north", Profile(url, "north", chain=chain, roles="validator"), is_default=True
    )
    open_session(None, False, "")
    add_key("north", world.VALIDATOR, None)
    aios(f"network nodes --add {url} --peer {PEER}")
    Path("t.csv").write_text("x,y\n1,0\n")
    return url


def test_one_organisation_begins_alone_and_keeps_its_default_profile(aios, home):
    write_profile(home, "a-validator", Profile("http://b.test"), is_default=True)
    aios(FOUND.format("a"))
    for _ in range(2):
        assert "--profile a-validator-2" in aios("network join a").err
    config, settings = load_config(Path("a/node.toml")), read_settings(home)
    assert (config.rpc.listen, config.network.private) == ("0.0.0.0:8645", True)
    assert load_genesis(config.node.genesis).validators[0].name == "a"
    assert settings.find(None) == Profile("http://b.test")
    (node,) = aios("network nodes --json --profile a-validator-2").json
    assert node["url"] == "https://a.test:8645"
    assert node["certificate"] == Path("a/rpc.crt").read_text().strip()


def test_a_closed_genesis_has_no_names_so_that_stored_entries_still_give_it(aios):
    aios(FOUND.format("a").replace("--private", "--closed"))
    aios("network join a")
    assert json.loads(Path("a/genesis.json").read_text())["validators"][0]["name"] == ""


def test_founders_see_on_what_they_disagree(aios):
    assert aios(FOUND.format("a") + " --json").json["dao_voting"] == "1m"
    aios(FOUND.format("b") + " --one-invites --dao-timelock 1.5h --rpc-url https://b.test/aios")
    told = aios("network join a b/entry.json", "founders_disagree").err
    assert "wants invitations by one validator, DAO timelock 90m\n" in told
    rpc = load_config(Path("b/node.toml")).rpc
    assert (rpc.address[0], rpc.urls[0]) == ("127.0.0.1", "https://b.test/aios")
    for more in ("--open", "--dao-voting 0s", "--dao-delay 400d", "--rpc-listen 127.0.0.1:1"):
        aios(f"{FOUND.format('c')} {more}", "usage")


def test_an_entry_never_has_the_key_of_a_certificate(aios):
    aios("node certificate a.test")
    Path("both.pem").write_text(Path("tls/rpc.key").read_text() + Path("tls/rpc.crt").read_text())
    aios(FOUND.format("a") + " --tls-certificate both.pem")
    claim = read_document(Path("a/entry.json")).claim
    assert claim.certificate == Path("tls/rpc.crt").read_text().strip()


@pytest.mark.parametrize(
    "mailed",
    [
        TEXT.replace("\n", "\r\n").encode("utf-16"),
        textwrap.indent(TEXT, "> \xa0").encode("cp1252"),
        f"Hello,\n{textwrap.fill(TEXT, 31)}\n-- \n{TEXT}".encode("utf-8-sig"),
    ],
    ids=["windows", "quoted", "wrapped"],
)
def test_an_invitation_survives_mail(tmp_path, mailed):
    (tmp_path / "i").write_bytes(mailed)
    assert read_invitation(tmp_path / "i") == SAMPLE


def test_other_damage_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(invitation, "FORMATS_READ", (0,))
    for text, why in ((TEXT[:400], "END"), (TEXT[:400] + TEXT[404:], "damaged"), (TEXT, "newer")):
        (tmp_path / "i").write_text(text)
        with pytest.raises(Invalid, match=why):
            read_invitation(tmp_path / "i")


def test_a_guest_joins_once_despite_a_crash_and_a_node_that_is_off(aios, url, home, monkeypatch):
    aios(f"network nodes --remove {url} --add http://127.0.0.1:{choose_ports(1)[0]}")
    aios(f"network nodes --add {url}")
    aios("network invite Uni --role researcher -o uni")
    assert Path("uni").stat().st_mode & 0o777 == 0o600
    aios("network invite Other --role site -o uni", "file_exists")
    aios("network invite Uni --role researcher -o again", "member_name_taken")
    assert not Path("again").exists()
    aios("worker join --invite uni --data t.csv", "role_missing")
    (blocker := home / "members" / "uni-researcher").touch()
    assert "not encrypted" in aios("init --invite uni", "path_wrong").err
    blocker.unlink()
    for _ in range(2):
        assert "aios1" not in aios("init --invite uni").out
    aios("study list")
    assert current().saved.member == "Uni"

    async def balance():
        client, key = open_profile()
        async with client:
            return (await client.account(key.address)).balance

    assert trio.run(balance)
    monkeypatch.setenv("AIOS_HOME", "other")
    assert "your key is" not in aios("init --invite uni", "invitation_used").err


@pytest.mark.usefixtures("url")
def test_sites_share_a_home_and_always_need_approval(aios, home, monkeypatch):
    started = []
    monkeypatch.setattr(joining, "_run", lambda *given: started.append(given))
    aios("network invite East --role site -o east")
    aios("worker join --invite east --data none.csv", "data_missing")
    aios("worker join --invite east --data t.csv --allow-study all,x", "kinds_malformed")
    aios("init --invite east", "role_missing")
    assert [*read_settings(home).profiles] == ["north"]
    aios("worker join --invite east --data t.csv")
    aios("worker join --data t.csv")
    (config, key), (again, same) = started
    assert (replace(config, checkpoint=None), key.address) == (again, same.address)
    assert (config.needs_approval, config.choose_kinds()) == (True, (JobKind.TRAIN,))
    aios("worker join --data t.csv --key north")
    # Only the site that asks for approvals may be told that requests wait for them.
    assert (config.invited.member, started[-1][0].invited) == ("East", None)
    aios("network invite East --role researcher -o more")
    aios("init --invite more")
    assert open_profile()[1].address == key.address
    aios("network remove East")
    for name in ("East", "West"):
        aios(f"network invite {name} --role site -o {name}.new")
        aios(f"worker join --invite {name}.new --data t.csv")
        assert started[-1][1].address != key.address
    assert "east-site, west-site" in aios("worker requests", "profile_ambiguous").err


@pytest.mark.usefixtures("url")
@pytest.mark.parametrize("role", ["validator", "auditor"])
def test_a_member_gets_a_node(aios, role):
    aios(f"network invite West --role {role} -o west")
    line = f"node init node --invite west --rpc-listen 127.0.0.1:{choose_ports(1)[0]}"
    assert aios(line).out == aios(line).out
    config = load_config(Path("node/node.toml"))
    assert (config.network.private, config.network.peers) == (True, (PEER,))
    assert load_genesis(config.node.genesis) == world.GENESIS
    if role == "validator":
        # A seat without a memory would stop the chain of a lone founder.
        assert not allow_resuming(config.node.data / "journal", SAMPLE.checkpoint.chain_id, 0)
        aios("validator register --config node/node.toml", "node_unreachable")
    else:
        aios("node claim --config node/node.toml --profile west-auditor")


def test_a_guest_waits_for_votes_also_while_its_node_is_off(aios, monkeypatch):
    pending = Invalid("invitation_pending", "", Trait.LATER)
    faults = [pending, Unavailable("node_unreachable", ""), pending]

    async def redeem(*_):
        raise faults.pop() if faults else Invalid("invitation_expired", "")

    monkeypatch.setattr("p2p_aios.sdk.joining.redeem", redeem)
    monkeypatch.setattr("p2p_aios.sdk.joining.VOTES_PAUSE_S", 0)
    Path("i").write_bytes(encode_invitation(replace(SAMPLE, roles=(MemberRole.AUDITOR,))))
    assert aios("init --invite i", "invitation_expired").err.count("waiting until") == 1


def test_a_profile_finds_its_key_file_from_any_folder(aios, url, home, tmp_path):
    aios(f"init --key own.pem --no-passphrase --rpc {url}")
    assert str(tmp_path / "own.pem") in (home / "config.toml").read_text()


@pytest.mark.usefixtures("url")
def test_a_worker_takes_batches_and_brings_no_data(aios, monkeypatch):
    started = []
    monkeypatch.setattr(joining, "_run", lambda *given: started.append(given))
    aios("network invite Box --role worker --role researcher -o box", "usage")
    invited = aios("network invite Box --role worker -o box")
    assert "no embeddings" in invited.err
    assert invited.out.endswith("run:\n  aios worker join --invite box\n")
    other = json.loads(aios("--json network invite Other --role worker -o 'a box'").out)
    assert other["command"] == "aios worker join --invite 'a box'"
    assert "worker join --invite FILE`" in aios("init --invite box", "role_missing").err
    aios("worker join --invite box --data t.csv", "role_missing")
    with monkeypatch.context() as shell:
        shell.setenv("AIOS_KEY", "north")
        shell.setenv("AIOS_RAY_ADDRESS", "127.0.0.2:1")
        aios("worker join --invite box")
    aios("worker join")
    aios("worker join --allow-batch tables")
    aios("worker join --data t.csv")
    first, again, narrow, with_rows = (config for config, _ in started)
    (address,) = {key.address for _, key in started}
    assert address != world.VALIDATOR.address
    assert replace(first, checkpoint=None) == again
    assert first.choose_kinds() == (JobKind.STANDING, JobKind.BATCH)
    assert first.studies is None
    assert set(first.batches.bases.names) == {"sentence-transformers/*", "HuggingFaceTB/*"}
    assert narrow.batches.bases.names == ()
    assert type(first.cluster) is type(again.cluster) is OwnHead
    assert with_rows.cluster is None


def test_a_stored_invitation_of_format_1_is_read(tmp_path):
    before, body, after = TEXT.partition(TEXT.split("-----")[2])
    document = json.loads(base64.b64decode(body)[8:]) | {"format": 1}
    del document["worker"]
    content = json.dumps(document).encode()
    body = base64.b64encode(hashlib.sha256(content).digest()[:8] + content).decode()
    (tmp_path / "i").write_text(before + body + after)
    assert read_invitation(tmp_path / "i") == SAMPLE


@pytest.mark.usefixtures("url")
def test_a_removed_member_who_repeats_its_invitation_is_told_so(aios):
    aios("network invite Uni --role auditor -o uni")
    aios("init --invite uni")
    aios("network remove Uni")
    aios("init --invite uni", "member_removed")


def test_a_founder_names_the_models_that_it_audits(aios):
    aios(FOUND.format("a") + " --allow-base 'sentence-transformers/*'")
    assert load_config(Path("a/node.toml")).allowed_bases.names == ("sentence-transformers/*",)


def test_only_the_service_of_a_worker_with_models_may_write_their_cache(aios, monkeypatch):
    Path("models").mkdir()
    monkeypatch.setenv("HF_HUB_CACHE", "models")
    for options, may_write in (("--invite box", True), ("--invite east --data t.csv", False)):
        unit = aios(f"worker service -- {options}").out
        assert (f"-{Path('models').absolute()}" in unit) == may_write
