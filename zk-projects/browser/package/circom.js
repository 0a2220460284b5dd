// Runs the WebAssembly that circom 2 creates for a circuit, and returns the values of all wires as a .wtns file.

const PRIME = 21888242871839275222246405745257275088548364400416034343698204186575808495617n;
/** Number of 32-bit words of a field element. */
const WORDS = 8;

/** Computes the witness. `input` maps the names of signals to numbers, decimal strings, or arrays and objects of them. */
export async function calculateWitness(wasm, input) {
  const circuit = await start(wasm);
  circuit.init(1);
  const signals = flatten(input, "", new Map());
  for (const [name, values] of signals) {
    const hash = fnv1a(name);
    const [high, low] = [Number(hash >> 32n), Number(hash & 0xffffffffn)];
    const size = circuit.getInputSignalSize(high, low);
    if (size <= 0) throw new Error(`the circuit has no input "${name}"`);
    if (size !== values.length) throw new Error(`the input "${name}" needs ${size} values, but has ${values.length}`);
    values.forEach((value, index) => {
      const number = toElement(name, value);
      for (let word = 0; word < WORDS; word++) circuit.writeSharedRWMemory(word, Number((number >> BigInt(32 * word)) & 0xffffffffn));
      circuit.setInputSignal(high, low, index);
    });
  }
  const given = [...signals.values()].reduce((sum, values) => sum + values.length, 0);
  if (given !== circuit.getInputSize()) throw new Error(`the circuit has ${circuit.getInputSize()} input values, but got ${given}`);
  return witnessFile(circuit);
}

async function start(wasm) {
  let exports;
  let details = "";
  const runtime = {
    exceptionHandler(code) {
      throw new Error(`${code === 4 ? "the input does not satisfy the circuit" : `the circuit stopped with error ${code}`}${details}`);
    },
    printErrorMessage() {
      details += ": ";
      for (let code; (code = exports.getMessageChar()); ) details += String.fromCharCode(code);
    },
    // The circuit's log can contain secrets, so it is not shown.
    writeBufferMessage() {},
    showSharedRWMemory() {},
  };
  const started = await WebAssembly.instantiate(wasm, { runtime }).catch(() => undefined);
  exports = started?.instance.exports;
  if (exports?.getFieldNumLen32?.() !== WORDS) throw new Error("the .wasm file is not a circuit of circom 2 over BN254");
  return exports;
}

/** Collects the values of each signal in `found`. A field of an object is the signal "name.field". */
function flatten(value, name, found) {
  const isObject = (item) => typeof item === "object" && item !== null && !Array.isArray(item);
  const items = [value].flat(Infinity);
  if (isObject(value)) {
    for (const [field, item] of Object.entries(value)) flatten(item, name ? `${name}.${field}` : field, found);
  } else if (items.some(isObject)) {
    value.forEach((item, index) => flatten(item, `${name}[${index}]`, found));
  } else {
    found.set(name, items);
  }
  return found;
}

/** Converts a value to a field element. The errors do not contain the value, which may be secret. */
function toElement(name, value) {
  if (typeof value === "number" && !Number.isSafeInteger(value)) throw new Error(`write large numbers of the input "${name}" as strings`);
  if (typeof value !== "boolean" && !/^(-?\d+|0x[\da-f]+)$/i.test(value)) throw new Error(`the input "${name}" is not an integer`);
  const number = BigInt(value);
  if (number >= PRIME || number <= -PRIME) throw new Error(`the input "${name}" is not below the field's modulus`);
  return (number + PRIME) % PRIME;
}

/** Returns the hash by which the circuit finds a signal. */
function fnv1a(text) {
  return new TextEncoder().encode(text).reduce((hash, byte) => BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n), 0xcbf29ce484222325n);
}

/** Writes the format of docs/format-zk-files.md. */
function witnessFile(circuit) {
  const wires = circuit.getWitnessSize();
  const file = new DataView(new ArrayBuffer(76 + 4 * WORDS * wires));
  let at = 0;
  const put = (word) => file.setUint32(4 * at++, word, true);
  const putShared = () => {
    for (let word = 0; word < WORDS; word++) put(circuit.readSharedRWMemory(word));
  };
  const [magic, version, sections] = [0x736e7477, 2, 2];
  [magic, version, sections, 1, 8 + 4 * WORDS, 0, 4 * WORDS].forEach(put);
  circuit.getRawPrime();
  putShared();
  [wires, 2, 4 * WORDS * wires, 0].forEach(put);
  for (let wire = 0; wire < wires; wire++) {
    circuit.getWitness(wire);
    putShared();
  }
  return file.buffer;
}
