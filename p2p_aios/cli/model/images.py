"""What `aios model predict` and `score` do for a model of images."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from compute.export.image_results import ImageRun
from compute.export.image_rows import named_images, table_images
from compute.export.model import TrainedModel
from compute.features.document import ImageFeature
from compute.planning.tables import open_table
from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.progress import open_row_progress
from p2p_aios.tables.options import TableOptions


@contextmanager
def open_run(
    model: TrainedModel, feature: ImageFeature, source: Path, options: TableOptions, has_bar: bool
) -> Iterator[ImageRun]:
    """source: a folder, an image, or a table of paths."""
    with ExitStack() as stack:
        if (images := named_images(feature, source)) is None:
            loaded = stack.enter_context(open_table(source, options, warn, model.features))
            images = table_images(feature, loaded.table, source.parent)
        bar = stack.enter_context(open_row_progress("images")) if has_bar else lambda *_: None
        yield ImageRun(model, images, warn, bar)
