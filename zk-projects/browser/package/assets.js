// The files that the prover loads. In a bundle, build.js replaces each URL with the file's content.

export const program = new URL("prover.wasm", import.meta.url);
export const workerScript = new URL("worker.js", import.meta.url);
