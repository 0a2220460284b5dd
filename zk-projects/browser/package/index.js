// Groth16 proofs in the browser. A file can be given as a URL, a Blob, or bytes.

const worker = new Worker(new URL("worker.js", import.meta.url), { type: "module" });
const failed = new Promise((_, reject) => (worker.onerror = () => reject(new Error("the prover's worker cannot start"))));
let keys = 0;

function ask(method, ...values) {
  const { port1, port2 } = new MessageChannel();
  const answered = new Promise((resolve, reject) => {
    port1.onmessage = ({ data }) => {
      port1.close();
      "error" in data ? reject(new Error(data.error)) : resolve(data.result);
    };
  });
  worker.postMessage({ method, values }, [port2]);
  return Promise.race([answered, failed]);
}

/** Resolves when the prover needs no more files of this package, so that the network can be switched off. */
export const ready = ask("ready");

/** Runs one of the operations in ../src/operations.rs that need no key. */
export const run = (...values) => ask("run", ...values);

async function read(file) {
  if (file instanceof Blob) return file.arrayBuffer();
  if (typeof file !== "string" && !(file instanceof URL)) return file;
  const response = await fetch(file);
  if (!response.ok) throw new Error(`${file}: status ${response.status}`);
  return response.arrayBuffer();
}

/**
 * Loads and checks a .zkey. Refuses a key without a contribution, for which anyone could forge proofs.
 * @param {{digest?: string}} options `digest` is the SHA-256 that the file must have, in hexadecimal digits.
 */
export async function load(zkey, { digest: expected } = {}) {
  const bytes = await read(zkey);
  const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
  const digest = Array.from(hash, (byte) => byte.toString(16).padStart(2, "0")).join("");
  if (expected !== undefined && digest !== expected) throw new Error("the key does not have the expected digest");
  const key = keys++;
  const call = (...values) => ask("call", key, ...values);
  return {
    /** `constraints`, `publicInputs`, `digest`, `contributors`, and `insecure` for a development key. The last two are not verified. */
    info: { ...(await ask("load", key, bytes)), digest },
    /** Returns `{proof, publicSignals}` as snarkjs does, from circom's `wasm` and an `input`, or from a `witness` (.wtns). */
    prove: async ({ wasm, input, witness }) => (witness ? call("prove", await read(witness)) : ask("prove", key, await read(wasm), input)),
    /** Returns whether the proof is valid for these public signals. Throws if they have a wrong format. */
    verify: ({ proof, publicSignals }) => call("verify", JSON.stringify(proof), JSON.stringify(publicSignals)),
    /** Returns the size of the prover's memory in bytes. */
    memory: () => ask("memory", key),
    /** Releases the key's memory. */
    close: () => ask("close", key),
    /** Runs one of the operations in ../src/operations.rs. */
    call,
  };
}
