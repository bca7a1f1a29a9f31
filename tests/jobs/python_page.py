"""The examples of the page about jobs from Python, with the tiny models of `inputs`."""

import re

from tests.live.manual import text_of


def list_examples(heading=None):
    page = text_of("computing/python.md", heading)
    page = page.replace("sentence-transformers/all-MiniLM-L6-v2", "encoder")
    page = page.replace("HuggingFaceTB/SmolLM2-135M-Instruct", "decoder")
    return re.findall(r"```python\n(.*?)```", page, re.S)
