"""Runs share groups on a plain, a transactional and a compacted topic, under faults. No run allows any loss."""

from jepsen.run import positive
from jepsen.runner import batch
from jepsen.runner.session import Result

RUNS = {
    "processes": "--workload share --faults kill,stop,pause",
    "network": "--workload share --faults partition,loss,delay",
    "disks": "--workload share --faults disk,power-loss,wipe",
    "synced": "--workload share --faults power-loss:all",
    "operator": "--workload share-admin --faults kill,pause,isolate --nodes 5",
    "production": "--workload share --faults kill:leader,kill:coordinator,stop:leader --profile production",
}


def has_passed(_name: str, result: Result) -> bool:
    return result.verdict == "valid" and result.availability in (None, "available")


def make_table(results: dict[str, Result]) -> str:
    return batch.table([["Run", "Result", "Availability"],
                        *([name, result, result.availability or "-"] for name, result in results.items())])


def main() -> int:
    parser = batch.make_parser("share", __doc__, jobs=1)
    parser.add_argument("--seed", type=int, default=1, metavar="N", help="decides the schedules (default: 1)")
    parser.add_argument("--fault-count", type=positive, default=18, metavar="N", help="in each run (default: 18)")
    options = parser.parse_args()
    runs = {name: f"{words} --strict --rate 60 --seed {options.seed} --fault-count {options.fault_count}".split()
            for name, words in RUNS.items()}
    return batch.Batch(runs, options, has_passed).run(make_table)
