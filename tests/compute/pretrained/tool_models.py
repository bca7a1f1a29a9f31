"""Tiny models whose templates know tools, and a way to put words into their mouths."""

from pathlib import Path

from tokenizers import AddedToken, Tokenizer

from compute.answers.chat import ChatSkill
from compute.answers.skills import ReadQuestion, canonical, parse_object
from compute.pretrained.bases import open_base
from p2p_aios.types.answers import ModelQuestion, Skill
from tests.compute.pretrained.tiny import END, LLAMA, change, write_pretrained

_FRAME = (
    "{% for tool in tools or [] %}{{ tool.function | tojson }}{% endfor %}"
    "{% for message in messages %}{{ bos_token + message.role[:1] + message.content }}"
    "{% for call in message.tool_calls or [] %}CALL{% endfor %}{{ eos_token }}{% endfor %}"
    "{% if add_generation_prompt %}{{ bos_token }}a{% endif %}"
)
TAGGED = _FRAME.replace(
    "CALL", "{{ '' if loop.first else '\n' }}<call>\n{{ call.function | tojson }}\n</call>"
)
BARE = _FRAME.replace(
    "CALL",
    "{{ '' if loop.first else raise_exception('one call') }}"
    '{"name": "{{ call.function.name }}", "parameters": {{ call.function.arguments | tojson }}}',
)
PYTHONIC = _FRAME.replace(
    "CALL", "<call>{{ call.function.name }}({{ call.function.arguments.values() | join }})"
)
QUESTION = {"role": "user", "content": "Hi"}
CITY = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}
TOOLS = [{"name": "weather", "description": "Looks out.", "parameters": CITY}, {"name": "now"}]


def open_chat(folder: Path, template: str, added=("<call>", "</call>"), **config) -> ChatSkill:
    sizes = {"vocab_size": 258 + len(added), "max_position_embeddings": 1024}
    write_pretrained(folder, LLAMA | sizes | config)
    tokenizer = Tokenizer.from_file(str(folder / "tokenizer.json"))
    tokenizer.add_tokens([AddedToken(name, normalized=False) for name in added])
    tokenizer.save(str(folder / "tokenizer.json"))
    change(folder / "tokenizer_config.json", chat_template=template)
    return ChatSkill(open_base(str(folder)).base, 2)


def begin(skill: ChatSkill, seed=0, **arguments):
    encoded = canonical(read := skill.read({"messages": [QUESTION], **arguments}))
    assert skill.read(parse_object(encoded, "it")) == read
    return skill.begin(
        ReadQuestion(ModelQuestion(Skill.CHAT, b"{}", seed, version=skill.version), read)
    )


def tokens_of(skill: ChatSkill, words: str) -> list[int]:
    return [*skill.pretrained.coder.encode_prompt(words)[1:-1], END]


def may_write(skill: ChatSkill, words: str, **arguments) -> bool:
    grammar = begin(skill, **arguments).grammar
    for token in tokens_of(skill, words):
        if not grammar.allowed[token]:
            return False
        grammar.take(token)
    return True


class Dictation:
    def __init__(self, tokens: list[int]) -> None:
        self._tokens = tokens

    def adjust(self, logits, _tokens):
        return logits

    def choose(self, _logits, place: int) -> int:
        return self._tokens[place]


def write(skill: ChatSkill, words: str | None = None, **arguments):
    """The output, if the model says these words, or else what it likes."""
    writer, shown = skill.open_writer(), ""
    writer.answers[0] = answer = begin(skill, **arguments)
    if words is not None:
        answer.sampling = Dictation(answer.tokens + tokens_of(skill, words))
    while answer.output is None:
        writer.advance()
        assert answer.fault is None
        assert answer.text.startswith(shown)
        shown = answer.text
    return answer.output
