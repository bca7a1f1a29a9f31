"""Small tokenizers as GGUF's metadata has them, odd texts, and llama.cpp as their oracle."""

from functools import cache
from itertools import pairwise, product
from random import Random

import gguf
import numpy as np

from compute.pretrained.text import BYTE_OF
from testnet.lab.bench.gguf.peer import open_library

G = "tokenizer.ggml."
ADDED = {"<unk>": 2, "<s>": 3, "</s>": 3, "<|im_end|>": 1, "<call>": 4, "café au": 4, "[PAD6]": 5}
PIECES = [
    *"aaabbAB   \n\n\r\t\v\0\x1c\x85\xa0\u2003\u3000\u200d\u0301'./!<>_$120²٣éÉßſǅ中あ한я▁😀",
    *("'s", "'S", "'LL", "'re", "'Ve", "'d", "'m", "'t", "\r\n", "    ", "12012", "ab", *ADDED),
]
TEMPLATE = "{% for m in messages %}<call>{{ m.content }}{{ eos_token }}{% endfor %}"
_LETTER_OF = {byte: letter for letter, byte in BYTE_OF.items()}


def odd_texts(count, pieces=PIECES):
    random = Random(0)
    return ["".join(random.choices(pieces, k=number % 24)) for number in range(count)]


def metadata_of(name, **changes):
    """name: of a pre-tokenizer, `spm` or `gemma4`. changes: None removes a key."""
    others = {"spm": _sentence_pieces, "gemma4": _character_pairs}
    own = others[name]() if name in others else _byte_pairs() | {"pre": name}
    values = {"bos_token_id": 1, "eos_token_id": 2} | own | changes
    named = {G + key: value for key, value in values.items() if value is not None}
    return named | {"tokenizer.chat_template": TEMPLATE}


def open_in_llama_cpp(metadata, path):
    """Its vocabulary, from a file without tensors."""
    writer = gguf.GGUFWriter(path, "llama")
    for key, value in metadata.items():
        if type(value) is int:
            writer.add_uint32(key, value)
        else:
            value = value.tolist() if isinstance(value, np.ndarray) else value
            writer.add_key_value(key, value, gguf.GGUFValueType.get_type(value))
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.close()
    api = open_library()
    settings = api.llama_model_default_params()
    settings.vocab_only = True
    model = api.llama_model_load_from_file(bytes(path), settings)
    assert model
    return api.llama_model_get_vocab(model)


@cache
def _byte_pairs():
    """Any two bytes of the texts merge, so each wrong end of a word can show."""
    letters = [_LETTER_OF[byte] for byte in "".join(odd_texts(500)).encode()]
    pairs = sorted({*pairwise(letters), *product(["a", "ab", "Ġ", "ĠĠ"], repeat=2)})
    pairs = Random(1).choices(pairs, k=4 * len(pairs))
    plain = [*BYTE_OF, *sorted({*map("".join, pairs)}), "120"]  # No merge gives the last.
    return _listed("gpt2", dict.fromkeys(plain, 1)) | {"merges": list(map(" ".join, pairs))}


@cache
def _sentence_pieces():
    """Many have equal scores, as the runs of spaces have in Llama 2."""
    runs = ["".join(run) for length in range(4) for run in product("ab1", repeat=length)]
    plain = [*["▁" * spaces + run for spaces in range(5) for run in runs][1:], "中", "<s"]
    own = _listed("llama", {f"<0x{byte:02X}>": 6 for byte in range(256)} | dict.fromkeys(plain, 1))
    return own | {"scores": np.float32(Random(1).choices(range(4), k=len(own["tokens"])))}


@cache
def _character_pairs():
    """Merges reach across spaces. One run of line feeds is a token that no merge gives."""
    pairs = Random(1).sample([*product(["a", "b", "ab", "▁", "▁▁", "中", "\r"], repeat=2)], k=49)
    plain = [*"ab▁中\r\n", "\n\n", *sorted({*map("".join, pairs)})]
    types = {f"<0x{byte:02X}>": 6 for byte in range(256)} | dict.fromkeys(plain, 1)
    own = _listed("gemma4", types | {"</s>": 1, "<turn|>": 3, "<|tool_response>": 4, "<eos>": 3})
    eos = own["tokens"].index("<eos>")
    return own | {"merges": list(map(" ".join, pairs)), "add_bos_token": False, "eos_token_id": eos}


def _listed(model, types):
    types = ADDED | types
    return {"model": model, "tokens": list(types), "token_type": np.int32(list(types.values()))}
