"""Founds the network that `stored` describes, buys its jobs, and interrupts their twins."""

import json
import signal
import subprocess
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from unittest.mock import patch

import tomlkit

from compute.sdk.buying import parts as batch_orders
from compute.sdk.trainings import FitOptions, open_training
from p2p_aios.codec.cid import format_cid
from testnet.folder.ports import choose_ports
from tests.compute.batch.local_runs import chat_line
from tests.releases.bought.members import (
    BONDS,
    WALLET,
    accept_invitation,
    buyer,
    list_bases,
    read_account,
    train,
    working,
)
from tests.releases.bought.orders import (
    BATCHES,
    IN_THREE_PARTS,
    PEOPLE,
    SEARCH,
    TRAININGS,
    write_bases,
    write_inputs,
)
from tests.releases.bought.service import (
    API_KEYS,
    call,
    call_api,
    download,
    finish_batch,
    finish_job,
    request,
)
from tests.releases.bought.stored import ARCHIVE, INVITATION, NODE_CONFIG, move_files
from tests.releases.packing import pack
from tests.releases.studied import founding
from tests.releases.studied.network import (
    FOUNDER,
    RESEARCHER,
    SAID,
    aios,
    running,
    running_node,
    succeeds,
    wait_for,
    working_in,
)
from tests.releases.trained.stored import ELSEWHERE
from tests.releases.trained.uses import PREDICTIONS, run_command


def freeze_jobs(target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary, working_in(Path(temporary)):
        write_inputs()
        write_bases()
        said = {"rpc": found_network()}
        with running_node():
            said |= _buy()
        said["uses"] = {name: _use_model(name) for name in (*TRAININGS, "search")}
        pack_network(said, target / ARCHIVE)


def pack_network(said: dict, archive: Path) -> None:
    SAID.write_text(json.dumps(said | {"stopped_ns": time.time_ns()}))
    for member in (RESEARCHER, WALLET, *BONDS):
        Path(f"{member}.invite").unlink()
    move_files(Path.cwd(), ELSEWHERE)
    pack(Path.cwd(), archive)


def found_network() -> str:
    """Found it without TLS, because a certificate expires. Returns where the node listens."""
    rpc, peers = (f"127.0.0.1:{port}" for port in choose_ports(2))
    aios(
        FOUNDER,
        f"network found node --name jobs --private --founder {FOUNDER} --preset fast "
        f"--announce {peers} --listen /ip4/127.0.0.1/tcp/0 --rpc-listen {rpc} "
        f"--rpc-url http://{rpc} {' '.join(f'--allow-base {base}' for base in list_bases())}",
    )
    founding.join_network()
    with running_node():
        for member in (RESEARCHER, WALLET):
            aios(FOUNDER, f"network invite {member} --role researcher -o {member}.invite")
            aios(member, f"init --invite {member}.invite")
        for worker in (*BONDS, INVITATION.stem):
            aios(FOUNDER, f"network invite {worker} --role worker -o {worker}.invite")
    config, (wallet,) = tomlkit.parse(NODE_CONFIG.read_text()), Path(WALLET).glob("keys/*.pem")
    keys = [{"name": name, "key": key, "limit": "5"} for name, key in API_KEYS.items()]
    config["jobs"] = {
        "key": f"../{wallet}",
        "limit": "100",
        "models": list_bases(),
        "api_keys": keys,
    }
    NODE_CONFIG.write_text(tomlkit.dumps(config))
    return rpc


def _buy() -> dict:
    """Buy everything twice, and leave the second of each open. Returns what was said."""
    for worker, bond in BONDS.items():
        accept_invitation(worker, bond)
    twins = [f"job run {BATCHES[name]} {IN_THREE_PARTS} -o open/{name}" for name in BATCHES]
    with working("east") as east, working("west") as west:
        trainings = {name: _buy_training(name) for name in TRAININGS}
        search = buyer(f"{SEARCH} -o done/search")
        batches = {name: _buy_batch(name) for name in BATCHES}
        jobs, api = _buy_json_jobs(), _buy_api_batches()
        for line in twins:
            interrupt_batch(line, before_part=1)
        _interrupt_trainings(trainings, east, west)
    for line in twins:
        interrupt_batch(line, before_part=2)
    with running(RESEARCHER, f"{SEARCH} --attempt 1 -o open/search"):
        wait_for(lambda: len(call("training.list")) == len(TRAININGS) + 2)
    for name, job in jobs.items():
        if job["done"]["state"] == "done":
            job["open"] = call("job.run", **job["asked"], request_id=f"open {name}")["id"]
    for batch in api.values():
        twin = batch["asked"] | {"metadata": {"run": "open"}}
        batch["open"] = call_api("POST", "batches", json=twin).json()["id"]
    _wait_for_orders()
    files = call_api("GET", "files").json()["data"]
    return {
        "trainings": trainings,
        "search": search,
        "batches": batches,
        "jobs": jobs,
        "api": api,
        "files": files,
        "contents": {file["id"]: download(file["id"]) for file in files},
        "open_parts": call("job.list"),
        "open_trainings": call("training.list"),
        "wallet": read_account(WALLET),
    }


def _buy_training(name: str) -> dict:
    source, options = TRAININGS[name]
    with open_training(source, f"done/{name}", FitOptions(**options)) as whole:
        # These two learners stop long before their last planned step.
        part_ms = whole.plan.trials[0].part_ms // {"trees": 20, "linear": 4}.get(name, 2)
    summary = train(name, f"done/{name}", part_ms, attempt=0)
    assert summary.parts > 1, name
    state = format_cid(summary.state)
    return {"part_ms": part_ms, "parts": summary.parts, "state": state, "paid": summary.paid}


def _buy_batch(name: str) -> dict:
    buyer(f"job run {BATCHES[name]} --local -o local/{name}")
    summary = buyer(f"job run {BATCHES[name]} {IN_THREE_PARTS} -o done/{name}")
    assert summary["parts"] == 3, name
    return summary


def _buy_json_jobs() -> dict:
    def buy(name: str, **asked) -> None:
        id = call("job.run", **asked, request_id=f"done {name}")["id"]
        jobs[name] = {"asked": asked, "done": finish_job(id)}
        assert jobs[name]["done"]["state"] == ("failed" if name == "failed" else "done"), jobs[name]

    jobs = {}
    people, new = (
        request("PUT", "/blob", content=Path(file).read_bytes()).json()["cid"]
        for file in (PEOPLE, "inputs/new.csv")
    )
    buy("train", task="train", file=people, options={"label": "credit", "model": "linear"})
    buy("predict", task="predict", model=jobs["train"]["done"]["id"], file=new)
    buy("embed", task="embed", model="encoder", rows=["abba", " ", {"text": "xyz"}])
    buy("rerank", task="rerank", model="reranker", rows=[{"query": "a", "document": "abba"}])
    buy("chat", task="chat", model="decoder", rows=[json.loads(chat_line("a"))])
    buy("failed", task="embed", model="encoder", file=new)
    return jobs


def _buy_api_batches() -> dict:
    """Buy a batch at each endpoint. Its second request fails, so it also has a file of errors."""
    chat = json.loads(chat_line("a", model="decoder"))["body"]
    bodies = {
        "/v1/embeddings": [{"model": "encoder", "input": text} for text in ("abba", " ")],
        "/v1/chat/completions": [chat, chat | {"messages": 7}],
    }
    batches = {}
    for url, own in bodies.items():
        lines = (
            json.dumps({"custom_id": str(number), "method": "POST", "url": url, "body": body})
            for number, body in enumerate(own)
        )
        upload = {"file": ("requests.jsonl", "\n".join(lines).encode())}
        file = call_api("POST", "files", files=upload, data={"purpose": "batch"}).json()
        asked = {"input_file_id": file["id"], "endpoint": url, "completion_window": "24h"}
        id = call_api("POST", "batches", json=asked).json()["id"]
        batches[url] = {"asked": asked, "done": finish_batch(id)}
    return batches


def interrupt_batch(line: str, before_part: int) -> None:
    """Press Ctrl-C when the part with this index is due. Part 1 is due when part 0 is fetched."""
    order = batch_orders.PartOrders._order

    async def order_or_stop(orders, key, number, *more):
        if number == before_part:
            raise KeyboardInterrupt
        await order(orders, key, number, *more)

    with (
        patch.object(batch_orders, "OPEN_MAX", before_part),
        patch.object(batch_orders.PartOrders, "_order", order_or_stop),
    ):
        assert not succeeds(RESEARCHER, line)


def _interrupt_trainings(trainings: dict, east: subprocess.Popen, west: subprocess.Popen) -> None:
    """Let the workers run in turns, so that each training stops in its second part."""

    def follow_until(last_event: str) -> None:
        def stop(event) -> None:
            if event.event == last_event:
                raise KeyboardInterrupt

        for name, done in trainings.items():
            with suppress(KeyboardInterrupt):
                train(name, f"open/{name}", done["part_ms"], attempt=1, on_progress=stop)

    def have_one_seal(part: int) -> bool:
        return [
            (training["part"], sum(bool(seat["seal"]) for seat in training["seats"]))
            for training in call("training.list")
        ] == [(part, 1)] * len(trainings)

    east.send_signal(signal.SIGSTOP)
    follow_until("ordered")
    wait_for(lambda: have_one_seal(0))
    west.kill()
    east.send_signal(signal.SIGCONT)
    wait_for(lambda: have_one_seal(1))
    follow_until("part")


def _wait_for_orders() -> None:
    """Wait until the service has ordered as many parts for the open jobs as for their twins."""
    wallet = read_account(WALLET)["address"]
    done = sum(part["submitter"] == wallet for part in call("job.list", closed=True))
    assigned = ["assigned"] * (len(BATCHES) + done)
    wait_for(lambda: len(call("training.list")) == len(TRAININGS) + 3)
    wait_for(lambda: [part["state"] for part in call("job.list")] == assigned)


def _use_model(name: str) -> dict:
    rows = TRAININGS[name][0] if name in TRAININGS else PEOPLE
    use = f"model predict done/{name} {rows} -o {PREDICTIONS}"
    if name == "assistant":
        use = f"model chat done/{name} -m abba --max-tokens 6"
    lines = (f"verify model done/{name} --retrain {rows}", f"model show done/{name}", use)
    results = {line: run_command(line) for line in lines}
    assert not any(result["status"] for result in results.values()), results
    return results
