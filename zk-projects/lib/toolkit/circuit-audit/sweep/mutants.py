"""Removes each constraint from test circuits, and fails if the audit calls a result unique that has a second witness.

Usage: python3 mutants.py ZK_PROVE WORK_DIRECTORY [PATTERN]

The judge is the SMT solver cvc5 with its theory of finite fields: `pip install cvc5-gpl`. It is asked about each circuit that the audit
calls unique. As a test of the judge, it is also asked about the first mutant of each circuit for which the audit has a second witness.
"""

import multiprocessing
import re
import shutil
import sys
from collections import Counter
from pathlib import Path

import cvc5
from cvc5 import Kind

from circomlib import templates, wrapped
from files import R, R1cs, audit, build, install_circomlib

SECONDS = 20

OF_CIRCOMLIB = """
    IsZero IsEqual ForceEqualIfEnabled Num2Bits Num2BitsNeg Num2Bits_strict LessThan GreaterEqThan BinSub Multiplexer Mux2 Switcher MultiAND
    Sigma BabyAdd BabyDbl EscalarMulFix Pedersen SMTLevIns
""".split()

# Inputs a = 13 and b = 3, outputs q and r.
OWN = {
    "Divide": """q <-- a \\ b; r <-- a % b; a === q * b + r;
        _ <== Num2Bits(3)(q); _ <== Num2Bits(2)(r); _ <== Num2Bits(2)(b); signal less <== LessThan(2)([r, b]); less === 1;""",
    "DivideByThree": """q <-- a \\ 3; r <-- a % 3; a === q * 3 + r; b * b === 9;
        _ <== Num2Bits(3)(q); _ <== Num2Bits(2)(r); signal less <== LessThan(2)([r, 3]); less === 1;""",
    "Root": "q <-- 4; q * q === a + b; _ <== Num2Bits(3)(q); r <== q * b;",
    "Quotient": "q <-- a / b; q * b === a; signal zero <== IsZero()(b); zero === 0; r <== q * q;",
}


def has_second_witness(system, harmless):
    """Returns whether two witnesses with the same inputs differ in a wire that is not in `harmless`."""
    terms = cvc5.TermManager()
    solver = cvc5.Solver(terms)
    solver.setLogic("QF_FF")
    field = terms.mkFiniteFieldSort(str(R))

    def number(k):
        return terms.mkFiniteFieldElem(str(k), field)

    def joined(kind, parts, empty):
        return terms.mkTerm(kind, *parts) if len(parts) > 1 else (parts or [empty])[0]

    first = [number(1)] + [terms.mkConst(field) for _ in range(1, system.wires)]
    computed = [wire for wire in range(1, system.wires) if wire not in system.inputs]
    second = [terms.mkConst(field) if wire in computed else first[wire] for wire in range(system.wires)]
    for values in first, second:
        for rows in system.constraints:
            products = [[terms.mkTerm(Kind.FINITE_FIELD_MULT, number(k), values[wire]) for wire, k in row] for row in rows]
            a, b, c = (joined(Kind.FINITE_FIELD_ADD, row, number(0)) for row in products)
            solver.assertFormula(terms.mkTerm(Kind.EQUAL, terms.mkTerm(Kind.FINITE_FIELD_MULT, a, b), c))
    differences = [terms.mkTerm(Kind.DISTINCT, first[wire], second[wire]) for wire in computed if wire not in harmless]
    solver.assertFormula(joined(Kind.OR, differences, terms.mkFalse()))
    result = solver.checkSat()
    return None if result.isUnknown() else result.isSat()


def judge(path, report):
    """Returns the answer of `has_second_witness`, or None if it takes too long."""
    with multiprocessing.Pool(1) as pool:
        try:
            return pool.apply_async(has_second_witness, (R1cs(path), report["harmless"])).get(SECONDS)
        except multiprocessing.TimeoutError:
            return None


def circuits(work):
    """Yields the name and the .r1cs file of each test circuit."""
    for file, name, parameters, body in templates(install_circomlib(work)):
        if name in OF_CIRCOMLIB and not file.endswith("_old"):
            small = {} if name in ("EscalarMulFix", "Pedersen") else dict(n=3)
            yield name, build(work, f"mutants.{name}", *wrapped(file, name, parameters, body, small))
    for name, body in OWN.items():
        source = f"""pragma circom 2.1.6; include "comparators.circom";
            template T() {{ signal input a, b; signal output q, r; {body} }} component main = T();"""
        yield name, build(work, f"mutants.{name}", source, dict(a="13", b="3"))


def main(program, work, pattern=""):
    total = Counter()
    for name, path in circuits(Path(work).resolve()):
        if not re.search(pattern, name):
            continue
        system, mutant, counts = R1cs(path), path.with_name("mutant.r1cs"), Counter()
        shutil.copy(path.with_suffix(".wtns"), mutant.with_suffix(".wtns"))
        for index in range(len(system.constraints)):
            system.write_without(index, mutant)
            report = audit(program, mutant, mutant.with_suffix(".wtns"))
            result = report["verdict"]
            if result == "unique":
                result = {False: "unique, confirmed", None: "unique, no judgement", True: "WRONG"}[judge(mutant, report)]
            elif result == "freedom" and not counts["freedom"]:
                counts[{True: "judge tested", None: "judge too slow for its test", False: "WRONG"}[judge(mutant, report)]] += 1
            if result in ("WRONG", "unique, no judgement"):
                print(f"{name} without constraint {index}: {result}")
            counts[result] += 1
        verdict = audit(program, path, path.with_suffix(".wtns"))["verdict"]
        print(f"{name:20} {verdict:10} {len(system.constraints):4} mutants: {dict(counts)}", flush=True)
        total += counts
    print(dict(total))
    return "WRONG" in total


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
