"""Runs `ray start`, for the head of a cluster or another machine, and starts it again if it ends.

It runs under `compute.cluster.parent_watch`, so that all its processes end together with this one.
Processes that an earlier run has left are ended first. Ray keeps its address for life, so it is
also started again if the machine loses that address.
"""

import json
import logging
import os
import signal
import subprocess
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import trio

from compute.cluster.admission import check_protection
from compute.cluster.encryption import (
    CREDENTIALS_FILE,
    has_user_tls,
    is_encrypted,
    locate_head,
    make_credentials,
    tls_variables,
)
from compute.cluster.environment import (
    CONTRIBUTOR_LABEL,
    LEAN_START,
    RAY_SUBFOLDER,
    ROLE_LABEL,
    TEMPORARY_FOLDER,
    claim_folder,
    is_lean_start,
    read_token,
    resource_of,
    set_environment,
)
from compute.cluster.leftovers import end_leftovers
from compute.cluster.ports import port_arguments
from compute.cluster.ray_files import (
    SWEEP_S,
    drop_earlier_starts,
    drop_ended_logs,
    logs_of,
    sparing,
)
from compute.cluster.raylog import find_cause, find_mismatch, last_words, read_since, size_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.addresses import describe_gone, is_address_gone
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.disk import bound_log
from p2p_aios.system.files import replace_file
from p2p_aios.system.memory import release_regularly
from p2p_aios.system.process import ending_signals

LEAN_STORE_BYTES: Final = 80_000_000
"""Near the least object store of Ray, which is about 75 MiB. Ray writes larger objects to disk."""
START_SETTINGS: Final = {
    # Ray's own limits of 30 to 60 s are too short for a busy machine.
    "RAY_agent_register_timeout_ms": "300000",
    "RAY_worker_register_timeout_seconds": "300",
    "RAY_DASHBOARD_STARTUP_TIMEOUT_S": "300",
    "RAY_DASHBOARD_SUBPROCESS_MODULE_WAIT_READY_TIMEOUT": "300",
    # `parent_watch` has lowered the priority already. With 15 more, workers would starve.
    "RAY_worker_niceness": "0",
    # The head would remember 100,000 or more of each, and standing work adds tasks for ever.
    "RAY_task_events_max_num_task_in_gcs": "500",
    "RAY_task_events_max_dropped_task_attempts_tracked_per_job_in_gcs": "500",
    "RAY_maximum_gcs_destroyed_actor_cached_count": "32",
    "RAY_maximum_gcs_dead_worker_cached_count": "32",
}
"""The user's environment can change them."""
LEAN_SETTINGS: Final = {
    "RAY_task_events_report_interval_ms": "0",
    "RAY_debug_dump_period_milliseconds": "0",
    "RAY_memory_monitor_refresh_ms": "2000",
    "RAY_raylet_report_resources_period_milliseconds": "500",
    "RAY_raylet_check_gc_period_milliseconds": "5000",
    "RAY_gcs_pull_resource_loads_period_milliseconds": "60000",
    "RAY_kill_idle_workers_interval_ms": "2000",
    "RAY_local_fs_monitor_interval_ms": "2000",
    "RAY_object_manager_timer_freq_ms": "1000",
}
"""A lean raylet has no dashboard and no autoscaler to report to. With Ray's own timers, most of
which run ten times a second, it would take a hundredth of a core while it waits."""
PAUSE_S: Final = 0.5
PAUSE_S_MAX: Final = 8.0
HEALTHY_S: Final = 30.0
"""If Ray has run for this time, the pause after its end is `PAUSE_S` again."""
POLL_S: Final = 0.25
GONE_S_MAX: Final = 2.0
"""Ray survives so long without its address, as when a lease is renewed."""
ADDRESS_POLL_S: Final = 1.0
STOP_S_MAX: Final = 8.0
STARTS_MAX: Final = 5
"""Give up if `ray start` has ended this number of times and was never ready."""

FindAddress = Callable[[str], str | None]
"""From the last address of a raylet to that for its next start. None: there is none now. It may
block."""
OnDown = Callable[[Unavailable], None]
"""Gets the reason why Ray is down, also if that changes."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RayletConfig:
    folder: Path
    """Private folder with a short path, for this `ray start` only. See `short_folder`."""
    node_ip: str
    """Address of this machine in the cluster. 127.0.0.1 does not work. With another 127.x, Ray
    listens only on loopback."""
    token_file: Path
    log_file: Path
    cpus: int = 1
    variables: Mapping[str, str] = field(default_factory=dict)
    """Additional environment variables for its processes."""
    is_lean: bool = field(default_factory=is_lean_start)
    """Only what AIOS itself needs of Ray: see `compute.cluster.ray_start`."""


def head_arguments(config: RayletConfig, port: int, dashboard_port: int | None = None) -> list[str]:
    """Arguments of `ray start` for a head."""
    arguments = ["--head", f"--port={port}", f"--labels={ROLE_LABEL}=head"]
    if dashboard_port is None:
        arguments += ["--include-dashboard=false"]
    else:
        arguments += ["--include-dashboard=true", "--dashboard-host=127.0.0.1"]
        arguments += [f"--dashboard-port={dashboard_port}"]
    if config.is_lean:
        arguments += ["--no-monitor"]
    return [*arguments, *_common_arguments(config)]


def owner_arguments(config: RayletConfig, address: str) -> list[str]:
    """Arguments of `ray start` for a further machine of the cluster's owner."""
    return [f"--address={address}", f"--labels={ROLE_LABEL}=owner", *_common_arguments(config)]


def worker_arguments(config: RayletConfig, address: str, contributor: str) -> list[str]:
    """Arguments of `ray start` for a contributor. contributor: its address in text form."""
    return [
        f"--address={address}",
        f"--labels={CONTRIBUTOR_LABEL}={contributor}",
        f"--resources={json.dumps({resource_of(contributor): 1})}",
        *_common_arguments(config),
    ]


class Raylet:
    """One `ray start`, under `compute.cluster.parent_watch`."""

    def __init__(
        self,
        config: RayletConfig,
        arguments: Sequence[str],
        watched: str,
        find_address: FindAddress | None = None,
    ) -> None:
        """find_address: None if the user has given the address, which then never changes."""
        self._config = config
        self._find_address = find_address
        self._arguments = arguments
        self._head = dict(argument.partition("=")[::2] for argument in arguments).get("--address")
        """host:port of the head that it joins. None for a head."""
        self._watched = watched
        self._process: subprocess.Popen[bytes] | None = None
        self._log_start = 0
        self._started = config.folder / RAY_SUBFOLDER / "ray_current_cluster"
        """Ray writes this file when the head has registered the raylet."""

    @property
    def config(self) -> RayletConfig:
        """With the address that it has now."""
        return self._config

    async def settle_address(self) -> bool:
        """Choose the address of the next start, and tell whether the machine has it."""
        old, new = self._config.node_ip, None
        if self._find_address is not None:
            new = await trio.to_thread.run_sync(self._find_address, old, abandon_on_cancel=True)  # type: ignore[call-arg]
        if new is not None and new != old:
            log.warning("Ray moves from the address %s to %s", old, new)
            self._config = replace(self._config, node_ip=new)
        return not is_address_gone(self._config.node_ip)

    def explain_gone(self) -> Unavailable:
        """Say that the machine has lost the address, and what follows."""
        if self._find_address is None:
            then = "Ray waits for it, since you have named it; to use another, restart this command"
        else:
            then = "Ray starts again as soon as there is a new one"
        return Unavailable("address_gone", f"{describe_gone(self._config.node_ip)}; {then}")

    def start(self) -> None:
        """End processes of an earlier run, and start. Blocks for seconds: use a worker thread."""
        ended = end_leftovers(self._config.folder)
        if ended:
            log.warning("ended %d processes of an earlier run", ended)
        if not self._config.folder.exists():  # Somebody has emptied /tmp.
            claim_folder(self._config.folder)
        drop_earlier_starts(self._config.folder)
        self._started.unlink(missing_ok=True)
        node_ip = self._config.node_ip
        place = (f"--node-ip-address={node_ip}", f"--node-name={node_ip}")
        self._write_credentials()
        others = (word for word in self._arguments if not word.startswith("--address="))
        head = [f"--address={locate_head(self._head)}"] if self._head else []
        arguments = ("--block", *head, *others, *place, *port_arguments())
        ray = python_command("compute.cluster.ray_start", *arguments)
        bound_log(self._config.log_file)
        self._log_start = size_of(self._config.log_file)
        with self._config.log_file.open("ab") as output:
            self._process = subprocess.Popen(
                python_command("compute.cluster.parent_watch", self._watched, "--", *ray),
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                env=raylet_environment(self._config),
                start_new_session=True,
            )

    def _write_credentials(self) -> None:
        """Certify the addresses that the machine has now. `raylet_environment` names the file."""
        config, file = self._config, self._config.folder / CREDENTIALS_FILE
        file.unlink(missing_ok=True)
        if is_encrypted(self._head or f"{config.node_ip}:") and not has_user_tls(os.environ):
            replace_file(file, make_credentials(read_token(config.token_file), [config.node_ip]))

    async def wait_started(self) -> None:
        """Return when this machine is in the cluster."""
        while not self._started.exists():
            await trio.sleep(POLL_S)

    def exit_code(self) -> int | None:
        """The exit code, or None while it runs."""
        return self._process.poll() if self._process else 0

    def why_ended(self) -> str:
        """One sentence with the cause. If that is not known, the last lines of the log."""
        log = self._config.log_file.absolute()
        if self._started.exists():
            logs, told = logs_of(self._config.folder), read_since(log, self._log_start)
            return find_cause(logs, told, self._head, self._config.node_ip)
        words = last_words(log, self._log_start)
        return f"ray ended with code {self.exit_code()}; {log} ends: {words}"

    def find_mismatch(self) -> Invalid | None:
        """The error, if it has ended because its versions are not those of the cluster."""
        return find_mismatch(read_since(self._config.log_file, self._log_start))

    def stop(self) -> None:
        """End it and all its descendants. Blocks up to STOP_S_MAX."""
        process, self._process = self._process, None
        if process is not None:
            assert process.stdin is not None
            process.stdin.close()
            try:
                process.wait(STOP_S_MAX)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        end_leftovers(self._config.folder)


async def supervise_raylet(
    raylet: Raylet,
    before: Callable[[], Awaitable[None]],
    after: Callable[[], Awaitable[None]],
    on_down: OnDown | None = None,
) -> None:
    """Keep a raylet running until cancelled, at an address that the machine has.

    Each start waits for `before`. `after` runs at the same time as the raylet, and returns when it
    is ready. Raises Unavailable(`ray_failed`) if the raylet has ended STARTS_MAX times and was
    never ready; Invalid(`ray_version_differs`) if it has never been ready for that reason.
    """
    pause_s, starts, was_up = PAUSE_S, 0, False
    outage: Unavailable | None = None

    def tell(cause: Unavailable) -> None:
        log.warning("%s", cause.message)
        if on_down is not None:
            on_down(cause)

    async def come_up() -> None:
        nonlocal was_up
        await after()
        was_up = True

    while True:
        await _await_address(raylet, tell, outage)
        await before()
        if not await raylet.settle_address():  # `before` can take long.
            continue
        begun_s = trio.current_time()
        try:
            await trio.to_thread.run_sync(raylet.start)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(come_up)
                nursery.start_soon(_tend_files, raylet.config)
                outage = await _await_end(raylet)
                nursery.cancel_scope.cancel()
            mismatch = await trio.to_thread.run_sync(raylet.find_mismatch)
            if mismatch is not None and not was_up:
                raise mismatch
            tell(outage if mismatch is None else Unavailable(mismatch.code, mismatch.message))
            starts += 1
            if starts >= STARTS_MAX and not was_up:
                raise Unavailable("ray_failed", f"gave up after {starts} starts: {outage.message}")
        finally:
            with trio.CancelScope(shield=True):
                await trio.to_thread.run_sync(raylet.stop)
        is_healthy = trio.current_time() - begun_s >= HEALTHY_S
        pause_s = PAUSE_S if is_healthy else min(2 * pause_s, PAUSE_S_MAX)
        await trio.sleep(pause_s)


async def _tend_files(config: RayletConfig) -> None:
    with sparing(config.folder):
        while True:
            await trio.sleep(SWEEP_S)
            await trio.to_thread.run_sync(drop_ended_logs, config.folder)
            await trio.to_thread.run_sync(bound_log, config.log_file)


async def _await_address(raylet: Raylet, tell: OnDown, told: Unavailable | None) -> None:
    """Return when the raylet has an address for its next start. told: the last cause."""
    while not await raylet.settle_address():
        gone = raylet.explain_gone()
        if str(gone) != str(told):
            tell(told := gone)
        await trio.sleep(ADDRESS_POLL_S)


async def _await_end(raylet: Raylet) -> Unavailable:
    """Return the cause when the raylet has ended, or must end for lack of its address."""
    node_ip, gone_s = raylet.config.node_ip, 0.0
    while raylet.exit_code() is None:
        gone_s = gone_s + ADDRESS_POLL_S if is_address_gone(node_ip) else 0.0
        if gone_s > GONE_S_MAX:
            return raylet.explain_gone()
        await trio.sleep(ADDRESS_POLL_S)
    if is_address_gone(node_ip):
        return raylet.explain_gone()
    return Unavailable("ray_failed", await trio.to_thread.run_sync(raylet.why_ended))


class HeadContact:
    """What a machine checks before each attempt to join the head at host:port."""

    def __init__(self, address: str, token_file: Path, on_down: OnDown | None = None) -> None:
        self._address = address
        self._token_file = token_file
        self._on_down = on_down
        self._was_admitted = False

    async def wait(self) -> None:
        """Return when the head accepts the token. Until then, say once what is in the way.

        Only if it has never done so, raises the Invalid of `check_protection`.
        """
        told = ""
        while True:
            try:
                await trio.to_thread.run_sync(
                    check_protection,
                    self._address,
                    self._token_file,
                    abandon_on_cancel=True,  # type: ignore[call-arg]  # trio-typing's stubs lag behind
                )
            except (Invalid, Unavailable) as fault:
                is_refused = isinstance(fault, Invalid)
                if is_refused and not self._was_admitted:
                    raise
                if fault.message != told:
                    log.warning("waiting: %s", fault.message)
                    if self._on_down is not None:
                        self._on_down(Unavailable(fault.code, fault.message))
                told = fault.message
                await trio.sleep(PAUSE_S_MAX if is_refused else PAUSE_S)
            else:
                self._was_admitted = True
                return


async def run_until_signalled(work: Callable[[], Awaitable[None]]) -> None:
    """Run `work` until it ends or one of `ending_signals` comes."""
    release_regularly()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_cancel_on_signal, nursery.cancel_scope)
        await work()
        nursery.cancel_scope.cancel()


def raylet_environment(config: RayletConfig) -> dict[str, str]:
    """Environment of all processes of this `ray start`."""
    environment = child_environment() | dict(config.variables)
    set_environment(environment, config.token_file)
    if (credentials := config.folder.absolute() / CREDENTIALS_FILE).exists():
        environment |= tls_variables(credentials)
    environment[TEMPORARY_FOLDER] = str(config.folder)
    # Otherwise Ray waits 30 s after SIGTERM before it ends.
    environment["RAY_GRACEFUL_SHUTDOWN_DRAIN_TIMEOUT_S"] = "0"
    environment[LEAN_START] = "1" if config.is_lean else "0"
    return START_SETTINGS | (LEAN_SETTINGS if config.is_lean else {}) | environment


async def _cancel_on_signal(scope: trio.CancelScope) -> None:
    with trio.open_signal_receiver(*ending_signals()) as signals:
        async for number in signals:
            log.info("%s: stopping", signal.Signals(number).name)
            scope.cancel()


def _common_arguments(config: RayletConfig) -> list[str]:
    arguments = [
        f"--num-cpus={config.cpus}",
        f"--temp-dir={config.folder / RAY_SUBFOLDER}",
        "--disable-usage-stats",
    ]
    if config.is_lean:
        arguments += [f"--object-store-memory={LEAN_STORE_BYTES}", "--include-log-monitor=false"]
    return arguments
