"""The units of `aios node service` and `aios worker service`, under a real systemd.

That systemd is process 1 of new namespaces, with a network and a control group of its own. It knows
only the test's units, and cannot write to the machine's files.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from p2p_aios.crypto.keystore import load_keystore, save_keystore
from p2p_aios.errors import Invalid
from p2p_aios.node.systemd import render_unit
from testnet.folder.layout import layout_at, read_plan
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.live.test_node_process import NodeProcess
from tests.node.founders import ALICE

pytestmark = pytest.mark.slow
SYSTEMD = Path("/lib/systemd/systemd")
ODD = 'my "node" 100%n $HOME'
WAIT_S_MAX = 300  # A new worker compiles its kernels.
HIDDEN = ("/mnt", "/run", "/tmp", "/var/tmp")
BOOT = """\
set -e
mount -t tmpfs none /mnt; mkdir /mnt/test; mount --bind "$1" /mnt/test
mount -o remount,bind,ro /
for place in /run /tmp /var/tmp; do mount -t tmpfs none $place; done
mount -t tmpfs none /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup
mount --bind /proc/sys /proc/sys; mount -o remount,bind,ro /proc/sys
[ ! -e /dev/console ] || mount --bind /dev/null /dev/console
# Credentials are mounted in a child of systemd. `unshare` has cut the link to the machine's mounts.
mount --make-rshared /
cd /
exec env -i container=test SYSTEMD_UNIT_PATH=/mnt/test/units "$2" --unit=idle.target
"""
HUB = """\
import pathlib, signal
from tests.compute.pretrained.test_hub import Hub, serving
hub = Hub(pathlib.Path("/mnt/test/source"))
with serving(hub, "127.0.0.1") as url, serving(hub, "127.0.0.2") as hub.storage_url:
    print(url, flush=True)
    signal.pause()
"""
CHILDREN = """\
import wasmtime
from p2p_aios.system.sandbox.callfilter import is_available
store = wasmtime.Store()
module = wasmtime.Module(store.engine, '(module (func (export "f") (result i32) i32.const 7))')
assert wasmtime.Instance(store, module, []).exports(store)["f"](store) == 7
assert is_available()
"""


@pytest.fixture
def folder(tmp_path):
    """Of a lone validator with an encrypted key."""
    (made := tmp_path / ODD).mkdir()
    NodeProcess(made).configure(rpc="127.0.0.1:645")
    key = load_keystore(made / "validator.pem", None)
    (made / "validator.pem").unlink()
    save_keystore(made / "validator.pem", key, "open sesame")
    (tmp_path / "pass 5%").write_text("open sesame\n")
    return made


def test_systemd_finds_no_fault_in_the_unit(folder, tmp_path):
    with pytest.raises(Invalid, match="passphrase_required"):
        render_unit(folder / "node.toml", None, None)
    with pytest.raises(Invalid, match="service_path_unusable"):
        render_unit(folder / "node.toml", None, Path("a\nExecStartPre=/bin/false"))
    with pytest.raises(Invalid, match="unknown_service_user"):
        render_unit(folder / "node.toml", "no such user", None)
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd is not installed")
    unit = tmp_path / "aios.service"
    unit.write_text(render_unit(folder / "node.toml", None, tmp_path / "pass 5%"))
    done = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    assert (done.returncode, "aios.service" in done.stderr) == (0, False), done.stderr


def test_the_unit_names_the_cache_of_models_and_no_secret(folder, tmp_path, monkeypatch):
    config, cache = folder / "node.toml", tmp_path / "models"
    config.write_text(config.read_text() + '\n[compute]\nbases = ["some/model"]\n')
    monkeypatch.delenv("HF_HUB_CACHE", raising=False)
    secrets = {"HF_TOKEN": "sesame", "https_proxy": "http://me:sesame@proxy.test"}
    for name, value in (secrets | {"HF_HOME": str(cache), "HF_HUB_OFFLINE": "1"}).items():
        monkeypatch.setenv(name, value)
    assert "\nCacheDirectory=aios\n" in render_unit(config, None, tmp_path / "pass 5%")
    cache.mkdir()
    unit = render_unit(config, None, tmp_path / "pass 5%")
    assert set(unit.splitlines()) >= {
        f'Environment="HF_HOME={cache}"',
        'Environment="HF_HUB_OFFLINE=1"',
        f'ReadWritePaths="-{cache}"',
        "EnvironmentFile=-/etc/aios/environment",
    }
    assert ("sesame" in unit, "CacheDirectory" in unit, "HF_TOKEN" in unit) == (False, False, True)


def until(condition):
    deadline = time.monotonic() + WAIT_S_MAX
    while not (value := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    return value


@pytest.fixture
def python(tmp_path):
    """Our Python, by a link that leads through no folder for temporary files."""
    real = Path(sys.executable).resolve()
    for path in (real, Path(sys.prefix).resolve(), Path(__file__).resolve()):
        if any(path.is_relative_to(place) for place in HIDDEN):
            pytest.skip(f"systemd gets empty folders for {', '.join(HIDDEN)}, and {path} is there")
    (tmp_path / "venv" / "bin").mkdir(parents=True)
    (tmp_path / "venv" / "bin" / "python").symlink_to(real)
    (tmp_path / "venv" / "lib").symlink_to(Path(sys.prefix).resolve() / "lib")
    (tmp_path / "venv" / "pyvenv.cfg").write_text(f"home = {real.parent}\n")
    return "/mnt/test/venv/bin/python"


@pytest.fixture
def group():
    """A new control group below ours."""
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    roots = [words[1] for words in mounts if words[2] == "cgroup2"]
    own = Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip()
    if os.geteuid() or not roots or not SYSTEMD.exists():
        pytest.skip("this needs root, systemd and control groups of version 2")
    made = Path(f"{roots[0]}{own}/aios-test-{os.getpid()}")
    try:
        subprocess.run(["unshare", "--pid", "--fork", "--mount", "--net", "true"], check=True)
        made.mkdir()
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"this machine gives no namespaces or control group: {error}")
    yield made
    until(lambda: "populated 0" in (made / "cgroup.events").read_text())
    for inner, _, _ in os.walk(made, topdown=False):
        os.rmdir(inner)


@pytest.fixture
def inside(group, tmp_path):
    """Runs a command where systemd runs. There, `tmp_path` is /mnt/test."""
    (tmp_path / "units").mkdir()
    for name in ("idle", "sysinit", "basic"):
        (tmp_path / "units" / f"{name}.target").write_text("[Unit]\nDefaultDependencies=no\n")
    apart = ["--pid", "--mount", "--net", "--uts", "--ipc", "--cgroup"]
    start = ["unshare", *apart, "--mount-proc", "--kill-child", "sh", "-c", BOOT, "boot"]
    script = f'echo $$ > {shlex.quote(str(group))}/cgroup.procs && exec "$@"'
    holder = subprocess.Popen(["sh", "-c", script, "enter", *start, tmp_path, SYSTEMD])

    def run(*words, check=True):
        command = ["nsenter", "--target", first, *apart, *map(str, words)]
        done = subprocess.run(command, capture_output=True, text=True)
        assert not check or done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    try:
        procs = group / "init.scope" / "cgroup.procs"
        until(lambda: holder.poll() is not None or (procs.exists() and procs.read_text()))
        assert holder.poll() is None, "systemd has ended"
        first = Path(f"/proc/{holder.pid}/task/{holder.pid}/children").read_text().split()[0]
        until(lambda: run("systemctl", "is-system-running", check=False) == "running")
        yield run
    finally:
        holder.kill()
        holder.wait()


@pytest.fixture
def aios(python, inside):
    def run(home, line, *variables):
        start = ("env", "-C", "/mnt/test", f"AIOS_HOME={home}", *variables, python, "-P", "-m")
        return inside(*start, "p2p_aios.cli.main", *shlex.split(line))

    return run


@pytest.fixture
def start(inside, tmp_path):
    def run(name, unit, awaited):
        (log := tmp_path / f"{name}.log").touch()
        more = f"\n[Service]\nRestart=no\nStandardOutput=append:/mnt/test/{log.name}\n"
        (tmp_path / "units" / f"{name}.service").write_text(unit + more)
        inside("systemctl", "start", name)
        until(lambda: inside("systemctl", "is-active", name) and awaited in log.read_text())

    return run


@pytest.mark.usefixtures("folder")
def test_systemd_runs_an_invited_site_whose_secrets_are_not_in_the_unit(
    aios, start, inside, tmp_path
):
    rules = "--name clinics --private --founder North --preset fast --announce 127.0.0.1"
    aios("north", f"network found node {rules} --rpc-listen 127.0.0.1:7645")
    aios("north", "network join node")
    start("north", aios("north", "node service --config node/node.toml"), "height=2")
    aios("north", "network invite East --role site -o east.invite")
    (tmp_path / "east" / "keys").mkdir(parents=True)
    save_keystore(tmp_path / "east" / "keys" / "site.pem", ALICE, "open sesame")
    (tmp_path / "my $5%.csv").write_text("x,y\n" + "".join(f"{n},{n % 2}\n" for n in range(200)))
    line = "worker service --passphrase-file 'pass 5%' -- --invite east.invite --key site"
    unit = aios("east", f"{line} --data 'my $5%.csv'", "HTTPS_PROXY=me:sesame@proxy.test")
    assert "sesame" not in unit
    start("east", unit, "ready: ")
    inside("systemctl", "stop", "east")
    assert inside("systemctl", "show", "--value", "--property", "Result", "east") == "success"


@pytest.mark.large
def test_systemd_runs_an_invited_worker_whose_ray_downloads_a_model(
    python, aios, start, inside, tmp_path
):
    write_pretrained(tmp_path / "source", BERT)
    (tmp_path / "hub.py").write_text(HUB)
    (tmp_path / "texts.csv").write_text("text\na\nb\n")
    root = Path(__file__).resolve().parents[2]
    start(
        "hub",
        f'[Service]\nEnvironment="PYTHONPATH={root}"\nExecStart={python} /mnt/test/hub.py',
        "\n",
    )
    hub = f"HF_ENDPOINT={(tmp_path / 'hub.log').read_text().split()[0]}"
    host = (hub, "HF_HUB_CACHE=/mnt/test/models", "HF_HUB_OFFLINE=0")
    aios("host", "testnet up --nodes 1 --no-ray --allow-batch owner/* --detach", *host)
    aios("host", "testnet invite -o box.invite")

    (tmp_path / "box").mkdir()
    inside("mount", "-t", "tmpfs", "none", "/var/cache")
    line = "worker service -- --invite box.invite --cpus 1 --allow-batch owner/*"
    unit = aios("box", line, "HF_HUB_CACHE=/mnt/test/absent", "HF_HUB_OFFLINE=0")
    start("box", f"{unit}\n[Service]\nEnvironment={hub}", "waiting for work")
    url = read_plan(layout_at(tmp_path / ".testnet")).nodes[0].url
    job = "job run embed texts.csv --model owner/tiny -o out.jsonl --key .testnet/keys/alice.pem"
    aios("host", f"--rpc {url} {job} --yes --public", *host)
    assert "models--owner--tiny" in inside("ls", "/var/cache/aios")
    status = json.loads(aios("box", "worker status --json"))
    assert status["ray"]
    assert [machine["rows"] >= 2 for machine in status["machines"]] == [True]
    inside("systemctl", "stop", "box")
    assert inside("systemctl", "show", "--value", "--property", "Result", "box") == "success"
    assert "this worker is off" in (tmp_path / "box.log").read_text()


def test_systemd_starts_restarts_and_stops_the_node(python, folder, inside, tmp_path):
    def show(name, unit="aios"):
        return inside("systemctl", "show", "--value", "--property", name, unit)

    def blocks():
        with suppress(FileNotFoundError):
            return (tmp_path / "log").read_text().count(" block height=")
        return 0

    aios = (python, "-P", "-m", "p2p_aios.cli.main")
    options = ("--config", f"/mnt/test/{ODD}/node.toml", "--passphrase-file", "/mnt/test/pass 5%")
    unit = inside(*aios, "node", "service", *options)
    assert "PrivateTmp=yes" in unit
    (folder / "children.py").write_text(CHILDREN)
    script = '"/mnt/test/' + ODD.replace('"', '\\"').replace("%", "%%").replace("$", "$$")
    (tmp_path / "units" / "aios.service").write_text(
        f"{unit}\n[Service]\nRestartSec=100ms\nStandardOutput=append:/mnt/test/log\n"
        f'ExecStartPre={python} {script}/children.py"\n'
    )
    inside("systemctl", "daemon-reload")
    inside("systemctl", "start", "aios")
    until(blocks)
    status = json.loads(inside(*aios, "--json", "--rpc", "http://127.0.0.1:645", "node", "status"))
    assert status["height"] > 0

    inside("systemctl", "kill", "--kill-who=main", "--signal=KILL", "aios")
    until(lambda: show("NRestarts") == "1")
    before = blocks()
    until(lambda: blocks() > before)
    inside("systemctl", "stop", "aios")
    assert (show("Result"), show("ExecMainStatus")) == ("success", "0")
    log = (tmp_path / "log").read_text()
    assert ("sandbox: seccomp" in log, "Traceback" in log, "is a copy" in log) == (
        True,
        False,
        False,
    )

    min((folder / "data" / "journal").glob("*.journal")).write_bytes(bytes(100))
    inside("systemctl", "start", "aios")
    until(lambda: show("ActiveState") == "failed")
    assert (show("ExecMainStatus"), show("NRestarts")) == ("4", "0")
