// Computes witnesses and proofs in `zk-prove`, where Node.js finds that program.
// zk-prove/src/commands/package.rs describes the protocol.
import { SCALAR_BYTES, builtin, debug, findSections } from "./files.js";
import { Lender, workers } from "./pool.js";

const PROGRAM = "zk-prove";
const PROTOCOL = "keyproof-prover 1";
/** Exit code for an unusable key, or a witness that does not satisfy its circuit. */
const REJECTED = 5;
/** The signals with which an operator or the kernel ends a program on purpose. */
const STOP_SIGNALS = ["SIGKILL", "SIGTERM", "SIGINT"];

/** A permit for each running process. */
const permits = new Lender(Array(workers.size).fill("permit"));

let located;

/** Returns the path of `zk-prove`, or `undefined` if the package must work without it. */
export const findProgram = () => (located ??= locate());

let locatedForBls12381;

/** Like `findProgram`, but not for a release before 0.6, which has only BN254 and lacks this request. */
export function findProgramForBls12381() {
  const check = async (program) => (program && (await execute(program, ["js-package", "verify", "--help"])).status === 0 ? program : undefined);
  return (locatedForBls12381 ??= findProgram().then(check));
}

async function locate() {
  if (!builtin("child_process")) return undefined;

  const choice = process.env.KEYPROOF_PROVER;
  if (choice === "wasm") return undefined;
  if (choice) {
    if (builtin("path").isAbsolute(choice) && (await speaksProtocol(choice))) return choice;
    throw new Error(`KEYPROOF_PROVER must be "wasm", or the absolute path of ${PROGRAM} 0.5 or later, but is "${choice}"`);
  }

  const program = await searchPath();
  if (!program) debug(`${PROGRAM} is not in PATH`);
  else if (await speaksProtocol(program)) return program;
  else debug(`${program} is too old, or cannot be started`);
}

/**
 * Returns the first `zk-prove` in PATH that the user has installed. It gets the user's secrets, so
 * it must not come from a project: neither from the working directory, which an empty or relative
 * entry names, nor from the dependencies, which `npm run` puts first.
 */
async function searchPath() {
  const fs = builtin("fs/promises");
  const path = builtin("path");

  for (const entry of (process.env.PATH ?? "").split(path.delimiter).filter(path.isAbsolute)) {
    try {
      const directory = await fs.realpath(entry);
      if (directory === process.cwd() || entry.split(path.sep).includes("node_modules")) continue;

      const program = path.join(directory, PROGRAM);
      await fs.access(program, fs.constants.X_OK);
      return program;
    } catch {
      // This directory does not have the program.
    }
  }
}

async function speaksProtocol(program) {
  const { output = "" } = await execute(program, ["js-package", "protocol"]).catch(() => ({}));
  return output.toString().trim() === PROTOCOL;
}

/**
 * Runs a program with the `input` parts on its standard input. Returns its exit `status`, the bytes
 * of its `output`, and the lines of its `messages`. The status is not a number if the program did
 * not start, or has crashed. Rejects if it was killed.
 */
export function execute(program, words, input = []) {
  const output = [];
  const messages = [];

  return permits.use(async () => {
    const status = await new Promise((resolve, reject) => {
      const child = builtin("child_process").spawn(program, words, { env: environment() });
      child.on("error", reject);
      child.on("close", (code, signal) => resolve(code ?? signal));
      child.stdout.on("data", (chunk) => output.push(chunk));
      child.stderr.on("data", (chunk) => messages.push(chunk));

      // A program that ends early leaves its input unread, and its status says why.
      child.stdin.on("error", () => {});
      for (const part of input) child.stdin.write(part);
      child.stdin.end();
    }).catch((error) => error.code ?? error.name);

    // Repeating the work in this process would defeat a time limit, or bring it a lack of memory.
    if (STOP_SIGNALS.includes(status)) {
      throw Object.assign(new Error(`${program} was ended by ${status}, possibly for lack of memory`), { signal: status });
    }

    const lines = Buffer.concat(messages).toString().split("\n");
    return { status, output: Buffer.concat(output), messages: lines.slice(0, -1) };
  });
}

/** Returns the environment without the variables that set options of `zk-prove`. They are meant for the user's own commands. */
function environment() {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("ZK_PROVE_"));
  // This variable ends the program when this process or worker ends.
  return { ...Object.fromEntries(inherited), KEYPROOF_PACKAGE: "1" };
}

/** Logs how a step has ended. Leaves out the circuit's log, which may be secret. */
export function report(step, program, { status, messages }) {
  if (status === 0 || status === REJECTED) return debug(`${step}: ${program}`);

  const last = messages.at(-1);
  debug(`${step}: ${program} gave up with status ${status}`, last?.startsWith(`${PROGRAM}: `) ? `(${last})` : "");
}

/** Returns a .wtns file like `computeWitness`, or `undefined` if that function must compute it or word the error. */
export async function witness(program, wasm, signals, log) {
  const input = JSON.stringify(Object.fromEntries(signals), (_, value) => (typeof value === "bigint" ? String(value) : value));
  const result = await execute(program, ["js-package", "witness", `--wasm-bytes=${wasm.length}`], [wasm, input]);
  report("witness", program, result);
  if (result.status !== 0) return undefined;

  for (const line of result.messages) log?.(line);
  // A small Buffer shares its memory with others.
  return new Uint8Array(result.output);
}

/** Returns `{ proof, publicSignals }` for a result of `openFile` and the bytes of all wires, or `undefined` if the program gave up. */
export async function prove(program, key, wires) {
  await findSections(key, "zkey");

  // The program maps a key on disk, and holds only a part of it in memory.
  const words = ["js-package", "prove", `--wires=${wires.length / SCALAR_BYTES}`];
  const result = key.path
    ? await execute(program, [...words, `--zkey=${key.path}`], [wires])
    : await execute(program, [...words, `--zkey-bytes=${key.size}`], [await key.read(0, key.size), wires]);
  report("proof", program, result);

  if (result.status === REJECTED) throw new Error(result.messages.join("\n"));
  return result.status === 0 ? JSON.parse(result.output) : undefined;
}

/** Returns the verdict for the JSON texts of a verification key, public signals and a proof, or `undefined` if the program gave up. */
export async function verify(program, documents) {
  const [key, signals] = documents.map((document) => Buffer.byteLength(document));
  const result = await execute(program, ["js-package", "verify", `--key-bytes=${key}`, `--public-bytes=${signals}`], documents);
  report("verification", program, result);

  if (result.status === REJECTED) throw new Error(result.messages.join("\n"));
  return result.status === 0 ? JSON.parse(result.output) : undefined;
}
