// Runs the jobs of jobs.js on all cores. The workers share no memory, so a page needs no special headers.
import { program, workerScript } from "./assets.js";
import { builtin, readFile } from "./files.js";
import { runJob } from "./jobs.js";

/** More workers would cost more memory and time to start than they save. */
const MAX_WORKERS = 16;

const WebWorker = globalThis.Worker;
// A page in Electron can have the modules of Node.js, but not its workers.
const NodeWorker = globalThis.process?.type === "renderer" ? undefined : builtin("worker_threads")?.Worker;
const cores = builtin("os")?.availableParallelism() ?? globalThis.navigator?.hardwareConcurrency ?? 2;

/** Lends each of its items to one task at a time. Tasks wait in the order of their arrival, except for urgent ones. */
export class Lender {
  #free;
  #waiting = [];

  constructor(items) {
    this.#free = items;
  }

  async use(task, isUrgent = false) {
    const wait = (resolve) => (isUrgent ? this.#waiting.unshift(resolve) : this.#waiting.push(resolve));
    const item = this.#free.length > 0 ? this.#free.pop() : await new Promise(wait);
    try {
      return await task(item);
    } finally {
      if (this.#waiting.length > 0) this.#waiting.shift()(item);
      else this.#free.push(item);
    }
  }
}

/**
 * A worker that starts with its first job, and starts again after a crash. Where it cannot start,
 * as under the Content Security Policy of a browser extension, its jobs run in the calling thread.
 */
class Thread {
  #worker;
  #current;
  #isAvailable = true;

  async run(job, log, moved) {
    if (this.#isAvailable && !this.#worker) this.#isAvailable = await this.#start();
    return this.#isAvailable ? this.#send(job, log, moved) : runJob(job, log);
  }

  /** Returns whether the worker has started. Some browsers throw, and others report an error later. */
  async #start() {
    try {
      this.#worker = NodeWorker ? this.#startInNode() : this.#startInBrowser();
      await this.#send({ kind: "ready" });
      return true;
    } catch {
      return false;
    }
  }

  async #send(job, log, moved = []) {
    try {
      // Only a busy worker keeps Node.js alive.
      this.#worker.ref?.();
      return await new Promise((resolve, reject) => {
        this.#current = { resolve, reject, log };
        this.#worker.postMessage({ ...job, hasLog: Boolean(log) }, moved);
      });
    } finally {
      this.#worker?.unref?.();
    }
  }

  #startInNode() {
    // The options of the main program, such as its loaders, are not meant for this worker.
    const worker = new NodeWorker(workerScript, { eval: typeof workerScript === "string", execArgv: [], env: {} });
    worker.on("message", (reply) => this.#receive(reply));
    worker.on("error", (error) => this.#fail(error.message));
    return worker;
  }

  #startInBrowser() {
    const worker =
      typeof workerScript === "string"
        ? new WebWorker(URL.createObjectURL(new Blob([workerScript], { type: "text/javascript" })), { name: "keyproof-prover" })
        : new WebWorker(workerScript, { type: "module" });
    worker.onmessage = ({ data }) => this.#receive(data);
    worker.onerror = (event) => this.#fail(event.message);
    return worker;
  }

  #receive(reply) {
    if ("line" in reply) this.#current.log(reply.line);
    else if ("error" in reply) this.#current.reject(new Error(reply.error));
    else this.#current.resolve(reply.result);
  }

  #fail(reason) {
    this.#worker?.terminate();
    this.#worker = undefined;
    this.#current.reject(new Error(`a worker of the prover has failed: ${reason}`));
  }
}

class Pool {
  #threads;

  constructor(threads) {
    this.size = threads.length;
    this.#threads = new Lender(threads);
  }

  /**
   * Runs a job as soon as a thread is free. `values` can be a function that loads them, so that
   * a waiting job needs no memory. Its arrays move to the thread, so they must be copies.
   */
  run(kind, values, { log, isUrgent } = {}) {
    return this.#threads.use(async (thread) => {
      const isLoaded = typeof values === "function";
      const loaded = isLoaded ? await values() : values;
      const moved = isLoaded ? loaded.filter(ArrayBuffer.isView).map(({ buffer }) => buffer) : [];
      return thread.run({ module: await compile(), kind, values: loaded }, log, moved);
    }, isUrgent);
  }
}

let compiled;

/** Compiles prover.wasm once for all threads. After a failure, the next call tries again. */
async function compile() {
  compiled ??= readFile(program, "wasm").then((bytes) => WebAssembly.compile(bytes));
  try {
    return await compiled;
  } catch (error) {
    compiled = undefined;
    throw error;
  }
}

/** The pool that has only the calling thread. */
export const thisThread = new Pool([{ run: runJob }]);

/** The pool with a worker for each core. */
export const workers = new Pool(Array.from({ length: Math.min(cores, MAX_WORKERS) }, () => new Thread()));

/** Resolves when the prover needs no more files of this package, so that the network can be switched off. */
export function startWorkers() {
  return Promise.all(Array.from({ length: workers.size }, () => workers.run("ready", [])));
}
