"""Compiles circuits, reads and writes their files, and runs the audit. Shares no code with the audit."""

import json
import struct
import subprocess
from pathlib import Path

R = 21888242871839275222246405745257275088548364400416034343698204186575808495617
CIRCOM = Path(__file__).resolve().parents[4] / "node_modules/.bin/circom2"


def install_circomlib(work):
    """Installs circomlib in the directory `work`, and returns the directory of its circuits."""
    circuits = work / "node_modules/circomlib/circuits"
    if not circuits.exists():
        work.mkdir(parents=True, exist_ok=True)
        subprocess.run(["npm", "install", "--silent", "--prefix", work, "circomlib@2.0.5"], check=True)
    return circuits


def build(work, name, source, inputs, level="--O1"):
    """Compiles a circuit, and computes its witness unless `inputs` is None. Reuses the files of an earlier run.

    Returns the path of the .r1cs file, or None if the source does not compile."""
    place = work / (name + level)
    place.mkdir(exist_ok=True)
    circuit, done = place / "c.circom", place / "done"
    key = source + json.dumps(inputs)
    if not done.exists() or done.read_text() != key:
        circuit.write_text(source)
        (place / "c.r1cs").unlink(missing_ok=True)
        command = [CIRCOM, circuit.relative_to(work), "-l", "node_modules/circomlib/circuits", level]
        command += ["--r1cs", "--sym", "--wasm", "-o", place.name]
        compiled = subprocess.run(command, cwd=work, capture_output=True, text=True)
        (place / "log").write_text(compiled.stdout + compiled.stderr)
        if compiled.returncode == 0 and inputs is not None:
            (place / "input.json").write_text(json.dumps(inputs))
            command = ["node", "c_js/generate_witness.js", "c_js/c.wasm", "input.json", "c.wtns"]
            subprocess.run(command, cwd=place, check=True)
        done.write_text(key)
    return place / "c.r1cs" if (place / "c.r1cs").exists() else None


def sections(path):
    data, at, found = path.read_bytes(), 12, {}
    while at < len(data):
        number, size = struct.unpack_from("<IQ", data, at)
        found[number] = data[at + 12 : at + 12 + size]
        at += 12 + size
    return found


def read_witness(path):
    data = sections(path)[2]
    return [int.from_bytes(data[at : at + 32], "little") for at in range(0, len(data), 32)]


class R1cs:
    """A constraint system. Each constraint is three lists of (wire, coefficient)."""

    def __init__(self, path):
        self.sections = sections(path)
        self.wires, outputs, public, private, _, count = struct.unpack_from("<IIIIQI", self.sections[1], 36)
        labels = struct.unpack(f"<{self.wires}Q", self.sections[3])
        self.outputs = range(1, 1 + outputs)
        self.inputs = [wire for wire, label in enumerate(labels) if outputs < label <= outputs + public + private]
        self.constraints, self.encoded = [], []
        data, at = self.sections[2], 0
        for _ in range(count):
            start, rows = at, []
            for _ in range(3):
                end = at + 4 + 36 * int.from_bytes(data[at : at + 4], "little")
                terms = struct.iter_unpack("<I32s", data[at + 4 : end])
                rows.append([(wire, int.from_bytes(k, "little")) for wire, k in terms])
                at = end
            self.constraints.append(rows)
            self.encoded.append(data[start:at])

    def write_without(self, index, path):
        """Writes the system without one constraint."""
        kept = self.encoded[:index] + self.encoded[index + 1 :]
        parts = {1: self.sections[1][:-4] + struct.pack("<I", len(kept)), 2: b"".join(kept), 3: self.sections[3]}
        body = b"".join(struct.pack("<IQ", number, len(data)) + data for number, data in parts.items())
        path.write_bytes(b"r1cs" + struct.pack("<II", 1, 3) + body)

    def accepts(self, values):
        def value(row):
            return sum(k * values[wire] for wire, k in row)

        return all((value(a) * value(b) - value(c)) % R == 0 for a, b, c in self.constraints)


def audit(program, r1cs, witness):
    """Returns the report of the audit. If the audit calls the circuit underconstrained, checks its two witnesses."""
    paths = [r1cs.with_name("first.wtns"), r1cs.with_name("second.wtns")]
    for path in paths:
        path.unlink(missing_ok=True)
    command = [program, "--json", "audit", r1cs, "--first-wtns", paths[0], "--second-wtns", paths[1]]
    ended = subprocess.run(command + (["--wtns", witness] if witness.exists() else []), capture_output=True, text=True)
    assert ended.stdout, f"{r1cs}: {ended.stderr}"
    report = json.loads(ended.stdout)
    if report["verdict"] == "freedom":
        system, (first, second) = R1cs(r1cs), map(read_witness, paths)
        assert system.accepts(first) and system.accepts(second) and first != second, f"{r1cs}: a witness is wrong"
        assert all(first[wire] == second[wire] for wire in system.inputs), f"{r1cs}: an input changed"
    return report
