import pytest

from compute.hub.following import open_served_base
from tests.compute.pretrained.tiny import LLAMA, write_pretrained


@pytest.fixture(scope="session")
def chat(tmp_path_factory):
    """A pretrained model that knows no tools, and has room for them."""
    folder = tmp_path_factory.mktemp("acting") / "chat"
    return open_served_base(
        str(write_pretrained(folder, LLAMA | {"max_position_embeddings": 2048}))
    )
