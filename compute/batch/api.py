"""The front door for the files and the model of a batch."""

from compute.batch.embedding_requests import choose_request_reader, keep_request_ids
from compute.batch.entries import read_entries, rebuild_results, without_message
from compute.batch.models import (
    ROW_WORK_PER_S,
    ChosenModel,
    choose_model,
    image_work,
    result_bytes,
    row_work,
)
from compute.batch.openai_files import ENDPOINTS, check_requests, compare_downloads, split_output
from compute.batch.reading import BROKEN_LINE, InputRow, read_rows
from compute.batch.record import (
    RECORD_SUFFIX,
    BatchRecord,
    ReadingOptions,
    RecordedPart,
    RequestReader,
    identify_batch,
    read_record,
    read_record_and_readers,
    write_record,
)
from compute.batch.writing import WrittenOutput, check_output, write_output
