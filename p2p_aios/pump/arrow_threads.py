"""Prepares pyarrow for a sandbox, where it can start no thread and load no module."""

from io import BytesIO


def start_arrow() -> None:
    """Read a small file, so that everything is there that reading needs."""
    import pyarrow as pa
    import pyarrow.compute
    import pyarrow.parquet as pq

    pa.set_cpu_count(1)
    pa.set_io_thread_count(1)
    file = BytesIO()
    # `pa.table` would load pandas, which takes longer than all the rest.
    rows = pa.RecordBatch.from_arrays([pa.nulls(1, pa.string())], ["word"])
    pq.write_table(pa.Table.from_batches([rows]), file)
    for batch in pq.ParquetFile(file).iter_batches():
        batch.column("word").value_counts().to_pylist()
