// Calls prover.wasm. ../src/lib.rs describes the protocol.

/**
 * Creates an instance of the compiled program, and returns a function that runs an operation in it.
 * The function takes the operation's name, and texts or bytes. It returns bytes, or throws.
 */
export async function instantiate(module) {
  const { exports } = await WebAssembly.instantiate(module);
  const bytesAt = (address, length) => new Uint8Array(exports.memory.buffer, address >>> 0, length);

  return (name, ...values) => {
    const seed = crypto.getRandomValues(new Uint8Array(32));
    for (const value of [name, seed, ...values]) {
      const bytes = typeof value === "string" ? new TextEncoder().encode(value) : value;
      bytesAt(exports.argument(bytes.length), bytes.length).set(bytes);
    }

    const length = exports.run();
    const result = bytesAt(exports.result(), Math.abs(length)).slice();
    if (length < 0) throw new Error(new TextDecoder().decode(result));
    return result;
  };
}
