"""Tokens per second of a chat through a hub, beside those of `aios model chat`.

The latter is its `Assistant`, in this process. Both get the same prompts and seeds, in turns. A
time includes reading the prompt, but not loading the model. The `Assistant` keeps what a prompt has
in common with the one before it, such as the template's system message. A hub reads all of it.
"""

import time
from collections import Counter
from pathlib import Path
from typing import Final

import httpx
import trio

from compute.answers.skills import Json
from compute.sdk.agents import name_after
from compute.sdk.pretrained import Assistant, TokenSampling
from testnet.demo.servers import serving_agents
from testnet.lab.bench.scratch import scratch_testnet

TOPICS: Final = ("the sea", "a forest", "a train", "winter", "a city", "a dog", "bread", "the moon")
"""There is one chat about each."""
TEMPERATURE: Final = 1.5
"""So high that a model which was tuned for short answers gives long ones, too."""
TOKENS_MAX: Final = 96
ANSWER_S_MAX: Final = 600.0


async def measure_chat(folder: Path) -> dict[str, float]:
    """folder: of a fine-tuned chat model. Raises as `Assistant` and `serving`."""
    assistant, folder = Assistant(folder), folder.resolve()
    chats: list[Json] = [
        {
            "model": name_after(folder.name),
            "messages": [{"role": "user", "content": f"Write a long story about {topic}."}],
            "temperature": TEMPERATURE,
            "seed": seed,
            "max_tokens": TOKENS_MAX,
        }
        for seed, topic in enumerate(TOPICS, start=1)
    ]
    with scratch_testnet(1) as (layout, plan):  # for its key and its folder; it does not run
        async with (
            serving_agents(layout, plan, folder) as hub,
            httpx.AsyncClient(base_url=hub.url, trust_env=False, timeout=ANSWER_S_MAX) as http,
        ):
            return await _compare(assistant, http, chats)


async def _compare(
    assistant: Assistant, http: httpx.AsyncClient, chats: list[Json]
) -> dict[str, float]:
    async def ask_hub(chat: Json, said: dict[int, tuple[str, int]]) -> None:
        answer = (await http.post("/v1/chat/completions", json=chat)).raise_for_status().json()
        text = answer["choices"][0]["message"]["content"]
        said[chat["seed"]] = text, answer["usage"]["completion_tokens"]

    def ask_directly(chat: Json) -> tuple[str, int]:
        sampling = TokenSampling(TEMPERATURE, 1.0, chat["seed"])
        answer = assistant.answer(chat["messages"], sampling, chat["max_tokens"])
        return answer.text, len(answer.tokens)

    warming = chats[-1] | {"max_tokens": 4}
    await ask_hub(warming, {})
    ask_directly(warming)
    alone: dict[int, tuple[str, int]] = {}
    together: dict[int, tuple[str, int]] = {}
    direct, spent_ns = {}, Counter[str]()
    for chat in chats:
        begun_ns = time.perf_counter_ns()
        direct[chat["seed"]] = ask_directly(chat)
        spent_ns["direct"] += (between_ns := time.perf_counter_ns()) - begun_ns
        await ask_hub(chat, alone)
        spent_ns["alone"] += time.perf_counter_ns() - between_ns
    begun_ns = time.perf_counter_ns()
    async with trio.open_nursery() as nursery:
        for chat in chats:
            nursery.start_soon(ask_hub, chat, together)
    spent_ns["together"] = time.perf_counter_ns() - begun_ns
    tokens = {
        way: sum(count for _, count in said.values())
        for way, said in {"direct": direct, "alone": alone, "together": together}.items()
    }
    rates = {way: 1e9 * count / spent_ns[way] for way, count in tokens.items()}
    return {
        "chat_tokens": tokens["alone"],
        "chat_tokens_per_s": rates["alone"],
        "model_chat_tokens_per_s": rates["direct"],
        "chat_to_model_chat": rates["alone"] / rates["direct"],
        "chat_batch_tokens_per_s": rates["together"],
        "chat_same_in_batch": float(alone == together),
        "chat_same_as_model_chat": float(alone == direct),
    }
