"""Prints a table of the verdict and the processor time of two versions of the audit. Fails if a verdict became worse.

Usage: python3 table.py OLD_ZK_PROVE NEW_ZK_PROVE WORK_DIRECTORY > results.md

Build both programs with the same profile. Both get the constraints and a witness of each template of circomlib, and no witness generator.
"""

import json
import os
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from circomlib import templates, wrapped
from files import build, install_circomlib

VERDICTS = {"unique": "deterministic", "undecided": "undecided", "freedom": "underconstrained"}


def measure(program, arguments):
    """Returns the report of an audit, and its processor time in seconds."""
    with subprocess.Popen([program, "--json", "audit", *arguments], stdout=subprocess.PIPE) as audit:
        report = json.load(audit.stdout)
        usage = os.wait4(audit.pid, 0)[2]
    return report, usage.ru_utime + usage.ru_stime


def own_circuits(program):
    """Yields the name of each built-in statement, and the arguments of its audit."""
    for line in subprocess.check_output([program, "inspect"], text=True).splitlines():
        yield line.split()[0], line.split()[:1]


def circomlib(work):
    """Yields the name of each template that compiles, and the arguments of its audit."""
    for file, name, parameters, body in templates(install_circomlib(work)):
        r1cs = build(work, f"{file.replace('/', '-')}.{name}", *wrapped(file, name, parameters, body), "--O0")
        if r1cs:
            alone, witness = r1cs.with_name("alone.r1cs"), r1cs.with_suffix(".wtns")
            alone.unlink(missing_ok=True)
            alone.symlink_to(r1cs.name)
            yield f"{file}: {name}", [alone] + (["--wtns", witness] if witness.exists() else [])


def table(title, circuits, programs):
    """Prints the table of some circuits. Returns the names of those whose verdict became worse."""
    print(f"\n## {title}\n\n| circuit | constraints | before | seconds | after | seconds |\n|---|--:|---|--:|---|--:|")
    counts, totals, worse = [Counter(), Counter()], [0, 0], []
    with ThreadPoolExecutor() as pool:
        runs = [(name, [pool.submit(measure, program, arguments) for program in programs]) for name, arguments in circuits]
    for name, both in runs:
        cells, verdicts = [], []
        for at, run in enumerate(both):
            report, seconds = run.result()
            verdicts.append(VERDICTS[report["verdict"]])
            counts[at][verdicts[at]] += 1
            totals[at] += seconds
            has_findings = report["findings"] and report["verdict"] != "freedom"
            cells += [verdicts[at] + (", with findings" if has_findings else ""), f"{seconds:.2f}"]
        if verdicts[0] != "undecided" and cells[2] != cells[0]:
            worse.append(name)
        print(f"| {name} | {report['constraints']} | {' | '.join(cells)} |", flush=True)
    sums = [f"{count.total() - count['undecided']} decided | {total:.1f}" for count, total in zip(counts, totals)]
    print(f"| **all {counts[0].total()}** | | {' | '.join(sums)} |")
    return worse


def main(old, new, work):
    print("# Verdicts and times of the audit\n\n[`table.py`](table.py) writes this page. [The audit's page](../../../../../docs/zk/audit.md#results) sums up the columns `after`, which are from the newer of two builds.")
    worse = table("Built-in statements", own_circuits(new), [old, new])
    worse += table("Templates of circomlib 2.0.5", circomlib(Path(work).resolve()), [old, new])
    return f"worse than before: {', '.join(worse)}" if worse else None


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 4 else __doc__)
