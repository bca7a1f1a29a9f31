"""A hidden value is in no other column that the schema ties to its own."""

from secrets import token_hex

import pyarrow.parquet as pq
import pytest

from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid
from p2p_aios.tables.dataset import read_manifest
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import read_table
from tests.pump.datasets import PASSWORD
from tests.pump.targets import KINDS, open_database

MAIL = "anna.andersson@example.org"
SHOP = f"""CREATE TABLE customers (email varchar(40) PRIMARY KEY, town varchar(40));
CREATE TABLE accounts (id int, owner varchar(40), PRIMARY KEY (id, owner),
  FOREIGN KEY (OWNER) REFERENCES customers (EMAIL));
CREATE TABLE orders (account int, buyer varchar(40),
  FOREIGN KEY (account, buyer) REFERENCES accounts (id, owner));
INSERT INTO customers VALUES ('{MAIL}', 'Oslo');
INSERT INTO accounts VALUES (7, '{MAIL}');
INSERT INTO orders VALUES (7, '{MAIL}')"""
PEOPLE = f"""CREATE TABLE people (price decimal(5, 2), "e,mail" varchar(40) DEFAULT 'a, (b',
  gross decimal(6, 2) GENERATED ALWAYS AS (price * 2) STORED,
  login varchar(40) GENERATED ALWAYS AS (upper("e,mail")) STORED);
INSERT INTO people (price, "e,mail") VALUES (1, '{MAIL}')"""


@pytest.fixture(params=KINDS)
def database(request):
    yield from open_database(request.param, request)


@pytest.fixture
def pg(request):
    yield from open_database("postgres", request)


@pytest.fixture(autouse=True)
def hash_key(monkeypatch):
    monkeypatch.setenv("AIOS_HASH_KEY", "a-long-key-for-hashes")


def copy(database, options, address=""):
    """The first row of each table. The address must be nowhere in the dataset."""
    folder = database.folder / token_hex(4)
    assert main(["pump", "in", address or database.address, str(folder), *options.split()]) == 0
    chunks = [pq.read_table(path).to_pylist() for path in folder.glob("chunks/*")]
    assert MAIL not in (f"{chunks}{(folder / 'manifest.json').read_text()}").lower()
    return {
        table.name: read_table(folder, TableOptions(sheet=table.title, exact=True)).to_pylist()[0]
        for table in read_manifest(folder).tables
    }


def refusal(database, **options):
    with pytest.raises(Invalid, match="hidden_value_shown") as caught:
        database.read(**options)
    return caught.value.message.replace("public.", "")


@pytest.mark.parametrize("column", ["customers.email", "orders.buyer"])
def test_a_hash_follows_foreign_keys_both_ways_and_keeps_the_joins(database, column):
    database.run(SHOP)
    rows = copy(database, f"--hash {column}")
    hashed = rows["customers"]["email"]
    assert rows == {
        "accounts": {"id": 7, "owner": hashed},
        "customers": {"email": hashed, "town": "Oslo"},
        "orders": {"account": 7, "buyer": hashed},
    }
    assert copy(database, f"--hash {column} --exclude accounts")["orders"]["buyer"] == hashed


def test_drops_and_masks_pass_to_the_columns_that_refer_to_theirs(database):
    database.run(SHOP)
    assert copy(database, "--drop email")["orders"] == {"account": 7}
    assert copy(database, "--mask email")["orders"]["buyer"] == "xxxx.xxxxxxxxx@xxxxxxx.xxx"
    assert "'accounts.owner', 'customers.email' is tied" in refusal(database, drop=("buyer",))
    assert "'customers.email' is tied" in refusal(database, masked=("owner",))
    folder = database.read(drop=("buyer",), kept=("owner",))
    assert read_table(folder, TableOptions(sheet="customers"))["email"].to_pylist() == [MAIL]
    with pytest.raises(Invalid, match=r"unknown_column.*'ownr'"):
        database.read(drop=("buyer",), kept=("ownr",))


def test_the_manifest_gets_no_value_of_a_column_that_refers_to_a_hidden_one(database):
    database.run(
        "CREATE TABLE t (id int PRIMARY KEY, boss int, FOREIGN KEY (boss) REFERENCES t (id))"
    )
    with pytest.raises(Invalid, match=r"pump_option_unfit.*--since"):
        database.read(masked=("id",), since="boss")


def test_a_generated_column_must_be_hidden_with_its_source_or_kept(database):
    database.run(PEOPLE)
    for way in "drop", "masked":
        assert refusal(database, **{way: ("e,mail",)}).startswith("'people.login' is generated")
    assert refusal(database, masked=("login",)).startswith("'people.e,mail' is a source")
    assert float(copy(database, "--hash e,mail --drop login")["people"]["gross"]) == 2
    rows = copy(database, "--drop e,mail --drop login --drop price --keep gross")
    assert [*rows["people"]] == ["gross"]
    database.read(drop=("login",))
    database.read(drop=("e,mail",), content="metadata")


def test_a_reader_without_other_rights_finds_the_links_too(database):
    if database.kind == "sqlite":
        database.run(SHOP.replace("customers (EMAIL)", "CUSTOMERS"))
    elif database.kind == "postgres":
        database.run(f"{SHOP};\nCREATE ROLE guest LOGIN PASSWORD '{PASSWORD}'")
        database.run("GRANT pg_read_all_data TO guest")
    else:
        database.run(f"{SHOP};\nCREATE USER guest@localhost IDENTIFIED BY '{PASSWORD}'")
        database.run("GRANT SELECT ON test.* TO guest@localhost")
    address = database.address.replace("aios@", "guest@").replace("root@", "guest@")
    rows = copy(database, "--hash email", address)
    assert rows["orders"]["buyer"] == rows["customers"]["email"]


@pytest.mark.slow
def test_heirs_partitions_views_and_comments_of_postgres(pg):
    pg.run(f"""{SHOP};
COMMENT ON COLUMN customers.email IS 'such as {MAIL}';
CREATE TABLE former () INHERITS (customers);
INSERT INTO former SELECT * FROM customers;
CREATE TABLE visits (guest varchar(40)) PARTITION BY LIST (guest);
CREATE TABLE visits_1 PARTITION OF visits DEFAULT;
ALTER TABLE visits_1 ADD FOREIGN KEY (guest) REFERENCES customers;
INSERT INTO visits VALUES ('{MAIL}');
CREATE TABLE towns AS SELECT 'Oslo' AS name;
CREATE MATERIALIZED VIEW harmless AS SELECT upper(name) FROM towns;
CREATE VIEW whole AS SELECT row_to_json(o)::text AS line, account FROM orders o;
CREATE MATERIALIZED VIEW report AS SELECT * FROM whole""")
    assert "view 'report' reads 'orders'" in refusal(pg, drop=("email", "guest"))
    rows = copy(pg, "--hash customers.email --drop report.line --keep report")
    assert rows["former"]["email"] == rows["visits"]["guest"] == rows["customers"]["email"]
    assert (rows["report"], rows["harmless"]) == ({"account": 7}, {"upper": "OSLO"})
    pg.run("""DROP VIEW whole CASCADE;
CREATE FUNCTION any_mail() RETURNS text LANGUAGE sql AS 'SELECT min(email) FROM public.customers';
CREATE MATERIALIZED VIEW called AS SELECT any_mail()""")
    assert "'called' calls a function" in refusal(pg, drop=("town",))


@pytest.mark.slow
def test_truth_values_cannot_be_masked(pg):
    pg.run("CREATE TABLE tests AS SELECT true AS positive")
    assert "needs --drop" in refusal(pg, masked=("positive",))
