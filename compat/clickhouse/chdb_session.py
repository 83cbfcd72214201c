"""Runs one SQL statement per line of stdin in chDB, which allows only one configuration per process."""

import json
import sys

import chdb

if __name__ == "__main__":
    connection = chdb.connect(sys.argv[1])
    for statement in sys.stdin:
        try:
            print(json.dumps({"rows": str(connection.query(statement, "TSV")).strip()}), flush=True)
        except (RuntimeError, chdb.ChdbError) as error:
            print(json.dumps({"error": str(error)}), flush=True)
    connection.close()
