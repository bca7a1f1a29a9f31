"""The front door for the files and the model of a batch, and for writing a task."""

from compute.batch.blocks import InputRow, Questions, RowBlock, RowError, encode_row, gather_rows
from compute.batch.broken_texts import find_broken_texts, mark_broken_texts
from compute.batch.calculating import choose_model
from compute.batch.column_rows import ColumnRows
from compute.batch.columns import (
    ClassColumns,
    DecidingColumns,
    NumberColumns,
    ResultColumns,
    VectorColumns,
    float_result,
    predicted_cells,
    read_threshold,
)
from compute.batch.entries import read_entries, without_message
from compute.batch.files import (
    answer_own,
    check_output,
    pair_blocks,
    read_blocks,
    read_rows,
    rebuild_results,
    write_blocks,
)
from compute.batch.key_file import (
    KEY_SUFFIX,
    name_key,
    read_key,
    read_recorded_key,
    seal_key,
    unseal_key,
    write_key,
)
from compute.batch.openai_files import ENDPOINTS, check_requests, compare_downloads, split_output
from compute.batch.parts import EvenResults, RowResult
from compute.batch.progress import counting_passes, following_passes, named_pass, tell_share
from compute.batch.reading import BROKEN_LINE, BROKEN_TEXT, OpenedTable, TableInput
from compute.batch.record import (
    RECORD_SUFFIX,
    JobRecord,
    ReadingOptions,
    RecordedPart,
    RequestReader,
    partial_name,
)
from compute.batch.record_file import (
    identify_batch,
    open_recorded,
    read_record,
    write_record,
)
from compute.batch.sequences import PieceReader, join_pieces
from compute.batch.sources import BatchSources, has_shards, hash_source, name_sources, open_sources
from compute.batch.task import BYTE_WORK, FRAME_BYTES, ROW_WORK_PER_S, RowTask, TableTask
from compute.batch.writing import ROW_MISSING, AnsweredBlocks, WrittenOutput
