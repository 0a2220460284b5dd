"""Audits every template of circomlib, and fails if a correct template gets a finding.

Usage: python3 circomlib.py ZK_PROVE WORK_DIRECTORY [--O0|--O1|--O2] [PATTERN]

Each template is wrapped in a circuit that enforces what circomlib expects of the inputs: bits are 0 or 1, and the operands of a
comparison have the given number of bits. Points in the witness are on the curve.
"""

import random
import re
import sys
import time
from pathlib import Path

from files import R, audit, build, install_circomlib

# These templates do not determine their outputs.
BROKEN = {"Decoder", "Bits2Point", "Point2Bits"}
# Nor do these, for points that make a division 0 / 0. Their callers must exclude such points.
BROKEN |= set("Edwards2Montgomery Montgomery2Edwards MontgomeryAdd MontgomeryDouble BitElementMulAny SegmentMulAny".split())
BROKEN |= {"WindowMulFix", "SegmentMulFix", "Window4", "Segment"}

BASE = [
    5299619240641551281634865583518297030282874472190772894086521144482721001553,
    16950150798460657717958625567821834550301663161624707787222815936182638968203,
]
ARGUMENTS = dict(
    n=8, ops=3, ct=1000, base=BASE, BASE=BASE, k=1, nWindows=3, nrounds=91, nRounds=91, nInputs=2, nOutputs=2, nOuts=2,
    w=4, wIn=2, nIn=4, t=2, C=[3, 5, 7, 9], M=[[2, 3], [5, 7]], S=[2, 3, 5, 7, 11, 13], r=1, s=1, x=1, nBits=8,
    ra=7, rb=18, rc=3, nLevels=4,
)
SPECIAL_ARGUMENTS = {"MiMCSponge": dict(nRounds=220), "MiMCFeistel": dict(nrounds=220)}

# Inputs that must be bits, as patterns for TEMPLATE.INPUT.
BITS = re.compile(
    r"(AliasCheck|BinSu.|Bits2.*|CompConstant|EdDSAVerifier|XOR|N?AND|N?OR|NOT|MultiAND|Pedersen|Sign)\..*"
    r"|(Ch_t|Maj_t|RotR|ShR|Sha256|Sha256compression|SmallSigma|BigSigma|SigmaPlus|T1|T2|Xor3|SMT.*SM)\..*"
    r"|(EscalarMul|WindowMulFix|Window4|Segment)\.in|(?!Multiplexer).*\.sel"
    r"|.*\.(enabled|e|s|isOld0|fnc|st_.*|.*lrbit)"
)
COMPARISON = re.compile(r"(Less|Greater)(Eq)?Than")


def add(p, q):
    (x1, y1), (x2, y2) = p, q
    tau = 168696 * x1 * x2 * y1 * y2
    return [(x1 * y2 + y1 * x2) * pow(1 + tau, -1, R) % R, (y1 * y2 - 168700 * x1 * x2) * pow(1 - tau, -1, R) % R]


def montgomery(p):
    u = (1 + p[1]) * pow(1 - p[1], -1, R) % R
    return [u, u * pow(p[0], -1, R) % R]


def bits(number, count):
    return [number >> i & 1 for i in range(count)]


P, Q = BASE, add(add(BASE, BASE), BASE)
# Values of inputs that cannot be random. The first pattern that matches counts.
VALUES = {
    r"(AliasCheck|Bits2Num_strict)\.in": bits(R - 5, 254),
    r"Bits2Point_Strict\.in": bits(P[1], 255) + [int(P[0] > R // 2)],
    r"(Montgomery(2Edwards|Add|Double)\.in1?|Window.*\.base|.*\.addIn)": montgomery(P),
    r"(MontgomeryAdd\.in2|.*\.dblIn)": montgomery(Q),
    r"(Edwards2Montgomery|Point2Bits.*|EscalarMulWindow)\.in|EscalarMul\.inp|.*\.(p|base)": P,
    r"Baby.*\.x1?|.*\.Ax": P[0],
    r"Baby.*\.y1?|.*\.Ay": P[1],
    r"BabyAdd\.x2|.*\.R8x": Q[0],
    r"BabyAdd\.y2|.*\.R8y": Q[1],
    r"Decoder\.inp|Multiplexer\.sel": 2,
    r"SMTProcessor\.fnc": [0, 0],
    r".*\.enabled": 0,
}


def value(name, sizes, rng):
    """Returns the value of an input, with numbers as strings."""
    for pattern, fixed in VALUES.items():
        if re.fullmatch(pattern, name):
            return [str(x) for x in fixed] if sizes else str(fixed)
    if sizes:
        return [value(name, sizes[1:], rng) for _ in range(sizes[0])]
    return str(rng.randrange(2 if BITS.fullmatch(name) else 8))


def wrapped(file, name, parameters, body, chosen=None):
    """Returns the source of a circuit that uses the template, and inputs for it."""
    arguments = ARGUMENTS | SPECIAL_ARGUMENTS.get(name, {}) | dict(nout=10) | (chosen or {})
    lines = [f"component tested = {name}({', '.join(str(arguments[p]) for p in parameters)});"]
    inputs, rng = {}, random.Random(name)
    signals = re.findall(r"signal\s+(input|output)\s+(\w+)([^;]*);", body)
    for kind, signal, brackets in sorted(signals, key=lambda found: found[0]):
        sizes = [eval(size, {}, arguments) for size in re.findall(r"\[(.*?)\]", brackets)]
        loops = "".join(f"for (var i{d} = 0; i{d} < {size}; i{d}++) " for d, size in enumerate(sizes))
        one = signal + "".join(f"[i{d}]" for d in range(len(sizes)))
        lines.append(f"signal {kind} {signal}{''.join(f'[{size}]' for size in sizes)};")
        if kind == "output":
            lines.append(f"{loops}{{ {one} <== tested.{one}; }}")
            continue
        inputs[signal] = value(f"{name}.{signal}", sizes, rng)
        lines.append(f"{loops}{{ tested.{one} <== {one}; }}")
        if BITS.fullmatch(f"{name}.{signal}"):
            lines.append(f"{loops}{{ {one} * ({one} - 1) === 0; }}")
        if COMPARISON.fullmatch(name):
            lines.append(f"{loops}{{ _ <== Num2Bits({arguments['n']})({one}); }}")
    # Some files use templates that they do not include.
    needed = ["sha256/xor3", "sha256/rotate", "sha256/shift", "sha256/sigma", "binsum"] if file.startswith("sha256/") else []
    if re.match("smt/smt(lev|.*(level|sm))", file):
        needed = ["comparators", "gates", "switcher", "smt/smthash_poseidon"]
    includes = "".join(f'include "{included}.circom";\n' for included in needed + [file])
    source = f"pragma circom 2.1.6;\n{includes}template Wrapper() {{\n" + "\n".join(lines) + "\n}\ncomponent main = Wrapper();\n"
    # A witness for EdDSAVerifier needs a real signature.
    return source, None if name == "EdDSAVerifier" else inputs


def templates(circuits):
    """Yields the file, the name, the parameters and the body of each template."""
    for path in sorted(circuits.rglob("*.circom")):
        text = re.sub(r"/\*.*?\*/|//[^\n]*", "", path.read_text(), flags=re.S)
        for template in re.split(r"\btemplate\s+", text)[1:]:
            name, parameters = re.match(r"(\w+)\s*\((.*?)\)", template).groups()
            yield str(path.relative_to(circuits).with_suffix("")), name, re.findall(r"\w+", parameters), template


def main(program, work, level="--O0", pattern=""):
    work, counts = Path(work).resolve(), {}
    for file, name, parameters, body in templates(install_circomlib(work)):
        label = f"{file.replace('/', '-')}.{name}"
        if not re.search(pattern, label):
            continue
        r1cs = build(work, label, *wrapped(file, name, parameters, body), level)
        result, details = "does not compile", ""
        if r1cs:
            began = time.monotonic()
            report = audit(program, r1cs, r1cs.with_suffix(".wtns"))
            found = sorted({finding["class"] for finding in report["findings"]})
            result = report["verdict"]
            if name in BROKEN:
                result = "broken, reported" if found else "WRONG"
            elif found:
                result = "WRONG"
            rules = sorted({gap["rule"] for gap in report["gaps"]})
            details = f"{report['constraints']:6} constraints {time.monotonic() - began:5.1f} s  {' '.join(found + rules)}"
        counts[result] = counts.get(result, 0) + 1
        print(f"{label:48} {result:17} {details}", flush=True)
    print(counts)
    return "WRONG" in counts


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
