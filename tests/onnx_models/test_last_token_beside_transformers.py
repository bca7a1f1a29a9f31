"""The pooling of the last token needs no graph: a decoder in safetensors has it too."""

import numpy as np
import pytest

from compute.batch.api import choose_model
from tests.compute.pretrained.tiny import END
from tests.jobs.test_last_token import CONTEXT, TEXTS, embed, write_embedder


@pytest.mark.parametrize(("is_bare", "is_tied"), [(True, True), (True, False), (False, False)])
def test_it_gives_what_transformers_gives_whatever_the_other_rows(tmp_path, is_bare, is_tied):
    write_embedder(tmp_path, is_bare=is_bare, tie_word_embeddings=is_tied)
    name = str(tmp_path)
    torch, transformers = pytest.importorskip("torch"), pytest.importorskip("transformers")
    model = transformers.AutoModel.from_pretrained(name, dtype=torch.float32)
    tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_file=f"{name}/tokenizer.json")
    vectors = embed(task := choose_model("embed", name), TEXTS)
    for text, vector in zip(TEXTS, vectors, strict=True):
        tokens = tokenizer(text, truncation=True, max_length=CONTEXT)["input_ids"]
        assert tokens[-1] == END
        last = model(torch.tensor([tokens])).last_hidden_state[0, -1].detach()
        np.testing.assert_allclose(vector, last / last.norm(), atol=1e-5)
        assert embed(task, [text])[0].tobytes() == vector.tobytes()
