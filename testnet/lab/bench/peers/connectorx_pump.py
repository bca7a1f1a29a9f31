"""Reads a table of PostgreSQL with connectorx: `python -m peers.connectorx_pump ADDRESS FOLDER`.

It writes the rows with pyarrow. It prints a line of JSON with the processor time and the time of
the run, without the start of the program.
"""

import json
import sys
import time

import connectorx
import pyarrow.parquet as pq


def copy_orders(address: str, folder: str) -> None:
    rows = connectorx.read_sql(address, "SELECT * FROM orders", return_type="arrow")
    pq.write_table(
        rows, f"{folder}/orders", compression="zstd", compression_level=1, use_dictionary=False
    )


if __name__ == "__main__":
    start_s, used_s = time.perf_counter(), time.process_time()
    copy_orders(*sys.argv[1:])
    taken = {"cpu_s": time.process_time() - used_s, "s": time.perf_counter() - start_s}
    print(json.dumps(taken))
