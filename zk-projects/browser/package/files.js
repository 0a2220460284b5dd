// Reads files from paths, URLs and memory, and finds the sections of a .zkey or .wtns.
// docs/zk/file-formats.md describes the formats.

/** Size of a file's header (magic word, version, number of sections), and of a section's header (number, length). */
export const HEADER_BYTES = 12;
export const SECTION_COUNT_OFFSET = 8;
/** Size of a field element. */
export const SCALAR_BYTES = 32;
/** The modulus of the scalar field of BN254. */
export const PRIME = 21888242871839275222246405745257275088548364400416034343698204186575808495617n;
/** The name of the curve for each modulus of a scalar field. */
export const CURVES = new Map([
  [PRIME, "BN254"],
  [52435875175126190479447740508185965837690552500527637822603658699938581184513n, "BLS12-381"],
]);

/** Returns a module of Node.js, or `undefined` in a browser. Bundlers would try to resolve an import. */
export const builtin = (name) => globalThis.process?.getBuiltinModule?.(`node:${name}`);

/** Prints to standard error if NODE_DEBUG contains `keyproof`. */
export const debug = builtin("util")?.debuglog("keyproof") ?? (() => {});

/** Returns the error for a file of the kind `zkey`, `wtns` or `wasm`. */
export const unusable = (kind, problem) => new Error(`the .${kind} file cannot be used: ${problem}`);

/**
 * Returns the `size` of a file, a function `read(start, end)` that returns a copy of these bytes,
 * and the absolute `path` of a regular file.
 */
export async function openFile(source, kind) {
  if (typeof source === "string" || source instanceof URL) {
    const isPath = builtin("fs") && !/^(https?|blob|data):/.test(source);
    try {
      return await (isPath ? openPath(source) : download(source));
    } catch (cause) {
      throw new Error(`cannot read the .${kind} file ${source}: ${cause.message}`, { cause });
    }
  }

  if (source?.type === "mem") return openFile(source.data, kind);
  if (source?.type === "file") return openFile(source.fileName, kind);
  if (ArrayBuffer.isView(source)) return openBytes(new Uint8Array(source.buffer, source.byteOffset, source.byteLength));
  if (source?.byteLength !== undefined) return openBytes(new Uint8Array(source));
  if (source instanceof Blob) return openBlob(source);
  throw new Error(`the .${kind} file must be given as a path, a URL, a Blob or bytes`);
}

export async function readFile(source, kind) {
  const file = await openFile(source, kind);
  return file.read(0, file.size);
}

/** Reads a text file in UTF-8, or in the UTF-16 that its byte order mark names. */
export async function readText(source, kind) {
  const bytes = await readFile(source, kind);
  return new TextDecoder({ 0xff: "utf-16le", 0xfe: "utf-16be" }[bytes[0]]).decode(bytes);
}

function openBytes(bytes) {
  return { size: bytes.length, read: async (start, end) => bytes.slice(start, end) };
}

function openBlob(blob) {
  return { size: blob.size, read: async (start, end) => new Uint8Array(await blob.slice(start, end).arrayBuffer()) };
}

async function download(url) {
  const response = await fetch(url);
  if (!response.ok) throw new Error(`status ${response.status}`);
  return openBytes(new Uint8Array(await response.arrayBuffer()));
}

async function openPath(path) {
  const fs = builtin("fs/promises");
  const status = await fs.stat(path);
  if (!status.isFile()) return openBytes(new Uint8Array(await fs.readFile(path)));

  async function read(start, end) {
    const handle = await fs.open(path);
    try {
      const { buffer, bytesRead } = await handle.read(new Uint8Array(end - start), { position: start });
      if (bytesRead < buffer.length) throw new Error(`${path} has changed while it was read`);
      return buffer;
    } finally {
      await handle.close();
    }
  }
  // A file without a name, as behind /dev/fd, has no path that another process could open.
  return { size: status.size, read, path: await fs.realpath(path).catch(() => undefined) };
}

/** Returns a function from a section's number to the `start` and `end` of its content. */
export async function findSections(file, kind) {
  const incomplete = () => unusable(kind, "it is incomplete. Copy or download it again");
  async function readHeader(start) {
    if (start + HEADER_BYTES > file.size) throw incomplete();
    return new DataView((await file.read(start, start + HEADER_BYTES)).buffer);
  }

  const header = await readHeader(0);
  if (String.fromCharCode(...new Uint8Array(header.buffer, 0, kind.length)) !== kind) {
    throw unusable(kind, "it has another format. Check its address, and the order of the arguments");
  }

  const sections = new Map();
  let end = HEADER_BYTES;
  while (sections.size < header.getUint32(SECTION_COUNT_OFFSET, true)) {
    const section = await readHeader(end);
    const number = section.getUint32(0, true);
    const start = end + HEADER_BYTES;
    end = start + Number(section.getBigUint64(4, true));

    if (end > file.size) throw incomplete();
    if (sections.has(number)) throw unusable(kind, `section ${number} occurs twice`);
    sections.set(number, { start, end });
  }

  return (number) => {
    if (!sections.has(number)) throw unusable(kind, `section ${number} is missing`);
    return sections.get(number);
  };
}

/** Joins arrays of bytes. */
export function concat(parts) {
  const joined = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    joined.set(part, offset);
    offset += part.length;
  }
  return joined;
}

/** Decodes a little-endian integer. */
export const toBigInt = (bytes) => bytes.reduceRight((number, byte) => (number << 8n) | BigInt(byte), 0n);
