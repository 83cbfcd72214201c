"""Runs the tests' S3 server in the directory given as argument, until standard input ends.

The input line `prefix` selects a new prefix and prints its node settings. `download` downloads its segments one after
another and prints the rate in MB/s.
"""

import os
import sys
import time
from pathlib import Path

from harness.bucket import S3Bucket
from harness.s3 import S3Server


def download_rate(bucket: S3Bucket) -> float:
    """Downloads all segments into one reused buffer. Returns MB/s."""
    keys = [key for key in bucket.objects(".log") if key.startswith("topics/")]
    buffer, size, started = bytearray(1 << 20), 0, time.monotonic()
    for key in keys:
        with bucket.server.open("GET", f"{bucket.prefix}/{key}") as response:
            while count := response.readinto(buffer):
                size += count
    return size / 1e6 / (time.monotonic() - started)


def main() -> None:
    """Serves the commands of the benchmark."""
    # A real bucket takes no CPU from the broker. This one gets only idle time, which limits the upload rate.
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    server = S3Server(Path(sys.argv[1]))
    try:
        bucket = S3Bucket(server)
        for line in sys.stdin:
            if line.strip() == "prefix":
                bucket = S3Bucket(server)
                print(*(f"{key}={value}" for key, value in bucket.settings.items()), flush=True)
            else:
                print(download_rate(bucket), flush=True)
    finally:
        server.stop()


if __name__ == "__main__":
    main()
