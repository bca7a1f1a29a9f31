"""Tiny models with short templates, each of which has the traits of one `Dialect`."""

from compute.pretrained.api import GEMMA_QUOTE, Dialect
from tests.compute.pretrained.tool_models import open_chat

_TURNS = (
    "{% for m in messages %}{{ bos_token + m.role[:1] + m.content }}MORE{{ eos_token }}{% endfor %}"
    "{% if add_generation_prompt %}{{ bos_token }}a{% endif %}"
)
_TEXT_TURNS = _TURNS.replace("MORE", "")
_XML = (
    "{% for tool in tools or [] %}{{ tool.function.description }}"
    "{% for key in tool.function.parameters.properties %}<{{ key }}>{% endfor %}{% endfor %}"
) + _TURNS.replace(
    "MORE",
    "{% for call in m.tool_calls or [] %}<tool_call>\n<function={{ call.function.name }}>\n"
    "{% for key, value in call.function.arguments | items %}"
    "<parameter={{ key }}>\n{{ value }}\n</parameter>\n{% endfor %}</function>\n</tool_call>"
    "{% endfor %}",
)
_GEMMA = (
    "{% for tool in tools or [] %}{{ tool.function.description }}{% endfor %}"
    "{% for m in messages %}{% if m.role == 'tool' %}"
    "{% for earlier in messages %}{% for call in earlier.tool_calls or [] %}"
    "{{ call.function.name + '=' if call.id == m.tool_call_id else '' }}{% endfor %}{% endfor %}"
    "{% endif %}{{ m.content }}"
    "{% for call in m.tool_calls or [] %}<|tool_call>call:{{ call.function.name + '{' }}"
    '{% for key, value in call.function.arguments | items %}{{ key }}:<|"|>{{ value }}<|"|>'
    "{% endfor %}}<tool_call|>{% endfor %}{{ '<turn|>\\n' }}{% endfor %}"
)
TEMPLATES = {
    Dialect.QWEN_XML: (_XML, ["<tool_call>", "</tool_call>"]),
    Dialect.GEMMA4: (_GEMMA, ["<|tool_call>", "<tool_call|>", GEMMA_QUOTE]),
    Dialect.SMOLLM3: (
        "{% for tool in xml_tools or [] %}{{ tool | string }}<tool_call></tool_call>{% endfor %}"
        + _TEXT_TURNS,
        ["<tool_call>", "</tool_call>"],
    ),
    Dialect.PHI4_MINI: (
        "{# <|tool_call|><|/tool_call|> #}" + _TURNS.replace("MORE", "{{ m.tools or '' }}"),
        ["<|tool_call|>", "<|/tool_call|>"],
    ),
    Dialect.GRANITE: (
        "{% if tools %}<|tool_call|>{{ tools | tojson }}{% endif %}" + _TEXT_TURNS,
        ["<|tool_call|>"],
    ),
}


def open_dialect(folder, dialect, version=5):
    skill = open_chat(folder, *TEMPLATES[dialect])
    skill.version = version
    return skill
