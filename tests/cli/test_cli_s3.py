"""Tables and datasets in S3, on a real server."""

import os
import shutil
import socket
import sqlite3
import subprocess
import sys
from contextlib import closing
from random import Random

import pytest
from pyarrow.fs import FileSelector

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.pump.s3_store import S3Store
from p2p_aios.tables import s3
from tests.s3_server import ACCESS_KEY, SECRET_KEY, point_at
from tests.s3_server import bucket as bucket
from tests.s3_server import s3_server as s3_server

pytestmark = pytest.mark.slow
TABLE = b'"id","name"\n' + b"".join(b'%d,"n%d"\n' % (n, n) for n in range(10, 40))


def put(name, data, **options):
    with s3.uploading(name, **options) as path:
        path.write_bytes(data)
    return name


def get(name):
    with s3.local_copy(name) as path:
        return path.read_bytes()


def test_a_write_is_whole_or_absent(bucket, monkeypatch):
    def interrupt(source, target, _):
        target.write(source.read(2))
        raise KeyboardInterrupt

    data = Random(0).randbytes(11 << 20)
    name = put(f"{bucket}/Köln + 50%.csv.gz", data)
    with pytest.raises(Invalid, match="file_exists"):
        put(name, b"other", overwrite=False)
    for target in (name, f"{bucket}/new.csv"):
        with monkeypatch.context() as patch:
            patch.setattr(shutil, "copyfileobj", interrupt)
            with pytest.raises(KeyboardInterrupt):
                put(target, b"other")
    assert get(name) == data
    with s3.open_s3(bucket) as (files, key):
        assert [f"s3://{file.path}" for file in files.get_file_info(FileSelector(key))] == [name]
    with pytest.raises(Invalid, match="is a prefix"):
        get(bucket)
    assert get(put(name, b"")) == b""


def test_an_object_that_changes_while_it_is_read_is_refused(bucket, tmp_path):
    name = put(f"{bucket}/a.csv", b"old")
    with pytest.raises(Unavailable, match="file_changed"):
        s3.download(name, tmp_path / "a.csv", lambda _: put(name, b"new"))


def test_a_table_comes_back_through_an_interrupted_dataset(run, home, bucket, monkeypatch):
    take, taken = S3Store.take, []

    def fail_once(*arguments):
        taken.append(arguments)
        if len(taken) == 2:
            raise Unavailable("s3_silent", "gone")
        take(*arguments)

    monkeypatch.setattr(S3Store, "take", fail_once)
    source, dataset, out = put(f"{bucket}/a.csv", TABLE), f"{bucket}/set", f"{bucket}/b.parquet"
    first = run("pump", "in", source, dataset, "--part-rows", "10", "--jobs", "1")
    assert f"aios pump resume {dataset}" in first.err
    assert run("--json", "pump", "status", dataset).json["progress"] == "interrupted"
    assert "dataset_missing" in run("pump", "out", dataset, out).err
    assert run("pump", "resume", dataset).code == 0
    assert f"no unfinished pump for {dataset}" in run("pump", "resume", dataset).err
    assert list((home / "pump").iterdir()) == []
    assert run("--json", "pump", "status", dataset + "/").json["progress"] == "complete"
    assert run("--json", "pump", "verify", dataset).json["rows"] == 30
    assert f"{dataset} already holds" in run("pump", "in", source, dataset).err
    assert run("pump", "out", dataset, out).code == 0
    back = put(f"{bucket}/c.csv", b"mine")
    assert "table_exists" in run("pump", "copy", out, back).err
    assert get(back) == b"mine"
    assert run("pump", "copy", out, back, "--if-exists", "replace").code == 0
    assert get(back) == TABLE


def test_a_dataset_grows(run, bucket, tmp_path):
    for rows in (1, 2):
        with closing(sqlite3.connect(path := str(tmp_path / "a.db"))) as database, database:
            database.execute("CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY)")
            database.execute("INSERT INTO t VALUES (?)", [rows])
        assert run("pump", "in", path, bucket, "--since", "id").code == 0
        assert run("--json", "pump", "verify", bucket).json["rows"] == rows


def test_the_dataset_of_a_faster_pump_stays(run, bucket, monkeypatch):
    take, manifest = S3Store.take, f"{bucket}/manifest.json"
    monkeypatch.setattr(S3Store, "take", lambda *own: (take(*own), put(manifest, b"theirs")))
    assert "dataset_exists" in run("pump", "in", put(f"{bucket}/a.csv", TABLE), bucket).err
    assert get(manifest) == b"theirs"


@pytest.mark.parametrize(
    ("name", "variables", "words"),
    [
        ("tables/no.csv", {}, "no object s3://tables/no.csv"),
        ("nothing/a.csv", {}, "no bucket nothing"),
        ("tables", {}, "data_address_wrong"),
        ("tables/a.db", {}, "data_address_wrong"),
        (f"me:{SECRET_KEY}/x@tables/a.csv", {}, "password_in_address"),
        (f"tables/a.csv?X-Amz-Signature={SECRET_KEY}", {}, "password_in_address"),
        ("tables/a.csv", {"AWS_SECRET_ACCESS_KEY": SECRET_KEY + "x"}, "ACCESS_DENIED"),
        ("tables/a.csv", {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, "ACCESS_DENIED"),
        ("tables/a.csv", {"AWS_PROFILE": "nobody"}, "no AWS profile"),
        ("tables/a.csv", {"AWS_ENDPOINT_URL_S3": "http://127.0.0.1:{}"}, "s3_silent"),
    ],
)
def test_errors_say_what_is_missing(run, bucket, monkeypatch, name, variables, words):
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        for variable, value in variables.items():
            monkeypatch.setenv(variable, value.format(deaf.getsockname()[1]))
        ran = run("pump", "copy", f"s3://{name}", f"{bucket}/b.csv")
    assert words in ran.err
    assert SECRET_KEY not in ran.out + ran.err


def test_a_profile_gives_the_credentials(bucket, tmp_path):
    """In a process of its own: the AWS SDK reads the profiles once."""
    (path := tmp_path / "credentials").write_text(
        f"[lab]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n"
    )
    env = {name: value for name, value in os.environ.items() if "ACCESS_KEY" not in name}
    env |= {"AWS_PROFILE": "lab", "AWS_SHARED_CREDENTIALS_FILE": str(path)}
    code = f"from p2p_aios.tables import s3; print(s3.exists({put(f'{bucket}/a.csv', TABLE)!r}))"
    assert subprocess.check_output([sys.executable, "-c", code], env=env) == b"True\n"


@pytest.mark.parametrize("lines", ["", "services = own\n[services own]\ns3 =\n  "])
def test_a_profile_gives_the_endpoint(s3_server, tmp_path, monkeypatch, lines):
    """No request is sent: if this failed, it would go to Amazon."""
    point_at(monkeypatch, s3_server)
    (tmp_path / "config").write_text(f"[profile lab]\n{lines}endpoint_url = {s3_server}\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setattr("pyarrow.fs.S3FileSystem", dict)
    options = s3._connect.__wrapped__(frozenset({("AWS_PROFILE", "lab")}), 1)
    assert options["endpoint_override"] == s3_server
