// Creates a proof from the jobs that the module `proof::prove::split` describes.
import { HEADER_BYTES, SCALAR_BYTES, SECTION_COUNT_OFFSET, concat, findSections, unusable } from "./files.js";

/** The sections with the protocol, the header, the points of the public signals, and the ceremony. */
const SHORT_SECTIONS = [1, 2, 3, 10];
const COEFFICIENTS = 4;

const G1 = { operation: "sum-g1", pointBytes: 64 };
const G2 = { operation: "sum-g2", pointBytes: 128 };
const A = { section: 5, ...G1 };
const B_G1 = { section: 6, ...G1 };
const B_G2 = { section: 7, ...G2 };
const L = { section: 8, ...G1 };
const H = { section: 9, ...G1 };

/** Numbers of points in one job. Smaller pieces need more time for each point, and larger ones more memory. */
const MIN_PIECE = 1 << 10;
const MAX_PIECE = 1 << 17;
/** The possible numbers of parts of the quotient, and the fewest rows that are worth a part. */
const PARTS = [1, 2, 4];
const MIN_PART = 1 << 11;
/** Each part copies 200 bytes for every row of the circuit. This limits the rows in all copies. */
const MAX_COPIED_ROWS = 1 << 21;

/** A checked .zkey whose long sections stay in the file. */
export class ProvingKey {
  /** `file` is a result of `openFile`. */
  static async open(file, pool) {
    const section = await findSections(file, "zkey");

    // The summary is a .zkey that has only the short sections.
    const parts = SHORT_SECTIONS.map(section).map(({ start, end }) => file.read(start - HEADER_BYTES, end));
    const summary = concat(await Promise.all([file.read(0, HEADER_BYTES), ...parts]));
    new DataView(summary.buffer).setUint32(SECTION_COUNT_OFFSET, SHORT_SECTIONS.length, true);

    const sizes = await pool.run("json", ["check-key", summary]);
    const key = Object.assign(new ProvingKey(), { pool, file, section, summary, sizes });
    key.#checkLengths();
    return key;
  }

  #checkLengths() {
    const { wires, publicSignals, domainSize } = this.sizes;
    const counts = [[A, wires], [B_G1, wires], [B_G2, wires], [L, wires - publicSignals - 1], [H, domainSize]];

    for (const [list, count] of counts) {
      const { start, end } = this.section(list.section);
      if (end - start !== count * list.pointBytes) throw unusable("zkey", `section ${list.section} does not have ${count} points`);
    }
  }

  verificationKey() {
    return this.pool.run("json", ["verification-key", this.summary]);
  }

  /** Returns `{ proof, publicSignals }` for the bytes of all wires. */
  async prove(wires) {
    const found = wires.length / SCALAR_BYTES;
    if (found !== this.sizes.wires) {
      throw new Error(`the witness has ${found} values, but the key needs ${this.sizes.wires}: use files from the same compilation of the circuit`);
    }

    // Wire 0 is the constant 1, and the public signals follow it.
    const firstPrivate = (1 + this.sizes.publicSignals) * SCALAR_BYTES;
    const publicWires = wires.slice(SCALAR_BYTES, firstPrivate);

    const [h, b, l, a] = await Promise.all([
      this.#quotient(wires).then((scalars) => this.#sums(H, scalars, this.pool.size)),
      this.#sums(B_G2, wires),
      this.#sums(L, wires.subarray(firstPrivate)),
      this.#sums(A, wires),
    ]);

    const finish = (bInG1) => this.pool.run("json", ["finish", this.summary, publicWires, a, bInG1, b, concat([l, h])]).catch(explainRejection);
    return (await finish(new Uint8Array())) ?? finish(await this.#sums(B_G1, wires));
  }

  /** Returns the scalars for H. Each of `count` parts computes every `count`-th one. */
  async #quotient(wires) {
    const { start, end } = this.section(COEFFICIENTS);
    const { domainSize } = this.sizes;
    const most = Math.min(this.pool.size, domainSize / MIN_PART, MAX_COPIED_ROWS / domainSize);
    const count = PARTS.findLast((parts) => parts <= most) ?? 1;

    // These jobs come first, because H must wait for them.
    const run = (load) => this.pool.run("bytes", load, { isUrgent: true });
    const inParts = (operation, load) =>
      Promise.all(Array.from({ length: count }, (_, index) => run(() => [operation, load(index), Uint8Array.of(index, count)])));

    const rows = await run(async () => ["rows", this.summary.slice(), await this.file.read(start, end), wires.slice(), Uint8Array.of(count)]);
    const bytes = rows.length / count;
    const remainders = await inParts("interpolate", (index) => rows.slice(index * bytes, (index + 1) * bytes));
    return interleave(await inParts("quotient", () => concat(remainders)));
  }

  /**
   * Multiplies the points of a list by scalars. Returns a sum for each piece of the list. Most lists
   * run beside others, and so need pieces for only half of the `threads`.
   */
  async #sums({ section, operation, pointBytes }, scalars, threads = Math.ceil(this.pool.size / 2)) {
    const { start } = this.section(section);
    const count = scalars.length / SCALAR_BYTES;
    const piece = Math.min(Math.max(Math.ceil(count / threads), MIN_PIECE), MAX_PIECE);

    const sums = [];
    for (let first = 0; first < count; first += piece) {
      const end = Math.min(first + piece, count);
      const load = async () => [
        operation,
        await this.file.read(start + first * pointBytes, start + end * pointBytes),
        scalars.slice(first * SCALAR_BYTES, end * SCALAR_BYTES),
      ];
      sums.push(this.pool.run("bytes", load));
    }
    return concat(await Promise.all(sums));
  }
}

/** Joins lists of scalars: the first one of each list, then the second one, and so on. */
function interleave(lists) {
  const words = SCALAR_BYTES / Uint32Array.BYTES_PER_ELEMENT;
  const joined = new Uint32Array((lists.length * lists[0].length) / Uint32Array.BYTES_PER_ELEMENT);
  for (const [index, { buffer }] of lists.entries()) {
    const list = new Uint32Array(buffer);
    for (let from = 0, to = index * words; from < list.length; from += words, to += lists.length * words) {
      for (let word = 0; word < words; word++) joined[to + word] = list[from + word];
    }
  }
  return new Uint8Array(joined.buffer);
}

/** Blames the key for an invalid B: no witness can combine points of the subgroup to a point outside it. */
function explainRejection(error) {
  if (!error.message.includes("point B of the proof")) throw error;
  throw unusable("zkey", "a point in G2 is outside the subgroup, so the key is damaged or malicious. Get it from a source that you trust");
}
