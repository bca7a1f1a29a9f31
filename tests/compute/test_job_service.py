"""What a caller of `job.run` cannot make the node open."""

import pytest

from compute.batch.api import choose_model
from compute.service.models import ServedModels
from compute.service.rows import check_input
from compute.service.trainings import name_options
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.tiny import write_image_model
from tests.rpc.serving import serving


async def test_a_name_leads_only_to_what_the_operator_has_listed(tmp_path):
    allowed = AllowedBases(("maker/*", "other/one@v1", "/models/own"))
    async with serving() as served, Client(served.url) as client:
        models = ServedModels(client, allowed, tmp_path)
        resolved = [await models.resolve(name, print) for name in ("maker/a", "other/one", "own")]
        assert resolved == ["maker/a", "other/one@v1", "/models/own"]
        for name in (
            "maker/a@refs/pr/1",
            "maker/..",
            "maker/*",
            "other/two",
            "/models",
            "s3://a/b",
        ):
            with pytest.raises(Invalid, match=r"unknown_model.*only maker/\*, other/one, own"):
                await models.resolve(name, print)


@pytest.mark.parametrize("advice", ["; --price 0.5 would do", ", so raise --price"])
def test_a_caller_is_not_told_to_change_the_price(advice):
    told = name_options(f"it failed; a worker asks for more{advice}")
    assert told == "it failed; a worker asks for more; only `aios job run` can choose a price"


def test_rows_cannot_name_images_on_the_disk_of_the_node(tmp_path):
    chosen = choose_model("embed", write_image_model(tmp_path / "model"))
    (tmp_path / "input").write_text("file\nphoto.png\n")
    with pytest.raises(Invalid, match="takes no images"):
        check_input(tmp_path / "input", chosen, 100)
