// Calls prover.wasm. ../src/lib.rs describes the protocol.

/** Creates an instance of the compiled program. It has its own memory, and can hold one key. */
export async function instantiate(module) {
  const { exports } = await WebAssembly.instantiate(module);
  const bytesAt = (address, length) => new Uint8Array(exports.memory.buffer, address >>> 0, length);
  return {
    /** Runs an operation with arguments that are texts or bytes. Returns its result, or throws its error. */
    call(name, ...values) {
      const all = [name, crypto.getRandomValues(new Uint8Array(32)), ...values].map(toBytes);
      for (const bytes of all) bytesAt(exports.argument(bytes.length), bytes.length).set(bytes);
      const length = exports.run();
      const text = new TextDecoder().decode(bytesAt(exports.result(), Math.abs(length)));
      if (length < 0) throw new Error(text);
      return JSON.parse(text);
    },
    /** Returns the size of the instance's memory in bytes. */
    memory: () => exports.memory.buffer.byteLength,
  };
}

function toBytes(value) {
  if (typeof value === "string") return new TextEncoder().encode(value);
  return ArrayBuffer.isView(value) ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength) : new Uint8Array(value);
}
