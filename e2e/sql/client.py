"""Asks althing-sql with psycopg. Arguments: the port, and the authority of its certificate."""

import datetime
import sys

import psycopg

port, authority = sys.argv[1:]
settings = dict(host="127.0.0.1", port=port, dbname="althing", sslmode="verify-full", sslrootcert=authority)
with psycopg.connect(user="root", password="crown", **settings) as connection:
    pods = "SELECT name, status->>'phase' FROM pods WHERE namespace = %s AND mod_revision > %s ORDER BY name"
    for binary in [False, True]:
        found = connection.execute(pods, ["shop", 1], binary=binary).fetchall()
        assert found == [("web-0", "Running"), ("web-1", "Pending")], found

    (time,) = connection.execute("SELECT max(time) FROM history WHERE key LIKE '/registry/pods/%'").fetchone()
    assert abs(datetime.datetime.now(datetime.timezone.utc) - time) < datetime.timedelta(hours=1), time

    # A prepared statement has a new present each time.
    times = {connection.execute("SELECT now()", prepare=True).fetchone() for _ in range(2)}
    assert len(times) == 2, times

    for statement, error in [
        ("SELEC 1", psycopg.errors.SyntaxError),
        ("DELETE FROM keys WHERE key = 'a'", psycopg.errors.ReadOnlySqlTransaction),
        ("SELECT 1 INTO t", psycopg.errors.ReadOnlySqlTransaction),
    ]:
        try:
            connection.execute(statement, prepare=True)
            sys.exit(f"no error: {statement}")
        except error:
            connection.rollback()

    assert len(connection.execute("SELECT key FROM keys WHERE key LIKE %s", ["/bulk/00001%"]).fetchall()) == 1000
print("all is well")
