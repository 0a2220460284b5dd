// A thread of pool.js: answers each job with a result or an error.
import { runJob } from "./jobs.js";

const port = globalThis.process?.getBuiltinModule?.("node:worker_threads").parentPort ?? globalThis;

port.onmessage = async ({ data: job }) => {
  const log = job.hasLog ? (line) => port.postMessage({ line }) : undefined;
  try {
    const result = await runJob(job, log);
    port.postMessage({ result }, result instanceof Uint8Array ? [result.buffer] : []);
  } catch (error) {
    port.postMessage({ error: error.message });
  }
};
