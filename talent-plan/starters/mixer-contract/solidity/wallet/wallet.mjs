// The user's side of the mixer. The secrets of a note never reach the chain.

import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { poseidon } from "./poseidon.mjs";

const USAGE = `usage:
  wallet.mjs note NOTE                  create a note, and print its commitment
  wallet.mjs input NOTE EVENTS CONTEXT  print the input of the circuit
  wallet.mjs arguments DIRECTORY        print the proof, root and nullifier hash for cast`;

// The depth of the circuit's tree.
const DEPTH = 3;

function createNote(noteFile) {
  // A number of 31 bytes is below r.
  const random = () => BigInt("0x" + randomBytes(31).toString("hex"));
  const note = { nullifier: random(), secret: random() };

  writeFileSync(noteFile, toJson(note), { flag: "wx", mode: 0o600 });
  return poseidon(note.nullifier, note.secret).toString();
}

function circuitInput(noteFile, eventsFile, context) {
  const note = readJson(noteFile);
  const nullifier = BigInt(note.nullifier);

  // The data of an event begins with `0x` and the 64 digits of the commitment.
  const leaves = readJson(eventsFile).map((event) => BigInt(event.data.slice(0, 66)));
  const index = leaves.indexOf(poseidon(nullifier, BigInt(note.secret)));
  if (index < 0) fail(`${eventsFile} has no deposit of ${noteFile}`);

  const path = merklePath(leaves, index);
  return toJson({ ...note, ...path, nullifier_hash: poseidon(nullifier), context: BigInt(context) });
}

function merklePath(leaves, index) {
  let nodes = Array.from({ length: 2 ** DEPTH }, (_, i) => leaves[i] ?? 0n);
  const siblings = [];
  const bits = [];

  while (nodes.length > 1) {
    siblings.push(nodes[index ^ 1]);
    bits.push(BigInt(index % 2));

    const parent = (_, i) => poseidon(nodes[2 * i], nodes[2 * i + 1]);
    nodes = Array.from({ length: nodes.length / 2 }, parent);
    index >>= 1;
  }
  return { root: nodes[0], siblings, bits };
}

function withdrawalArguments(directory) {
  const { pi_a: a, pi_b: b, pi_c: c } = readJson(`${directory}/proof.json`);
  const [root, nullifierHash] = readJson(`${directory}/public.json`);

  // Ethereum expects the two parts of each coordinate of b in the opposite order.
  const swapped = `[[${b[0][1]},${b[0][0]}],[${b[1][1]},${b[1][0]}]]`;
  return `([${a[0]},${a[1]}],${swapped},[${c[0]},${c[1]}]) ${root} ${nullifierHash}`;
}

function readJson(file) {
  return JSON.parse(readFileSync(file, "utf8"));
}

function toJson(object) {
  return JSON.stringify(object, (_, value) => (typeof value === "bigint" ? `${value}` : value));
}

function fail(message) {
  console.error(message);
  process.exit(1);
}

const [name, ...values] = process.argv.slice(2);
const command = { note: createNote, input: circuitInput, arguments: withdrawalArguments }[name];
if (command?.length !== values.length) fail(USAGE);
console.log(command(...values));
