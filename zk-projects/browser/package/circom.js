// Runs the witness generators of circom 2.0.0 to 2.3.0. The crate `circom` describes their calling convention.
import { CURVES, SCALAR_BYTES, concat, toBigInt, unusable } from "./files.js";

/** Number of 32-bit words of a field element. */
const WORDS = 8;
/** circom's exception for a constraint or an assertion that does not hold. */
const ASSERTION_FAILED = 4;
/** Largest length of a message of the program. */
const MAX_MESSAGE_BYTES = 1000;

/** The latest generator. While it is in memory, V8 reuses its optimised code for the same bytes. */
const kept = {};

/** Returns a .wtns file. `signals` is the result of `readSignals`. `log` is optional, and gets the lines of circom's `log()`. */
export async function computeWitness(wasm, signals, log) {
  try {
    const { circuit, prime } = await start(wasm, log);
    circuit.init(0);
    checkInputs(circuit, signals);

    // The last input starts the computation.
    for (const [name, values] of signals) {
      const [high, low] = halves(fnv1a(name));
      for (const [index, value] of values.entries()) {
        writeShared(circuit, ((value % prime) + prime) % prime);
        circuit.setInputSignal(high, low, index);
      }
    }
    return witnessFile(circuit);
  } catch (error) {
    // Errors of a subclass come from the engine: a trap, a missing function, or too little memory.
    throw error.name === "Error" ? error : new Error(`the witness generator has failed: ${error.message}`);
  }
}

async function start(wasm, log) {
  const module = await WebAssembly.compile(wasm).catch(() => {
    throw unusable("wasm", "it is damaged, or not WebAssembly. Check its address, and the order of the arguments");
  });
  if (!WebAssembly.Module.exports(module).some(({ name }) => name === "getFieldNumLen32")) {
    throw unusable("wasm", "it is not a witness generator of circom 2");
  }

  kept.module = module;

  const runtime = hostFunctions(module, () => circuit, log);
  const { exports: circuit } = await WebAssembly.instantiate(module, { runtime });

  circuit.getRawPrime();
  const prime = toBigInt(sharedBytes(circuit));
  if (circuit.getFieldNumLen32() !== WORDS || !CURVES.has(prime)) {
    throw unusable("wasm", "the circuit was compiled for another curve than BN254 or BLS12-381: pass `--prime bn128` or `--prime bls12381` to circom");
  }
  return { circuit, prime };
}

/** Returns the functions that the program imports. `circuit` returns its exports. */
function hostFunctions(module, circuit, log) {
  // Before circom 2.0.7, `log()` has no strings, and a failed assertion does not print its place.
  const isOld = !WebAssembly.Module.imports(module).some(({ name }) => name === "writeBufferMessage");
  const places = [];
  const line = [];
  const endLine = () => log(line.splice(0).join(" "));

  return {
    exceptionHandler(code) {
      if (code !== ASSERTION_FAILED) throw new Error(`the witness generator has stopped with exception ${code}`);
      if (places.length === 0) places.push(readMessage(circuit()));
      // The tests of many circuits search for the words "Assert Failed".
      throw new Error(`the input does not satisfy the circuit. Error: Assert Failed. ${places.join("\n")}`);
    },
    printErrorMessage() {
      places.push(readMessage(circuit()));
    },
    writeBufferMessage() {
      if (!log) return;
      const text = readMessage(circuit());
      if (text === "\n") endLine();
      else line.push(text);
    },
    showSharedRWMemory() {
      if (!log) return;
      line.push(toBigInt(sharedBytes(circuit())));
      if (isOld) endLine();
    },
    // Programs of circom 2.2.0 import this function, but never call it.
    printDebug() {},
  };
}

function readMessage(circuit) {
  const bytes = [];
  while (bytes.length < MAX_MESSAGE_BYTES) {
    const byte = circuit.getMessageChar();
    if (byte === 0) break;
    bytes.push(byte);
  }
  return new TextDecoder().decode(new Uint8Array(bytes));
}

function checkInputs(circuit, signals) {
  const { total, sizeOf } = circuit.getInputSignalSize
    ? { total: circuit.getInputSize(), sizeOf: (hash) => circuit.getInputSignalSize(...halves(hash)) }
    : readInputTable(circuit);

  let given = 0;
  for (const [name, { length }] of signals) {
    const size = sizeOf(fnv1a(name));
    if (size <= 0) throw new Error(`the circuit has no input "${name}"`);
    if (size !== length) throw new Error(`the input "${name}" has a wrong number of values: ${length} instead of ${size}`);
    given += length;
  }

  if (given !== total) throw new Error(`inputs are missing: the circuit takes ${total} values in all, but got ${given}`);
}

/** Finds the sizes of the inputs before circom 2.0.4. The module `sizes` of the crate `circom` describes the table. */
function readInputTable(circuit) {
  const table = { offset: 40, entries: 256, entryBytes: 12, counterOffset: 5160 };
  const memory = new DataView(circuit.memory.buffer, circuit.getSharedRWMemoryStart());
  const total = memory.getUint32(table.counterOffset, true);

  const starts = new Map();
  for (let entry = 0; entry < table.entries; entry++) {
    const offset = table.offset + entry * table.entryBytes;
    const hash = memory.getBigUint64(offset, true);
    if (hash !== 0n) starts.set(hash, memory.getUint32(offset + 8, true));
  }

  // Each input ends where the next one begins.
  const bounds = [...starts.values()].sort((a, b) => a - b);
  bounds.push(bounds[0] + total);
  function sizeOf(hash) {
    const start = starts.get(hash);
    const end = bounds.find((bound) => bound > start);
    return end === undefined ? 0 : end - start;
  }
  return { total, sizeOf };
}

/** Returns the hash by which the circuit finds a signal. */
function fnv1a(text) {
  let hash = 0xcbf29ce484222325n;
  for (const byte of new TextEncoder().encode(text)) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}

const halves = (hash) => [Number(hash >> 32n), Number(hash & 0xffffffffn)];

/** Returns a view of the memory through which circom passes field elements. */
const sharedBytes = (circuit) => new Uint8Array(circuit.memory.buffer, circuit.getSharedRWMemoryStart(), SCALAR_BYTES);

function writeShared(circuit, number) {
  for (let word = 0; word < WORDS; word++) circuit.writeSharedRWMemory(word, Number(BigInt.asUintN(32, number >> BigInt(32 * word))));
}

/** Writes the format of docs/zk/file-formats.md. */
function witnessFile(circuit) {
  const count = circuit.getWitnessSize();
  const shared = sharedBytes(circuit);
  const values = new Uint8Array(count * SCALAR_BYTES);
  for (let wire = 0; wire < count; wire++) {
    circuit.getWitness(wire);
    values.set(shared, wire * SCALAR_BYTES);
  }

  const u32 = (number) => new Uint8Array(Uint32Array.of(number).buffer);
  const u64 = (number) => new Uint8Array(BigUint64Array.of(BigInt(number)).buffer);
  circuit.getRawPrime();
  const header = concat([u32(SCALAR_BYTES), shared, u32(count)]);

  const version = 2;
  const sections = [header, values].map((content, index) => [u32(index + 1), u64(content.length), content]);
  return concat([new TextEncoder().encode("wtns"), u32(version), u32(sections.length), ...sections.flat()]);
}
