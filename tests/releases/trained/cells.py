"""Awkward cells. A text is a cell below ordinary ones, and a tuple is a whole column."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal

import pyarrow as pa

GAPS = ("", " ", "NA", "n/a", "#N/A", "NaN", "NULL", "None", "?", "-", ".", "#DIV/0!", "unknown")
NUMBERS = (
    *("3", "3.0", " 3 ", "+3", "-0", ".5", "5.", "0.1", "1e3", "1E-3", "1e999", "007", "0x1F"),
    *("123456789012345678901234567890", "inf", "-Infinity", "true", "FALSE", "yes", "1_000"),
    *("-9", "-99", "-999", "-999.0", "9999", "<0.6", "> 100", "≤5", "~3", "3-5", "1/2", "½"),
    *("$5", "5 €", "USD 5", "(5)", "5-", "12%", "5 kg", "5k", "1,5", "1,234", "1.234", "1 234"),
    *("\u22125", "\uff11\uff12", "\u0663", "5\u00a0", "12:30", "n.a.", "\\N", "\u2014", *GAPS),
    ("$1,200.50", "$30.00"),
    ("1.200,50 €", "30,00 €"),
    ("<0.6", "0.9", "1.4", ">12"),
    ("12%", "7.5%"),
    ("01234", "80331"),
    ("20210105", "20211231"),
    ("true", "false"),
    ("1'234.5", "12'000"),
    ("1,00,000", "12,34,567"),
)
MARKED_NUMBERS = (
    ("1,5", "\u22122,25"),
    ("1,234", "5,678"),
    ("1.234", "5.678"),
    ("1.234,5", "12,25"),
    ("1,234.5", "12.25"),
    ("1 234,5", "12\u202f000"),
)
"""These are also read with each `--decimal`."""
DATES = (
    *("2021-01-25", "2021-1-5", "2021/01/25", "25.01.2021", "1969-12-31 23:59:59", "2020-02-29"),
    *("2021-02-29", "0000-00-00", "9999-12-31", "1900-01-01", "2021-01-25 24:00", "-9", *GAPS),
    *("01/25/2021", "05 Jan 2021", "20210125", "NaT"),
    ("2021-01-25 15:04", "2021-07-05 3:04:05"),
    ("2021-01-25T15:04:05Z", "2021-07-05T03:04:05.999Z"),
    ("2021-01-25T15:04:05+02:00", "2021-07-05T23:04:05-0530"),
    ("2021-01-25 15:04 UTC", "2021-07-05 03:04 UTC"),
    ("2021-01-25 15:04 CET", "2021-07-05 03:04 CEST"),
    ("05 Jan 2021", "25 Dec 2021"),
    ("05-Jan-2021", "25-DEC-2021"),
    ("05JAN2021", "25DEC2021"),
    ("Jan 5, 2021", "December 25, 2021"),
    ("5. März 2021", "25. Dezember 2021"),
    ("Tue, 05 Jan 2021 15:04:05 GMT", "Sat, 25 Dec 2021 03:04:05 GMT"),
    ("2021年1月5日", "2021年12月25日"),
    ("2021.01.05", "2021.12.25"),
    ("20210105", "20211225"),
    ("20210105T150405", "20211225T030405"),
    ("2021-01", "2021-12"),
    ("2021-W01-2", "2021-W51-6"),
    ("2021", "2022"),
    ("44201", "44555"),
    ("1609859045", "1640401445"),
)
ORDERED_DATES = (
    ("03/04/2021", "05/06/2021"),
    ("25/01/2021", "5/6/2021"),
    ("01/25/2021", "5/6/2021"),
    ("25-01-2021", "05-06-2021"),
    ("03.04.2021", "05.06.2021 15:04"),
    ("01/25/21", "05/06/70"),
    ("01/25/2021 03:04 PM", "05/06/2021 12:04 AM"),
)
"""These are also read with `--day-first` and `--month-first`."""
CATEGORIES = (
    *("Oslo", "Köln", "São Paulo", "Straße", "İzmir", "東京", "3", "1.5", "01234", "12000", "true"),
    *("2021-01-05", "20210105", "<0.6", "0.6", "$5", "5", "-9", "None", "SW1A 1AA"),
)
WORDS = (
    *CATEGORIES,
    *("OSLO", " oslo ", "Oslo.", "\uff2fslo", "Os\u200blo", "Ko\u0308ln", "KÖLN", "Koln", "izmir"),
    *("São\u00a0 Paulo", "STRASSE", "3.0", "03", "1,5", "1234", "12E3", "TRUE", "1", "sw1a1aa"),
    *("5.1.2021", "2021-01-05T00:00Z", "05 Jan 2021", "-999", *GAPS),
    *("Paid late, and paid LATE again!", "don't e-mail a_b@c.example", "3.50 € or 1,000"),
    *(
        'two\nlines\twith "quotes"',
        "ΟΔΟΣ Москва مرحبا हिन्दी",
        "東京、大阪。",
        "ok 👍🏽 \ufb01ne x²",
    ),
    "a " * 2047 + "cut off",
    ("01234", "12000"),
    ("01234-5678", "12000-0001"),
    ("1,5", "3,0"),
    ("$5", "$3"),
    ("<0.6", "0.6"),
    ("20210105", "20211225"),
    ("05 Jan 2021", "25 Dec 2021"),
    ("True", "False"),
)
CLASSES = ("no", "yes", ">50K", "1", "true", "None", "Größe")
LABELS = (*CLASSES, "YES", " yes ", "y", ">50K.", "1.0", "01", "TRUE", "GRÖSSE", "", "NA", "-9")
AMOUNTS = ("1e3", "-9", "-999", "1,5", "$5", "<0.6", "1e9", "inf", "true", "", "NA", "-")
TEXTS = (
    "",
    "  padded ",
    "NA",
    "Ko\u0308ln 👍",
    "<|end|>",
    "two\nlines",
    "long " * 9,
    ("007", "1.0"),
)

ASKED, ANSWERED = {"role": "user", "content": "Hi"}, {"role": "assistant", "content": "Yo"}
CHATS = (
    [ASKED, ANSWERED],
    [{"role": "system", "content": "Kö"}, ASKED, ANSWERED],
    [ASKED, ANSWERED, ASKED, ANSWERED],
    [ASKED, ANSWERED | {"weight": 0}, ASKED, ANSWERED | {"weight": 1}],
    [ASKED | {"name": "Ann"}, ANSWERED | {"content": " <|end|> "}],
    [ASKED, ANSWERED | {"content": "long " * 9}],
    [ASKED | {"content": "long " * 9}, ANSWERED],
    [ASKED],
    [ASKED, ANSWERED | {"role": "tool"}],
    [ASKED | {"content": [{"type": "text", "text": "Hi"}]}, ANSWERED],
    [{"from": "human", "value": "Hi"}, {"from": "gpt", "value": "Yo"}],
)
WRITTEN_CHATS = (*map(json.dumps, CHATS), "", "Hi")

TYPED = {
    "number": (
        pa.array([3, -999, None, 2**53 + 1]),
        pa.array([0.1, 1e-7, -0.0, 1e15]),
        pa.array([0.1, float("nan"), float("inf")], pa.float32()),
        pa.array([Decimal("12.50"), None]),
        pa.array([True, False, None]),
        pa.array(["1,5", "2"]),
        pa.array([[1], [2]]),
    ),
    "date": (
        pa.array([date(2021, 1, 25), None]),
        pa.array([datetime(2021, 1, 25, 15, 4, 5, 999_000), datetime(1969, 12, 31, 23, 59, 59, 1)]),
        pa.array([datetime(2021, 1, 25, 23, 30, tzinfo=UTC)], pa.timestamp("ns", "+02:00")),
        pa.array([20210105, 20211225]),
    ),
    "words": (
        pa.array([3, 1234, None]),
        pa.array([3.0, 1.5, 0.6]),
        pa.array([True, False]),
        pa.array([date(2021, 1, 5)]),
        pa.array([" OSLO", "Ko\u0308ln", None]).dictionary_encode(),
        pa.array([b"Oslo"]),
    ),
    "chat": (pa.array(CHATS[:4]),),
}
"""Columns of Parquet, and if it can hold them, of JSON."""
FILES = {
    "words": (
        "ONE;Ca-te go_ry;TEXT;Y\r\n1;Köln;früh;no\r\n1;Straße;é;yes\r\n".encode("cp1252"),
        'y\ttext\tcategory\tone\nno\tfrüh\t東京\t1\nyes\t5"\tOslo\t1\n'.encode("utf-16"),
        b"\xef\xbb\xbfA title\n\none,category,text,y\n1,Oslo,a,no\n,,,\n\n1,3,b,yes\n",
    ),
    "number": (b"one;fine;coarse;y\n1;1.234;1,5;no\n1;2;2;yes\n",),
    "vector": (
        b"a,b,y\n0.1,-127.5,no\n1e-9,true,yes\n",
        b"y,b,a\nno,1,2\nyes,3,4\n",
        b"a,b,y\n1,128,no\n",
        b"a,b,y\n1,,no\n",
    ),
    "basket": (
        b"user,y\nann,no\nbob,yes\nANN,YES\nbob,1.0\nann,no\nbob,>50K.\ncat,no\nann,other\n",
        b"user,y\n7,no\n007,yes\n7.0,true\n8,no\n8,None\n?,no\n?,yes\n,no\n,yes\n8,NA\n",
    ),
}
"""Whole files."""
