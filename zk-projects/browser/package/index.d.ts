/** An integer in decimal digits. */
export type NumericString = `${number}` | string;

/** The value of a signal, of an array or of a bus. Numbers are reduced modulo the field's prime. */
export type SignalValueType = NumericString | number | bigint | boolean | Uint8Array | readonly SignalValueType[] | CircuitSignals;

/** The inputs of a circuit, by name. */
export interface CircuitSignals {
  [signal: string]: SignalValueType;
}

/** A file in memory, as in snarkjs. */
export interface MemoryFile {
  type: string;
  data?: Uint8Array;
}

/** A file: a path in Node.js, a URL, or the content. */
export type ZKArtifact = string | URL | Uint8Array | ArrayBuffer | Blob | MemoryFile;

/** The content of `proof.json`. */
export interface Groth16Proof {
  pi_a: NumericString[];
  pi_b: NumericString[][];
  pi_c: NumericString[];
  protocol: string;
  curve: string;
}

/** The content of `public.json`: the circuit's outputs, and then its public inputs. */
export type PublicSignals = NumericString[];

export interface ProofWithSignals {
  proof: Groth16Proof;
  publicSignals: PublicSignals;
}

/** The receiver of the lines that a circuit writes with `log()`, for example `console`. */
export interface Logger {
  info(line: string): void;
}

export interface ProverOptions {
  /** Computes in the calling thread, even if workers or `zk-prove` are available. */
  singleThread?: boolean;
}

/** A function that runs in snarkjs. It rejects unless the project has installed `snarkjs-original`. */
export type Delegated = (...values: any[]) => Promise<any>;

/** A step of the trusted setup, with the arguments of snarkjs. It runs in `zk-prove` if that is installed, and is otherwise delegated. */
export type SetupStep = Delegated;

/** An element of the curve's scalar field. A string is decimal, or hexadecimal after `0x`. */
export type FieldElement = NumericString | number | bigint;

/** An integer of up to 256 bits, such as an address or a hash. It is reduced modulo the order of the scalar field. */
export type Word = NumericString | number | bigint;

export interface ProofWithCalldata extends ProofWithSignals {
  /** The `bytes proof` argument of a contract from `zk-prove export solidity`. */
  calldata: `0x${string}`;
  /** Risks to show the user before the proof is sent: a development key, or a very short list. */
  warnings: string[];
}

/** Anonymous group membership, as in `zk-prove merkle`. */
export namespace merkle {
  /** The leaves of a group, or a file with one leaf per line. */
  type List = readonly FieldElement[] | ZKArtifact;

  /**
   * Creates a member's secret, in the format of its file, and the public leaf for the list.
   *
   * The identity is random, unless it is derived from `seed`: 32 to 65 secret bytes in hexadecimal, such as a wallet's signature.
   * `label` names the group or site, and each label gives an unrelated identity.
   */
  function newIdentity(source?: { seed: string; label: string }): Promise<{ secret: string; leaf: NumericString }>;

  /** Computes the leaf of a member's secret. */
  function leaf(secret: string): Promise<NumericString>;

  /** Computes the nullifier that the member's proofs for `scope` have. */
  function nullifier(input: { secret: string; scope: Word }): Promise<NumericString>;

  /** Computes the Merkle root of a list. Rejects if it is empty, or contains an Ethereum address instead of a leaf. */
  function root(list: List): Promise<NumericString>;

  /**
   * Proves membership. The public signals are root, nullifier, scope and signal.
   *
   * Rejects if the list does not contain the member, or does not have `root`, which must come from the verifier.
   * Also rejects a key for other constraints.
   */
  function prove(
    input: { secret: string; list: List; root: FieldElement; scope: Word; signal: Word },
    zkey: ZKArtifact,
  ): Promise<ProofWithCalldata & { nullifier: NumericString }>;
}

/** Proofs of knowledge of a password, as in `zk-prove password`. They are for study: a real login should use OPAQUE (RFC 9807). */
export namespace password {
  interface Credentials {
    /** A unique name of the verifier, such as a site's origin. */
    service: string;
    user: string;
    /** It counts as the user sees it: accents are composed, and invisible characters and blanks at its ends are ignored. */
    password: string;
    /** The text of a key file. With `null`, the commitment and each proof allow an offline dictionary attack. */
    key: string | null;
  }

  /** Creates the text of a key file. */
  function newKey(): Promise<string>;

  /** Computes the commitment that the verifier stores. */
  function commitment(credentials: Credentials): Promise<NumericString>;

  /**
   * Proves knowledge of the credentials. The public signals are commitment and context. Rejects a key for other constraints.
   *
   * With the verifier's stored `commitment`, it rejects a wrong password, and matches a commitment from release 0.5 or earlier in any form.
   */
  function prove(input: Credentials & { context: Word; commitment?: FieldElement }, zkey: ZKArtifact): Promise<ProofWithCalldata>;
}

export namespace groth16 {
  /**
   * Computes the witness with circom's program, creates a proof, and verifies it.
   *
   * Rejects if a file is damaged, the key is unsafe, or the input does not satisfy the circuit.
   * `witnessOptions` has no effect.
   */
  function fullProve(
    input: CircuitSignals,
    wasm: ZKArtifact,
    zkey: ZKArtifact,
    logger?: Logger | null,
    witnessOptions?: object | null,
    options?: ProverOptions,
  ): Promise<ProofWithSignals>;

  /** Like `fullProve`, for a `.wtns` file. */
  function prove(zkey: ZKArtifact, witness: ZKArtifact, logger?: Logger | null, options?: ProverOptions): Promise<ProofWithSignals>;

  /**
   * Returns whether the proof is valid. `verificationKey` is the parsed `verification_key.json`.
   *
   * Rejects if the key is damaged or unsafe, or if an argument is of another kind.
   */
  function verify(
    verificationKey: unknown,
    publicSignals: readonly (NumericString | number | bigint)[],
    proof: Groth16Proof,
    logger?: Logger | null,
  ): Promise<boolean>;

  /** Returns the four arguments of a contract's `verifyProof`, as JSON arrays between commas. */
  function exportSolidityCallData(proof: Groth16Proof, publicSignals: readonly (NumericString | number | bigint)[]): Promise<string>;
}

export namespace wtns {
  /** Computes a witness, and writes it to a path in Node.js, or to the `data` of `{ type: "mem" }`. */
  function calculate(input: CircuitSignals, wasm: ZKArtifact, witness: string | MemoryFile | { type: "file"; fileName: string }): Promise<void>;

  /** Returns the values of a `.wtns` file. */
  function exportJson(witness: ZKArtifact): Promise<bigint[]>;

  const check: Delegated, debug: Delegated;
}

export namespace zKey {
  /** Returns the parsed `verification_key.json` of a proving key. */
  function exportVerificationKey(zkey: ZKArtifact, logger?: Logger | null): Promise<any>;

  const newZKey: SetupStep, contribute: SetupStep, beacon: SetupStep, verifyFromR1cs: SetupStep;
  const verifyFromInit: Delegated, exportSolidityVerifier: Delegated, exportJson: Delegated;
  const exportBellman: Delegated, bellmanContribute: Delegated, importBellman: Delegated;
}

export namespace curves {
  /** Returns the curve of snarkjs. Without `snarkjs-original`, the result has only `terminate()`, which does nothing. */
  function getCurveFromName(name: string, options?: ProverOptions): Promise<any>;

  const getCurveFromQ: Delegated, getCurveFromR: Delegated;
}

/** `contribute`, `beacon`, `preparePhase2` and `verify` are each a {@link SetupStep}. */
export const powersOfTau: Record<string, Delegated>;
export const r1cs: Record<string, Delegated>;
export const plonk: Record<string, Delegated>;
export const fflonk: Record<string, Delegated>;

declare const all: {
  groth16: typeof groth16;
  wtns: typeof wtns;
  curves: typeof curves;
  zKey: typeof zKey;
  powersOfTau: typeof powersOfTau;
  r1cs: typeof r1cs;
  plonk: typeof plonk;
  fflonk: typeof fflonk;
};
export default all;
