"""Reads a table of PostgreSQL with dlt: `python -m peers.dlt_pump ADDRESS HOST FOLDER`.

It uses connectorx, which is the fastest of dlt's ways to read. It prints a line of JSON with the
processor time and the time of the run, without the start of the program.
"""

import json
import sys
import time

import dlt
from dlt.sources.sql_database import sql_table


def copy_orders(address: str, direct: str, folder: str) -> None:
    """address: for SQLAlchemy. direct: for connectorx."""
    table = sql_table(
        credentials=address,
        table="orders",
        backend="connectorx",
        backend_kwargs={"conn": direct, "return_type": "arrow_stream"},
    )
    pipeline = dlt.pipeline(
        "orders",
        pipelines_dir=f"{folder}/pipelines",
        destination=dlt.destinations.filesystem(f"{folder}/files"),
        dataset_name="orders",
    )
    pipeline.run(table, loader_file_format="parquet")


if __name__ == "__main__":
    start_s, used_s = time.perf_counter(), time.process_time()
    copy_orders(*sys.argv[1:])
    taken = {"cpu_s": time.process_time() - used_s, "s": time.perf_counter() - start_s}
    print(json.dumps(taken))
