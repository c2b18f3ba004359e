"""The driver of scripts/bench/reads, which describes and checks the options. All runs of a system share a cluster, and so its warm-up."""

import argparse
import os
import signal
import sys
import time
import traceback
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.reads.figures import HEADER, Measurement, table
from bench.reads.rows import PARTS
from bench.reads.systems import Coreline, Kafka, Options
from harness.paths import DATA


def parse_options() -> Options:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--systems", type=str.split, required=True)
    parser.add_argument("--only", required=True)
    for name in "runs", "mib", "warmup", "broker-cpu", "load-cpu":
        parser.add_argument(f"--{name}", type=int, required=True)
    parser.add_argument("--tls", action="store_true")
    parser.add_argument("--set", dest="settings", action="append", default=[])
    return Options(**vars(parser.parse_args()))


def measure(name: str, count: int, options: Options) -> Iterator[Measurement]:
    parts = [part for letters, part in PARTS[count].items() if set(letters) & set(options.only)]
    if not parts:
        return
    with TemporaryDirectory(prefix="bench-reads-", dir=DATA) as home, (Kafka if name == "kafka" else Coreline)(Path(home), count, options) as system:
        system.begin()
        for part in options.runs * parts:
            yield from part(system)


def main() -> None:
    options, began, has_failed = parse_options(), time.monotonic(), False
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    os.sched_setaffinity(0, {options.load_cpu})
    DATA.mkdir(parents=True, exist_ok=True)
    print(HEADER, file=sys.stderr)
    measurements = []
    for count in PARTS:
        for name in options.systems:
            try:
                for measured in measure(name, count, options):
                    print(measured.line(), file=sys.stderr)
                    measurements.append(measured)
            except Exception:
                # The figures of the other clusters are still of use.
                traceback.print_exc()
                has_failed = True
    print(f"took {time.monotonic() - began:.0f} s\n", file=sys.stderr)
    print(f"Backlogs of {options.mib:,} MiB", "TLS" if options.tls else "plaintext", *options.settings, f"medians of {options.runs}.\n", sep=", ")
    print(table(measurements, options.runs))
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
