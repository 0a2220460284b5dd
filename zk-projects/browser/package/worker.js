// Does all computation, so that the page does not freeze. After its start, the worker makes no request.
import { calculateWitness } from "./circom.js";
import { instantiate } from "./instance.js";

const program = WebAssembly.compileStreaming(fetch(new URL("prover.wasm", import.meta.url)));
/** The instance of each loaded key, by the number that the page gave it. */
const instances = new Map();

const methods = {
  ready: () => program.then(() => true),
  run: async (...values) => (await instantiate(await program)).call(...values),
  async load(key, zkey) {
    const instance = await instantiate(await program);
    const description = instance.call("load", zkey);
    instances.set(key, instance);
    return description;
  },
  call: (key, ...values) => instanceOf(key).call(...values),
  async prove(key, wasm, input) {
    // A trap in the circuit's program must not count as a crash of the prover.
    const witness = await calculateWitness(wasm, input).catch(({ message }) => Promise.reject(new Error(message)));
    return instanceOf(key).call("prove", witness);
  },
  memory: (key) => instanceOf(key).memory(),
  close: (key) => instances.delete(key),
};

function instanceOf(key) {
  if (!instances.has(key)) throw new Error("the prover is closed: load the key again");
  return instances.get(key);
}

onmessage = async ({ data: { method, values }, ports: [reply] }) => {
  try {
    reply.postMessage({ result: await methods[method](...values) });
  } catch (error) {
    const crashed = error instanceof WebAssembly.RuntimeError;
    if (crashed) instances.delete(values[0]);
    reply.postMessage({ error: crashed ? "the prover has stopped, probably because it needs more memory than this browser allows" : error.message });
  }
};
