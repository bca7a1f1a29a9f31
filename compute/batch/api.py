"""The front door for the files and the model of a batch, and for writing a task."""

from compute.batch.calculating import choose_model
from compute.batch.columns import (
    NumberColumns,
    ResultColumns,
    VectorColumns,
    float_result,
    predicted_cells,
    read_threshold,
)
from compute.batch.entries import read_entries, without_message
from compute.batch.files import check_output, read_rows, rebuild_results, write_output
from compute.batch.legacy import ChosenModel
from compute.batch.openai_files import ENDPOINTS, check_requests, compare_downloads, split_output
from compute.batch.parts import RowResult
from compute.batch.reading import (
    BROKEN_LINE,
    InputRow,
    OpenedTable,
    Questions,
    RowError,
    encode_row,
)
from compute.batch.record import JobRecord, ReadingOptions, RecordedPart, RequestReader
from compute.batch.record_file import (
    RECORD_SUFFIX,
    identify_batch,
    open_recorded,
    read_record,
    write_record,
)
from compute.batch.task import ROW_WORK_PER_S, RowTask, TableTask
from compute.batch.writing import WrittenOutput
