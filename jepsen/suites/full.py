"""Runs each workload with each kind of fault and with a mix, and prints a table of the results.

A cell is named WORKLOAD.FAULT, such as txn.kill. Cells that have a result are not run again, unless --rerun names them.
No cell allows any loss.
"""

import itertools
import zlib

from jepsen.faults.catalogue import MIX
from jepsen.runner import batch
from jepsen.runner.session import Result
from jepsen.workloads import WORKLOADS

# For each cell. In all, they make more than 1,000 faults and 10^6 operations. A pipelined send costs a small part of
# the CPU of any other operation, so that workload gets most of them.
FAULTS = 6
OPERATIONS, OPERATIONS_USUAL = {"pipeline": 48_000}, 300

ROWS = {
    **{kind: ["--faults", kind] for kind in MIX},
    # With three nodes, these two would add little to `isolate`.
    "halves": ["--faults", "halves", "--nodes", "5"],
    "bridge": ["--faults", "bridge", "--nodes", "5"],
    # With this setting, the schedule takes the power from only one node at a time.
    "power-loss-unsynced": ["--faults", "power-loss", "--set", f"flush.messages={2**63 - 1}"],
    "mix": ["--faults", "mix"],
}


def cells(seed: int) -> batch.Runs:
    def arguments(workload: str, row: str) -> list[str]:
        operations = OPERATIONS.get(workload, OPERATIONS_USUAL)
        return ["--workload", workload, *ROWS[row], "--strict", "--fault-count", str(FAULTS),
                "--operations", str(operations), "--rate", str(max(100, operations // 10)),
                "--seed", str(zlib.crc32(f"{seed} {workload} {row}".encode()) % 10**6)]

    # The long mixes come first. After them, a run that is cut short has still tried every kind of fault.
    order = sorted(itertools.product(WORKLOADS, ROWS), key=lambda cell: cell[1] != "mix")
    return {f"{workload}.{row}": arguments(workload, row) for workload, row in order}


def make_table(results: dict[str, Result]) -> str:
    def cell(result: Result | None) -> str:
        return "-" if not result else str(result.faults) if result.verdict == "valid" else f"**{result.verdict}**"

    rows = [["Fault", *WORKLOADS, "Operations", "Longest recovery"]]
    for row in ROWS:
        found = [results.get(f"{workload}.{row}") for workload in WORKLOADS]
        rows.append([row, *map(cell, found), f"{sum(r.operations for r in found if r):,}",
                     f"{max((r.recovery_s for r in found if r), default=0):.1f} s"])
    every = results.values()
    return (f"{batch.table(rows)}\n\n{sum(r.verdict == 'valid' for r in every)} of {len(ROWS) * len(WORKLOADS)} cells "
            f"are valid, with {sum(r.faults for r in every):,} faults and {sum(r.operations for r in every):,} "
            "operations.")


def main() -> int:
    parser = batch.make_parser("full", __doc__, jobs=6)
    parser.add_argument("--seed", type=int, default=1, metavar="N", help="decides the cells' seeds (default: 1)")
    options = parser.parse_args()
    return batch.Batch(cells(options.seed), options, lambda _, result: result.verdict == "valid").run(make_table)
