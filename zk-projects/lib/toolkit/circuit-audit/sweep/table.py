"""Prints a table of the verdict and the processor time of the audit.

Usage: python3 table.py ZK_PROVE WORK_DIRECTORY > results.md

The program gets the constraints and a witness of each template of circomlib, and no witness generator.
"""

import json
import os
import subprocess
import sys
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


def table(title, circuits, program):
    """Prints the table of some circuits."""
    print(f"\n## {title}\n\n| circuit | constraints | verdict | seconds |\n|---|--:|---|--:|")
    with ThreadPoolExecutor() as pool:
        runs = [(name, pool.submit(measure, program, arguments)) for name, arguments in circuits]

    decided = 0
    total = 0
    for name, run in runs:
        report, seconds = run.result()
        decided += report["verdict"] != "undecided"
        total += seconds
        has_findings = report["findings"] and report["verdict"] != "freedom"
        verdict = VERDICTS[report["verdict"]] + (", with findings" if has_findings else "")
        print(f"| {name} | {report['constraints']} | {verdict} | {seconds:.2f} |", flush=True)
    print(f"| **all {len(runs)}** | | {decided} decided | {total:.1f} |")


def main(program, work):
    print("# Verdicts and times of the audit\n\n[`table.py`](table.py) writes this page. [The audit's page](../../../../../docs/zk/audit.md#results) sums it up.")
    table("Built-in statements", own_circuits(program), program)
    table("Templates of circomlib 2.0.5", circomlib(Path(work).resolve()), program)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 3 else __doc__)
