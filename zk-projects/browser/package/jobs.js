// The jobs that a thread can run. They make no requests.
import { computeWitness } from "./circom.js";
import { instantiate } from "./instance.js";

/** This thread's instance of prover.wasm. */
let call;

/**
 * Runs a job of one of these kinds:
 *
 * - `witness`: `values` are circom's program and its inputs. Returns a .wtns file.
 * - `bytes`: `values` are an operation of ../src/operations.rs and its arguments.
 * - `json`: the same, but the result is parsed.
 * - `ready`: does nothing.
 */
export async function runJob({ module, kind, values }, log) {
  if (kind === "ready") return;
  if (kind === "witness") return computeWitness(...values, log);

  call ??= await instantiate(module);
  try {
    const bytes = call(...values);
    return kind === "json" ? JSON.parse(new TextDecoder().decode(bytes)) : bytes;
  } catch (error) {
    // After a trap, the instance's memory is inconsistent. So the next job gets a new instance.
    call = undefined;
    if (error instanceof WebAssembly.RuntimeError) throw new Error("the prover has stopped, probably because it has run out of memory");
    throw error;
  }
}
