// The functions of index.d.ts. They take the arguments of snarkjs, also those that they do not need.
import { CURVES, SCALAR_BYTES, builtin, debug, findSections, openFile, readFile, toBigInt, unusable } from "./files.js";
import { readSignals, toInteger } from "./input.js";
import { ProvingKey } from "./key.js";
import * as native from "./native.js";
import { Lender, thisThread, workers } from "./pool.js";
import { run } from "./setup.js";
import { delegate, isInstalled } from "./snarkjs.js";

const WITNESS_HEADER = 1;
const WITNESS_VALUES = 2;
const KEY_HEADER = 2;
/** Size of a coordinate on BLS12-381. */
const LONG_COORDINATE_BYTES = 48;

/** A permit for each proof in progress. More proofs at once would only need more memory. */
const permits = new Lender(Array(workers.size).fill("permit"));

export async function fullProve(input, wasm, zkey, logger, _witnessOptions, options) {
  const signals = readSignals(input);
  return proveWith(zkey, options, (backend) => runCircuit(backend, wasm, signals, logger));
}

export async function prove(zkey, witness, _logger, options) {
  return proveWith(zkey, options, async () => witness);
}

/** Returns where a call computes: in `program` if there is one, and otherwise in the threads of `pool`. */
async function chooseBackend(options) {
  return options?.singleThread ? { pool: thisThread } : { pool: workers, program: await native.findProgram() };
}

/** Opens the key while `getWitness` runs, and then creates the proof. */
function proveWith(zkey, options, getWitness) {
  return permits.use(async () => {
    const backend = await chooseBackend(options);
    const { pool, program } = backend;
    const opening = openFile(zkey, "zkey");
    const finding = opening.then(curveOfKey);
    const checkKey = async () => ((await finding) === "BN254" ? ProvingKey.open(await opening, pool) : undefined);
    const [file, curve, witness, checked] = await Promise.all([opening, finding, getWitness(backend).then(readWitness), program ? undefined : checkKey()]);
    if (witness.curve !== curve) throw unusable("wtns", `the circuit is for ${witness.curve}, but the key is for ${curve}. Use circom's option --prime`);

    // Even with `singleThread`, a process is better than snarkjs, which does not check the key.
    const prover = curve === "BN254" ? program : await native.findProgramForBls12381();
    const result = prover && (await native.prove(prover, file, witness.wires));
    if (result) return result;
    if (curve !== "BN254") return delegateBls12381("groth16", "prove", await forSnarkjs(file), await forSnarkjs(witness.file), undefined, options);

    debug("proof: WebAssembly");
    const key = checked ?? (await checkKey());
    return key.prove(witness.wires);
  });
}

/** Returns the curve of a result of `openFile`. For an unknown one, the reader of BN254 words the error. */
async function curveOfKey(file) {
  const { start, end } = (await findSections(file, "zkey"))(KEY_HEADER);
  const [coordinateBytes] = await file.read(start, Math.min(start + 1, end));
  return coordinateBytes === LONG_COORDINATE_BYTES ? "BLS12-381" : "BN254";
}

/** Calls snarkjs for the curve that our WebAssembly lacks. */
async function delegateBls12381(group, name, ...values) {
  if (await isInstalled()) return delegate(group, name, ...values);

  const remedy = builtin("fs") ? "install zk-prove 0.6 or later, or run `npm install snarkjs-original@npm:snarkjs`" : "import the function from snarkjs itself";
  throw new Error(`the key is for BLS12-381, but the WebAssembly of keyproof-prover has only BN254: ${remedy}`);
}

/** Returns a result of `openFile` as snarkjs takes it. */
const forSnarkjs = async (file) => file.path ?? file.read(0, file.size);

async function runCircuit({ pool, program }, wasm, signals, logger) {
  const generator = await readFile(wasm, "wasm");
  const log = logger?.info?.bind(logger);

  const witness = program && (await native.witness(program, generator, signals, log));
  if (witness) return witness;

  debug("witness: WebAssembly");
  return pool.run("witness", [generator, signals], { log });
}

/** Returns an opened .wtns `file`, its `curve`, and the bytes of its `wires`. */
async function readWitness(source) {
  const file = await openFile(source, "wtns");
  const section = await findSections(file, "wtns");
  const read = ({ start, end }) => file.read(start, end);

  // The prime follows its length, which has four bytes.
  const header = await read(section(WITNESS_HEADER));
  const curve = CURVES.get(toBigInt(header.subarray(4, 4 + SCALAR_BYTES)));
  if (!curve) throw unusable("wtns", "it is for another curve than BN254 or BLS12-381");
  return { file, curve, wires: await read(section(WITNESS_VALUES)) };
}

export async function calculateWitness(input, wasm, target) {
  const fs = builtin("fs/promises");
  if (target?.type === "file") target = target.fileName;
  const isPath = fs && typeof target === "string";
  if (!isPath && target?.type !== "mem") throw new Error('the witness must go to { type: "mem" }, or to a path in Node.js');

  const witness = await runCircuit(await chooseBackend(), wasm, readSignals(input));
  if (isPath) {
    // The witness contains the secrets. An existing file would keep its permissions.
    const temporary = `${target}.${crypto.randomUUID()}`;
    await fs.writeFile(temporary, witness, { mode: 0o600, flag: "wx" });
    await fs.rename(temporary, target).finally(() => fs.rm(temporary, { force: true }));
  } else {
    target.data = witness;
  }
}

export async function exportWitness(witness) {
  const { wires } = await readWitness(witness);
  const wire = (_, index) => toBigInt(wires.subarray(index * SCALAR_BYTES, (index + 1) * SCALAR_BYTES));
  return Array.from({ length: wires.length / SCALAR_BYTES }, wire);
}

export async function exportVerificationKey(zkey, logger) {
  try {
    const file = await openFile(zkey, "zkey");
    if ((await curveOfKey(file)) !== "BN254") return await exportBls12381Key(await forSnarkjs(file), logger);

    const key = await ProvingKey.open(file, workers);
    return await key.verificationKey();
  } catch (error) {
    // In snarkjs, this function also serves PLONK and FFLONK.
    if (!error.message.includes("not for Groth16")) throw error;
    return delegate("zKey", "exportVerificationKey", zkey, logger);
  }
}

async function exportBls12381Key(zkey, logger) {
  const program = await native.findProgramForBls12381();
  if (!program) return delegateBls12381("zKey", "exportVerificationKey", zkey, logger);

  const target = { type: "mem" };
  await run(program, { command: "zkey export verificationkey", sources: [[zkey, "zkey"]], target });
  return JSON.parse(new TextDecoder().decode(target.data));
}

export async function verify(verificationKey, publicSignals, proof) {
  const { protocol, curve, vk_alpha_1, vk_beta_2, vk_gamma_2, vk_delta_2, IC } = verificationKey ?? {};
  if (![vk_alpha_1, vk_beta_2, vk_gamma_2, vk_delta_2, IC].every(Array.isArray)) {
    throw new Error("the verification key must be the parsed content of a verification_key.json for Groth16");
  }
  checkKinds(proof, publicSignals);

  const key = {
    protocol,
    curve,
    vk_alpha_1: pointOfG1(vk_alpha_1),
    vk_beta_2: pointOfG2(vk_beta_2),
    vk_gamma_2: pointOfG2(vk_gamma_2),
    vk_delta_2: pointOfG2(vk_delta_2),
    IC: IC.map(pointOfG1),
  };
  const points = { pi_a: pointOfG1(proof.pi_a), pi_b: pointOfG2(proof.pi_b), pi_c: pointOfG1(proof.pi_c) };

  // As in snarkjs, a text must be a plain number. A caller may compare nullifiers as texts.
  if (publicSignals.some((signal) => typeof signal === "string" && !/^(\d+|0x[\da-fA-F]+)$/.test(signal))) return false;

  const documents = [key, decimals(publicSignals), points].map((document) => JSON.stringify(document));
  if (curve !== "bls12381" && !isLong(vk_alpha_1)) return workers.run("json", ["verify", ...documents]);

  const program = await native.findProgramForBls12381();
  const verdict = program && (await native.verify(program, documents));
  return verdict ?? delegateBls12381("groth16", "verify", { ...verificationKey, curve: "bls12381" }, publicSignals, proof);
}

export async function exportSolidityCallData(proof, publicSignals) {
  checkKinds(proof, publicSignals);

  function word(value) {
    const number = toInteger(value);
    if (!(number >= 0n && number < 1n << 256n)) throw new Error("the proof and the public signals must consist of integers from 0 to 2^256 - 1");
    return `"0x${number.toString(16).padStart(64, "0")}"`;
  }
  const pair = ([first, second]) => `[${word(first)}, ${word(second)}]`;

  // A coordinate of BLS12-381 fills two words. As in snarkjs, a zero stands for an empty list of signals.
  const halves = (value) => [toInteger(value) >> 256n, BigInt.asUintN(256, toInteger(value))];
  const points = [proof.pi_a, proof.pi_b, proof.pi_c].map((point) => point.slice(0, 2).flat());
  if (proof.curve === "bls12381" || isLong(proof.pi_a)) {
    const lists = [...points.map((numbers) => numbers.flatMap(halves)), publicSignals.length > 0 ? publicSignals : [0]];
    return lists.map((list) => `[${list.map(word)}]`).join();
  }

  // The EVM expects the imaginary part of each coordinate first.
  const b = proof.pi_b.slice(0, 2).map(([real, imaginary]) => pair([imaginary, real]));
  return `${pair(proof.pi_a)},[${b}],${pair(proof.pi_c)},[${publicSignals.map(word)}]`;
}

/** Returns whether a point of G1 has the coordinates of BLS12-381. Not every tool names the curve. */
const isLong = (point) => point.some((value) => toInteger(value) >= 1n << 256n);

function checkKinds(proof, publicSignals) {
  if (![proof?.pi_a, proof?.pi_b, proof?.pi_c, publicSignals].every(Array.isArray)) {
    throw new Error("the proof must have pi_a, pi_b and pi_c, and the public signals must be an array. Check the order of the arguments");
  }
}

// As in snarkjs, a point may lack its third coordinate, and a number may be a BigInt or hexadecimal.
const pointOfG1 = ([x, y, z = 1]) => decimals([x, y, z]);
const pointOfG2 = ([x, y, z = [1, 0]]) => decimals([x, y, z]);
const decimals = (value) => (Array.isArray(value) ? value.map(decimals) : toInteger(value)?.toString());
