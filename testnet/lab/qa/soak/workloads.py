"""What the users of the soak do, again and again: pay, buy jobs, ask for studies, and chat.

Buyers type commands, and repeat one that fails or is killed, as the manual says. The payer and the
hubs' caller use the SDK.
"""

import json
import re
import shlex
import shutil
import signal
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

import trio

from compute.sdk.agents import HubClient
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer, Transferred
from p2p_aios.units import Amount, Hash
from testnet.ensemble.roster import AIOS
from testnet.lab.qa.canaries import LABEL, write_table
from testnet.lab.qa.soak.accounting import BoughtJob, count_wrong_rows
from testnet.lab.qa.soak.cast import HUBS, PAYEE, PAYER, SITES, WAIT_S_MAX, SoakCast
from testnet.lab.qa.testbed import POLL_S
from testnet.lab.qa.users import ERROR_CHARS

ROWS: Final = 600
CHATS: Final = 24
PARTS: Final = 6
ANSWER_TOKENS: Final = 16
REPEAT_S: Final = 3.0
CHAT_S_MAX: Final = 120.0
PAUSES_S: Final = {
    "transfers": 0.5,
    "chats": 2.0,
    "public": 10.0,
    "confidential": 10.0,
    "training": 40.0,
    "study": 20.0,
}
"""The time between two rounds of each workload."""
ROUND: Final = "round"
"""The folder in a buyer's home with the files of its current round."""
FINISHES: Final = "every job and study ends, and `aios verify` accepts it"
SAME_ANSWERS: Final = "both hubs give the same answers"
STUDY_MODELS: Final = ("--model mlp --hidden 8 --rounds 6", "--model linear")
TRAINING: Final = f"train {ROUND}/rows.csv --label {LABEL} --model linear"


class SoakWorkloads:
    def __init__(self, cast: SoakCast) -> None:
        self._cast, self._testbed = cast, cast.testbed
        self._payer = Client(cast.fleet.urls[1:], cast.fleet.token)
        self._hubs = [HubClient(cast.hub_url(name)) for name in HUBS]
        self.confirmed: dict[Hash, Transferred] = {}
        self.jobs: list[BoughtJob] = []
        self.done = Counter(dict.fromkeys(PAUSES_S, 0))
        self.errors = Counter[str]()
        """How often each workload has met each error."""

    async def run(self, stop: trio.Event) -> None:
        """After `stop`, each workload finishes its round."""
        rounds: dict[str, Callable[[int], Awaitable[None]]] = {
            "transfers": self._pay,
            "chats": self._chat,
            "public": partial(self._buy_batch, "public", "--public"),
            "confidential": partial(self._buy_batch, "confidential", "--confidential"),
            "training": self._train,
            "study": self._study,
        }
        for rule in (FINISHES, SAME_ANSWERS):
            self._testbed.result.check(rule)
        async with self._payer, self._hubs[0], self._hubs[1], trio.open_nursery() as nursery:
            for name, play in rounds.items():
                nursery.start_soon(self._repeat, name, play, stop)

    async def _repeat(
        self, name: str, play: Callable[[int], Awaitable[None]], stop: trio.Event
    ) -> None:
        is_buyer = name in self._cast.hosts
        for number in count():
            begun_s = time.time() - self._testbed.begun_s
            try:
                await play(number)
                self.done[name] += 1
            except AiosError as fault:
                self.errors[f"{name}: {fault.code}"] += 1
                if is_buyer:
                    self._testbed.violate(FINISHES, fault.message)
            if is_buyer:
                span = [round(begun_s, 1), round(time.time() - self._testbed.begun_s, 1)]
                self._testbed.result.add("rounds", [name, *span])
            with trio.move_on_after(PAUSES_S[name]):
                await stop.wait()
                return

    async def _pay(self, number: int) -> None:
        payer, payee = self._cast.keys[PAYER], self._cast.keys[PAYEE].address
        amount = Amount(1_000 + number)
        status = await self._payer.send_and_wait(payer, Transfer(payee, amount))
        self.confirmed[status.id] = Transferred(payer.address, payee, amount)

    async def _chat(self, number: int) -> None:
        name, outputs = self._cast.chat_model.name, []
        with trio.move_on_after(CHAT_S_MAX):
            for hub in self._hubs:
                reply = await hub.ask(name, arguments=_chat_of(f"Question {number}"), skill="chat")
                outputs.append(reply.output)
            if outputs[0] != outputs[1]:
                self._testbed.violate(SAME_ANSWERS, f"question {number}")
            return
        raise Unavailable("testnet_slow", "a hub does not answer")

    async def _buy_batch(self, buyer: str, options: str, number: int) -> None:
        """Buy predictions of a table and answers of the transformer in turns."""
        folder = self._begin_round(buyer)
        if number % 2:
            chats = (_chat_of(f"{buyer} {number}, row {row}") for row in range(CHATS))
            (folder / "rows.jsonl").write_text("".join(json.dumps(chat) + "\n" for chat in chats))
            model = shlex.quote(str(self._cast.chat_model))
            job, rows, suffix = f"chat {ROUND}/rows.jsonl --model {model}", CHATS, ".jsonl"
        else:
            _write_rows(folder, f"{buyer}-{number}")
            if not (folder.parent / "model").exists():
                await self._type(buyer, f"job run {TRAINING} --local -o model")
            job, rows, suffix = f"predict {ROUND}/rows.csv --model model", ROWS, ".csv"
        options = f"--part-rows {rows // PARTS} {options}"
        await self._buy(buyer, number, job, options, rows, suffix)
        await self._type(buyer, f"verify job {ROUND}/bought{suffix}")

    async def _train(self, number: int) -> None:
        _write_rows(self._begin_round("training"), f"training-{number}")
        await self._buy("training", number, TRAINING, "--public", ROWS, "")
        await self._verify_model("training", "bought")

    async def _study(self, number: int) -> None:
        """Train a neural network and a linear model in turns."""
        self._begin_round("study")
        sites = " ".join(f"--site {name}={self._cast.address_of(name)}" for name in SITES)
        model = STUDY_MODELS[number % len(STUDY_MODELS)]
        line = f"study train {sites} --label ill --columns age,sex,arm {model} --seed {number}"
        told = await self._type("study", f"{line} --detach")
        (study,) = re.findall(r"aios study follow (\w+)", told)
        await self._type("study", f"study follow {study} -o {ROUND}/model", f"{ROUND}/model")
        await self._verify_model("study", "model")

    async def _verify_model(self, buyer: str, name: str) -> None:
        """After some hours, the proofs of a folder no longer begin with the genesis."""
        checkpoint = f"{ROUND}/checkpoint.json"
        await self._type(buyer, f"node checkpoint --out {checkpoint}", checkpoint)
        await self._type(buyer, f"verify model {ROUND}/{name} --checkpoint {checkpoint}")

    async def _buy(
        self, buyer: str, number: int, job: str, options: str, rows: int, suffix: str
    ) -> None:
        home = self._cast.hosts[buyer].process.folder
        local, bought = f"{ROUND}/local{suffix}", f"{ROUND}/bought{suffix}"
        await self._type(buyer, f"job run {job} --local -o {local}", local)
        begun = (await self._cast.chain.status()).height
        record = BoughtJob(f"{buyer}-{number}", self._cast.keys[buyer].address, begun, rows)
        self.jobs.append(record)
        await self._type(buyer, f"job run {job} -o {bought} --yes {options}")
        record.wrong_rows = count_wrong_rows(home / bought, home / local, rows)

    def _begin_round(self, buyer: str) -> Path:
        folder = self._cast.hosts[buyer].process.folder / ROUND
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        return folder

    async def _type(self, buyer: str, line: str, makes: str = "") -> str:
        """Repeat a command until it succeeds, or has made this file. Returns its last output.

        Raises Unavailable(`qa_command_failed`) if that takes too long.
        """
        process, told = self._cast.hosts[buyer].process, ""
        process.words = (*AIOS, "--json", *shlex.split(line))
        with trio.move_on_after(WAIT_S_MAX):
            while True:
                with process.log.open("a") as log:
                    log.write(f"\n{time.strftime('%F %T')} $ aios {line}\n")
                start = process.log.stat().st_size
                process.start()
                while process.is_running:
                    await trio.sleep(POLL_S)
                told = process.output(start)
                if process.status == 0 or (makes and (process.folder / makes).exists()):
                    return told
                codes = re.findall(r'"code": ?"(\w+)"', told) or [f"status {process.status}"]
                self.errors[f"{buyer}: {codes[-1]}"] += 1
                await trio.sleep(REPEAT_S)
        await process.stop(signal.SIGKILL)
        last = process.output(start)[-ERROR_CHARS:]
        raise Unavailable("qa_command_failed", f"`aios {line}` does not succeed: {last}")


def _chat_of(text: str) -> dict[str, object]:
    return {"messages": [{"role": "user", "content": text}], "max_tokens": ANSWER_TOKENS}


def _write_rows(folder: Path, seed: str) -> None:
    """Write a table that no other round has, so that no job finds the work of another."""
    write_table(folder / seed, ROWS)
    (folder / seed).rename(folder / "rows.csv")
