"""Tokens per second of a chat through a hub, beside those of `aios model chat`.

The latter is its `Assistant`, in this process. Both get the same prompts and seeds, in turns. A
time includes reading the prompt, but not loading the model. Both keep the template's opening.
Figures with `cpu` count the processor time of the hub, which other programs disturb less.
"""

import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import httpx2
import trio

from compute.answers.skills import TEXT, Json, array, record
from compute.sdk.pretrained import Assistant, TokenSampling
from testnet.demo.servers import serving_agents
from testnet.lab.bench.learning.transformer import DECODER
from testnet.lab.bench.scratch import only_validators, scratch_folder
from testnet.lab.bench.usage import usage_of

TOPICS: Final = ("the sea", "a forest", "a train", "winter", "a city", "a dog", "bread", "the moon")
"""There is one chat about each."""
TEMPERATURE: Final = 1.5
"""So high that a model which was tuned for short answers gives long ones, too."""
TOKENS_MAX: Final = 96
ANSWER_S_MAX: Final = 600.0
TURN: Final = 10 * "Here is one more note about {0} for you to keep. "
"""About 125 tokens of SmolLM2. The long chat has one such turn about each topic."""
TURN_ANSWER_TOKENS: Final = 3
_PERSON: Final = record({"name": TEXT | {"maxLength": 20}, "age": {"type": "integer"}})
STORY: Final = record(
    {
        "mood": {"enum": ["happy", "sad", "calm"]},
        "people": array(_PERSON) | {"minItems": 1, "maxItems": 2},
        "sentences": array(TEXT) | {"minItems": TOKENS_MAX},
    }
)
"""A schema whose answers never end early."""


@dataclass(frozen=True, slots=True)
class _TimedHub:
    http: httpx2.AsyncClient
    model: str
    pid: int
    wall_s: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    cpu_s: dict[str, float] = field(default_factory=lambda: defaultdict(float))

    @contextmanager
    def timing(self, name: str) -> Iterator[None]:
        used_s, begun_s = usage_of([self.pid]).cpu_s, time.perf_counter()
        yield
        self.wall_s[name] += time.perf_counter() - begun_s
        self.cpu_s[name] += max(0.01, usage_of([self.pid]).cpu_s - used_s)  # one tick of the clock

    async def ask(self, messages: list[Json], **options: object) -> Json:
        body = {"model": self.model, "messages": messages, **options}
        response = await self.http.post("/v1/chat/completions", json=body)
        return dict(response.raise_for_status().json()["receipt"]["output"])


async def measure_chat(given: Path | None) -> dict[str, float]:
    """given: a folder, or a pretrained model's name. Raises as `Assistant` and `serving`."""
    model = str(given.resolve() if given and given.exists() else given or DECODER)
    assistant = Assistant(model)
    with scratch_folder(only_validators(1)) as (layout, plan):  # for its key and its folder
        async with (
            serving_agents(layout, plan, model) as server,
            httpx2.AsyncClient(base_url=server.url, trust_env=False, timeout=ANSWER_S_MAX) as http,
        ):
            name = (await http.get("/v1/models")).json()["data"][0]["id"]
            hub = _TimedHub(http, name, server.pid)
            figures = await _compare(assistant, hub) | await _take_turns(hub)
            return figures | await _compare_schema(hub)


def _story_chats() -> dict[int, list[Json]]:
    """By their seeds."""
    return {
        seed: [{"role": "user", "content": f"Write a long story about {topic}."}]
        for seed, topic in enumerate(TOPICS, start=1)
    }


async def _compare(assistant: Assistant, hub: _TimedHub) -> dict[str, float]:
    chats = _story_chats()
    said: dict[str, dict[int, tuple[str, int]]] = defaultdict(dict)

    async def ask_hub(way: str, seed: int, tokens: int = TOKENS_MAX) -> None:
        # Without `store`, or the second way would find the prompts of the first in a cache.
        options = {"temperature": TEMPERATURE, "seed": seed, "max_tokens": tokens, "store": False}
        output = await hub.ask(chats[seed], **options)
        said[way][seed] = output["text"], output["output_tokens"]

    def ask_directly(seed: int, tokens: int = TOKENS_MAX) -> None:
        answer = assistant.answer(chats[seed], TokenSampling(TEMPERATURE, 1.0, seed), tokens)
        said["direct"][seed] = answer.text, len(answer.tokens)

    await ask_hub("alone", len(chats), 4)
    ask_directly(len(chats), 4)
    for seed in chats:
        with hub.timing("direct"):
            ask_directly(seed)
        with hub.timing("alone"):
            await ask_hub("alone", seed)
    with hub.timing("together"):
        async with trio.open_nursery() as nursery:
            for seed in chats:
                nursery.start_soon(ask_hub, "together", seed)
    tokens = {way: sum(count for _, count in own.values()) for way, own in said.items()}
    rates = {way: count / hub.wall_s[way] for way, count in tokens.items()}
    return {
        "chat_tokens": tokens["alone"],
        "chat_tokens_per_s": rates["alone"],
        "model_chat_tokens_per_s": rates["direct"],
        "chat_to_model_chat": rates["alone"] / rates["direct"],
        "chat_batch_tokens_per_s": rates["together"],
        "chat_batch_speedup": rates["together"] / rates["alone"],
        "chat_batch_cpu_speedup": hub.cpu_s["alone"] / hub.cpu_s["together"],
        "chat_same_in_batch": float(said["alone"] == said["together"]),
        "chat_same_as_model_chat": float(said["alone"] == said["direct"]),
    }


async def _compare_schema(hub: _TimedHub) -> dict[str, float]:
    """Both ways write equally many tokens. The schema is compiled for each answer."""
    chats, tokens = _story_chats(), {"plain": 0, "schema": 0}
    form = {"type": "json_schema", "json_schema": {"name": "story", "schema": STORY}}
    # The first schema makes the hub index its vocabulary.
    await hub.ask(chats[1], response_format=form, max_tokens=1, store=False)
    for seed, messages in chats.items():
        options = {"temperature": TEMPERATURE, "seed": seed, "store": False}
        with hub.timing("plain"):
            length = (await hub.ask(messages, max_tokens=TOKENS_MAX, **options))["output_tokens"]
        with hub.timing("schema"):
            output = await hub.ask(messages, max_tokens=length, response_format=form, **options)
        tokens["plain"] += length
        tokens["schema"] += output["output_tokens"]
    token_s = {way: hub.cpu_s[way] / count for way, count in tokens.items()}
    return {"schema_tokens": tokens["schema"], "schema_ratio": token_s["schema"] / token_s["plain"]}


async def _take_turns(hub: _TimedHub) -> dict[str, float]:
    """At the end, the last turn is asked again without the attention cache."""
    messages, outputs = list[Json](), {}
    for turn, topic in enumerate(TOPICS, start=1):
        messages.append({"role": "user", "content": TURN.format(topic)})
        with hub.timing(name := f"turn_{turn}"):
            outputs[name] = await hub.ask(messages, max_tokens=TURN_ANSWER_TOKENS, seed=0)
        messages.append({"role": "assistant", "content": outputs[name]["text"]})
    with hub.timing("turn_8_uncached"):
        again = await hub.ask(messages[:-1], max_tokens=TURN_ANSWER_TOKENS, seed=0, store=False)
    return {
        **{f"{name}_tokens": outputs[name]["input_tokens"] for name in ("turn_1", "turn_8")},
        **{f"{name}_cpu_s": hub.cpu_s[name] for name in ("turn_1", "turn_8", "turn_8_uncached")},
        "turn_8_to_turn_1": hub.cpu_s["turn_8"] / hub.cpu_s["turn_1"],
        "turn_same_as_uncached": float(outputs["turn_8"] == again),
    }
