"""Polls the PostgreSQL servers at the given ports, and prints the primaries whenever they change.

A line has the positions of their ports in the arguments, joined by `+`. It is empty without a primary.
"""

import sys
import time

import psycopg2

connections: dict[str, psycopg2.extensions.connection] = {}


def is_primary(port: str) -> bool:
    try:
        if port not in connections:
            address = f"host=127.0.0.1 port={port} user=postgres connect_timeout=5"
            connections[port] = psycopg2.connect(address)
            connections[port].autocommit = True
        with connections[port].cursor() as cursor:
            cursor.execute("select pg_is_in_recovery()")
            return cursor.fetchone() == (False,)
    except psycopg2.Error:
        connections.pop(port, None)
        return False


def main() -> None:
    last = None
    while True:
        ports = enumerate(sys.argv[1:])
        primaries = "+".join(str(n) for n, port in ports if is_primary(port))
        if primaries != last:
            print(primaries, flush=True)
            last = primaries
        time.sleep(0.1)


if __name__ == "__main__":
    main()
