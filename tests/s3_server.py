"""Fixtures with a real S3 server on loopback: SeaweedFS, which `.ci/install s3` installs."""

import json
import os
import subprocess
import time
from contextlib import suppress
from itertools import count
from tempfile import TemporaryDirectory

import pytest

from testnet.folder.ports import choose_ports

KIT = os.environ.get("AIOS_SEAWEEDFS")
ACCESS_KEY, SECRET_KEY = "tester", "hunter2-hunter2"
LOCAL = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_REGION": "us-east-1",
    "AWS_ACCESS_KEY_ID": ACCESS_KEY,
    "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}
"""With these and an endpoint, the AWS SDK asks neither Amazon nor the cloud's metadata service."""
_prefixes = count()


def point_at(patch, endpoint):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        patch.delenv(name)
    for name, value in (LOCAL | {"AWS_ENDPOINT_URL": endpoint}).items():
        patch.setenv(name, value)


@pytest.fixture(scope="module")
def s3_server():
    """Its URL. It has the bucket `tables`."""
    if not KIT:
        pytest.skip("AIOS_SEAWEEDFS names no folder with SeaweedFS")
    parts = ("s3", "master", "volume", "filer")
    names = [f"{part}.port{kind}" for part in parts for kind in ("", ".grpc")]
    ports = dict(zip(names, choose_ports(len(names)), strict=True))
    keys = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
    with TemporaryDirectory() as folder:
        with open(f"{folder}/s3.json", "w") as file:
            user = {"name": "tester", "credentials": keys, "actions": ["Admin"]}
            json.dump({"identities": [user]}, file)
        options = ports | {
            "ip": "127.0.0.1",
            "dir": folder,
            "master.peers": "none",
            "master.telemetry": "false",
            "volume.minFreeSpace": 0,
            "volume.max": 32,
            "s3": "true",
            "s3.config": "s3.json",
            "s3.port.iceberg": 0,
            **{f"{part}.localSocket": f"{folder}/{part}.sock" for part in ("s3", "filer")},
        }
        command = [f"{KIT}/bin/weed", "server", *(f"-{n}={v}" for n, v in options.items())]
        env = LOCAL | {"TMPDIR": folder, "WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"}
        with subprocess.Popen(command, cwd=folder, env=env) as server:
            try:
                url = f"http://127.0.0.1:{ports['s3.port']}"
                while not has_bucket(url):
                    assert server.poll() is None
                    time.sleep(0.1)
                yield url
            finally:
                server.kill()
                for part in parts:  # No option moves these.
                    with suppress(FileNotFoundError):
                        os.unlink(f"/tmp/seaweedfs-{part}-grpc-{ports[f'{part}.port.grpc']}.sock")


def has_bucket(url):
    from pyarrow import fs

    with pytest.MonkeyPatch.context() as patch, suppress(OSError):
        point_at(patch, url)
        once = fs.AwsDefaultS3RetryStrategy(0)
        s3 = fs.S3FileSystem(
            endpoint_override=url,
            region="us-east-1",
            allow_bucket_creation=True,
            retry_strategy=once,
        )
        s3.create_dir("tables")
        with s3.open_output_stream("tables/ready") as file:
            file.write(b"ready")
        return True
    return False


@pytest.fixture
def bucket(s3_server, monkeypatch):
    """An empty prefix, such as `s3://tables/3`. The AWS variables lead to it."""
    point_at(monkeypatch, s3_server)
    return f"s3://tables/{next(_prefixes)}"
