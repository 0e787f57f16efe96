"""Prints results of sqlite3, zoneinfo, strftime and hashlib. A job must print the same as a native Python."""

import hashlib
import sqlite3
import tempfile
import zoneinfo
from contextlib import closing
from datetime import UTC, datetime

QUERIES = """
select count(*), sum(n * 10000000000), avg(n / 4.0), cast(0.1 as text) from t
select n, sum(n) over (order by n rows 2 preceding) from t order by n desc limit 3
select json_extract('{"a": [1, 2]}', '$.a[1]'), sqrt(2), date('2024-02-28', '+2 days'), twice(21)
with recursive c(x) as (select 1 union all select x + 1 from c where x < 5000) select sum(x) from c
create virtual table words using fts5(text)
insert into words values ('verified results'), ('other text')
select text from words where words match 'verif*'
insert into t values (1, 'duplicate')
select twice(null)
select from
commit
vacuum
pragma integrity_check
"""

with tempfile.TemporaryDirectory() as directory:
    with closing(sqlite3.connect(f"{directory}/a.db")) as database:
        database.execute("create table t (n integer primary key, name text)")
        database.executemany("insert into t values (?, ?)", ((n, f"é{n}") for n in range(2000)))
        database.commit()
        database.execute("delete from t")
        database.rollback()
    with closing(sqlite3.connect(f"{directory}/a.db")) as database:
        database.create_function("twice", 1, lambda x: 2 * x)
        for query in QUERIES.strip().splitlines():
            try:
                print(database.execute(query).fetchall())
            except sqlite3.Error as error:
                print(repr(error))
        with closing(sqlite3.connect(":memory:")) as copy:
            copy.deserialize(database.serialize())
            copy.row_factory = sqlite3.Row
            print(dict(copy.execute("select * from t where n = 7").fetchone()))

zones = zoneinfo.available_timezones()
for name in ("UTC", "Europe/Berlin", "America/Argentina/Buenos_Aires", "Australia/Lord_Howe", "Etc/GMT+5"):
    for year, month in ((1975, 1), (2024, 1), (2024, 7), (2060, 7)):
        print(name in zones, datetime(year, month, 1, tzinfo=UTC).astimezone(zoneinfo.ZoneInfo(name)))
for name in ("Europe/Nowhere", "Nowhere/Berlin"):
    try:
        zoneinfo.ZoneInfo(name)
    except zoneinfo.ZoneInfoNotFoundError as error:
        print(error)

for moment in (datetime(2024, 3, 5, 4, 7, 9), datetime(1999, 12, 31, 23, 59)):
    for flag in ("", "-", "_", "0", "^", "#", "6", "_6"):
        print(flag, [moment.strftime(f"<%{flag}{letter}>") for letter in "aAbBcCdDeFgGhHIjklmMnpPrRStTuUVwWxXyYQ"])
    print(moment.strftime("%Ey %Od %%d, 50% of 100%"), len(moment.strftime("%c" * 200)))

for name in ("md5", "sha1", "SHA256", "sha512", "sha3_256", "unknown"):
    for size, iterations, length in ((0, 1, None), (64, 50, 7), (200, 3, 150), (1, 0, 1), (1, 1, 0)):
        try:
            print(hashlib.pbkdf2_hmac(name, b"p" * size, bytearray(b"salt"), iterations, dklen=length).hex())
        except ValueError:
            print("refused")
