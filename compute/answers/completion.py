"""Continues a text with a decoder, without a chat template."""

from compute.answers.chat import WritingSkill, writing_options
from compute.answers.samplers import SAMPLERS
from compute.answers.skills import (
    COUNT,
    TEXT,
    Json,
    ReadQuestion,
    arguments_schema,
    array,
    check_names,
    is_exact_number,
    malformed,
)
from compute.answers.writing import GrowingAnswer
from p2p_aios.types.answers import Skill


class CompleteSkill(WritingSkill):
    skill = Skill.COMPLETE
    description = "Continues a text."
    input_schema = arguments_schema(
        {
            "prompt": {"anyOf": [TEXT, array(COUNT)]},
            "echo": {"type": "boolean", "default": False},
            **writing_options(tokens_min=0, tokens=16, alternatives_max=5),
            **SAMPLERS,
        },
        ["prompt"],
    )

    def read(self, arguments: Json) -> Json:
        check_names(arguments, self.input_schema["properties"])
        prompt, echo = arguments.get("prompt"), arguments.get("echo")
        if isinstance(prompt, list) and all(is_exact_number(n) and not n % 1 for n in prompt):
            prompt = list(map(int, prompt))
        elif not isinstance(prompt, str):
            raise malformed("`prompt` must be a text, or a list of numbers of tokens", "prompt")
        if not isinstance(echo, bool | None):
            raise malformed("`echo` must be true or false", "echo")
        return {"prompt": prompt, **({"echo": True} if echo else {}), **self._options(arguments)}

    def from_text(self, text: str) -> Json:
        return {"prompt": text}

    def begin(self, asked: ReadQuestion) -> GrowingAnswer:
        coder, prompt = self.pretrained.coder, asked.arguments["prompt"]
        is_text = isinstance(prompt, str)
        if not len(tokens := coder.encode_prompt(prompt) if is_text else prompt):
            raise malformed("`prompt` is empty", "prompt")
        answer = self._follow(tokens, asked, "prompt")
        decoded = coder.decode_more(answer.tokens, 0, is_end=is_text)
        answer.prompt_chars = len(decoded)
        if "echo" in asked.arguments:
            answer.echo = prompt if is_text else decoded
        return answer
