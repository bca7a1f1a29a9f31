"""Measure how fast the data pump reads a table, and beside it other programs.

A row has two numbers, an amount, a time and two texts. All write compressed files. connectorx with
pyarrow writes Parquet, too, but without a snapshot, a journal, exact amounts or CIDs. Both
connectorx and dlt are installed into an environment of their own. If this is not possible, their
figures are missing.

`cpu_s` is processor time, with that of the PostgreSQL server. It hardly depends on what else the
machine does; `s` does. Figures are medians of runs in turns. `ratio` compares each run with
ours in the same turn, so it holds on a busy machine, too.
"""

import os
import resource
import sqlite3
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import testnet.lab.bench.peers
from p2p_aios.errors import Unavailable
from p2p_aios.pump.addresses import DataAddress, parse_place
from p2p_aios.pump.intake import start_intake
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.source import require_libraries
from p2p_aios.system.children import child_environment
from testnet.lab.bench import Measured
from testnet.lab.bench.data.databases import find_postgres, serve_postgres
from testnet.lab.bench.environments import make_environment, run_program

ROWS: Final = 500_000
REPEATS: Final = 5
PASSWORD: Final = "bench"
OTHERS: Final = (
    *("dlt[parquet]==1.31.0", "sqlalchemy==2.1.9"),
    *("connectorx==0.4.6", "psycopg2-binary==2.9.13"),
)
OWN: Final = ("postgres", "sqlite")
"""Our runs. The name of another program's run ends with that of ours."""
Taken = tuple[float, float]
"""Processor time and time of a run, in seconds."""
SETTLE_S: Final = 0.3
"""Time for the processes of the server to end, so that their processor time is known."""
TABLE: Final = """
CREATE TABLE orders AS SELECT i::bigint AS id, (i::bigint * 7919 % 1000)::int AS shop,
  (i::bigint * 104729 % 1000000 / 100.0)::numeric(12, 2) AS amount,
  'customer ' || i % 99991 AS name,
  timestamptz '2024-01-01' + i * interval '3 s' AS at,
  CASE WHEN i % 5 > 0 THEN substr(repeat('the quick brown fox ', 3), 1, i % 50) END AS note
FROM generate_series(1, {rows}) AS i;
ALTER TABLE orders ADD PRIMARY KEY (id);
ANALYZE orders"""


def measure(
    environments: Path | None = None,
    report: Callable[[str], None] = lambda _: None,
    rows: int = ROWS,
) -> Measured:
    """Returns (figures, peers) for a table with this many rows.

    environments: folder in which the other programs are installed, and stay installed. None means a
    temporary one. report: is told each step, and why a program is missing.

    Raises Invalid(`pump_not_installed`), Unavailable(`database_missing`).
    """
    require_libraries()
    report(f"filling PostgreSQL and SQLite with {rows:,} rows")
    with tempfile.TemporaryDirectory(prefix="aios-bench-pump-") as name, _filled(rows) as place:
        folder = Path(name)
        database = folder / "orders.db"
        _write_sqlite(place, database)
        runs: dict[str, Callable[[Path], object]] = {
            "postgres": lambda out: _pump(place, out),
            "pg_dump_postgres": lambda out: _pg_dump(place, out),
            "sqlite": lambda out: _pump(parse_place(str(database)), out),
            "sqlite3_sqlite": lambda out: _sqlite3(database, out),
        }
        timers = {each: partial(_time, run, place) for each, run in runs.items()}
        report("preparing connectorx and dlt; a new installation takes a minute or more")
        try:
            python = make_environment((environments or folder) / "dlt", OTHERS)
            timers["connectorx_postgres"] = partial(_time_connectorx, python, place)
            timers["dlt_postgres"] = partial(_time_dlt, python, place)
        except Unavailable as error:
            report(f"without connectorx and dlt: {error.message}")
        turns = list(_take_turns(timers, folder, report))
    found = summarize(turns)
    figures = {each: found.pop(each) for each in list(found) if each.split("_")[0] in OWN}
    return {"rows": float(rows), **figures}, found


def _take_turns(
    timers: Mapping[str, Callable[[Path], Taken]], folder: Path, report: Callable[[str], None]
) -> Iterator[dict[str, Taken]]:
    """Run all programs, again and again. folder: gets what they write."""
    left = dict(timers)
    for turn in range(REPEATS):
        taken = {}
        # Whoever comes first finds other caches than the last one.
        for each in list(left)[:: -1 if turn % 2 else 1]:
            try:
                taken[each] = left[each](folder / f"{each}-{turn}")
            except Unavailable as error:
                if each in OWN:
                    raise
                # A program that hangs would cost its whole time-out in each turn.
                del left[each]
                report(f"without {each}: {error.message}")
            else:
                report(f"turn {turn + 1} of {REPEATS}: {each} took {taken[each][1]:.2f} s")
        yield taken


def summarize(turns: Sequence[Mapping[str, Taken]]) -> dict[str, float]:
    """Medians of all runs, and of their ratios to ours in the same turn."""
    found = {}
    for each in dict.fromkeys(name for turn in turns for name in turn):
        own = next(name for name in OWN if each.endswith(name))
        runs = [(turn[each], turn[own]) for turn in turns if each in turn]
        for place, unit in enumerate(("cpu_", "")):
            found[f"{each}_{unit}s"] = statistics.median(run[place] for run, _ in runs)
            ratios = (run[place] / ours[place] for run, ours in runs)
            found[f"{each}_{unit}ratio"] = statistics.median(ratios)
    return found


@contextmanager
def _filled(rows: int) -> Iterator[DataAddress]:
    import psycopg

    with serve_postgres(PASSWORD) as address:
        place = replace(parse_place(address), secret=PASSWORD)
        with psycopg.connect(address, password=PASSWORD, autocommit=True) as connection:
            for order in TABLE.format(rows=rows).split(";"):
                connection.execute(order)
        yield place


def _time(run: Callable[[Path], object], place: DataAddress, out: Path) -> Taken:
    start, used = time.perf_counter(), _own_cpu_s() + _server_cpu_s(place)
    run(out)
    end = time.perf_counter()
    time.sleep(SETTLE_S)
    return _own_cpu_s() + _server_cpu_s(place) - used, end - start


def _time_connectorx(python: Path, place: DataAddress, out: Path) -> Taken:
    return _time_other(python, place, out, "connectorx_pump", _address(place))


def _time_dlt(python: Path, place: DataAddress, out: Path) -> Taken:
    plain = f"postgresql+psycopg2://{place.user}:{PASSWORD}@/{place.database}?host={place.host}"
    return _time_other(python, place, out, "dlt_pump", plain, _address(place))


def _address(place: DataAddress) -> str:
    """For connectorx."""
    host = place.host.replace("/", "%2F")
    return f"postgresql://{place.user}:{PASSWORD}@{host}/{place.database}"


def _time_other(python: Path, place: DataAddress, out: Path, name: str, *arguments: str) -> Taken:
    """Run a module of `testnet.lab.bench.peers`. The start of the program does not count."""
    out.mkdir()
    # Its environment sees only this one package of ours.
    (out / "peers").symlink_to(Path(*testnet.lab.bench.peers.__path__))
    variables = {"PYTHONPATH": str(out), "RUNTIME__DLTHUB_TELEMETRY": "false", "HOME": str(out)}
    command = (str(python), "-m", f"peers.{name}", *arguments, str(out))
    used = _server_cpu_s(place)
    printed = run_program(command, variables, out).printed
    time.sleep(SETTLE_S)
    return printed["cpu_s"] + _server_cpu_s(place) - used, printed["s"]


def _own_cpu_s() -> float:
    """Processor time of this process and its children that have ended."""
    own = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return sum(each.ru_utime + each.ru_stime for each in own)


def _server_cpu_s(place: DataAddress) -> float:
    """Processor time of the server, with its processes that have ended."""
    server = (Path(place.host) / "data" / "postmaster.pid").read_text().split()[0]
    fields = Path("/proc", server, "stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def _pump(place: DataAddress, out: Path) -> None:
    start_intake(place, PumpOrder(place.text), out, 2, lambda *_: None)


def _write(rows: Any, out: Path) -> None:
    import pyarrow.parquet as pq

    pq.write_table(rows, out, compression="zstd", compression_level=1, use_dictionary=False)


def _pg_dump(place: DataAddress, out: Path) -> None:
    subprocess.run(
        [
            *(str(find_postgres() / "pg_dump"), "-Fc", "-f", str(out)),
            *("-h", place.host, "-U", place.user, place.database),
        ],
        env=child_environment() | {"PGPASSWORD": PASSWORD},
        check=True,
    )


def _sqlite3(database: Path, out: Path) -> None:
    import pyarrow as pa

    with closing(sqlite3.connect(database)) as connection:
        cursor = connection.execute("SELECT * FROM orders")
        names = [each[0] for each in cursor.description]
        columns = zip(*cursor.fetchall(), strict=True)
        _write(pa.table([pa.array(column) for column in columns], names), out)


def _write_sqlite(place: DataAddress, database: Path) -> None:
    """The same table in SQLite. Amounts are REAL there."""
    import psycopg

    query = "SELECT id, shop, amount::float8, name, at::text, note FROM orders"
    with (
        psycopg.connect(place.text, password=PASSWORD) as source,
        closing(sqlite3.connect(database)) as connection,
        connection,
    ):
        connection.execute(
            "CREATE TABLE orders (id INTEGER PRIMARY KEY, shop INT, amount REAL, name TEXT, "
            "at TEXT, note TEXT)"
        )
        connection.executemany(
            "INSERT INTO orders VALUES (?, ?, ?, ?, ?, ?)", source.execute(query)
        )
