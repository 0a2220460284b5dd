// `merkle` and `password` of index.d.ts. ../src/applications.rs computes their witnesses.
import { PRIME, readFile, unusable } from "./files.js";
import { exportSolidityCallData, prove } from "./groth16.js";
import { toInteger } from "./input.js";
import { workers } from "./pool.js";

const MERKLE_SIGNALS = ["root", "nullifier", "scope", "signal"];
const PASSWORD_SIGNALS = ["commitment", "context"];

export const merkle = {
  // A voter and a member have the same kind of identity.
  newIdentity: () => workers.run("json", ["vote-new-voter"]),

  root: async (list) => workers.run("json", ["merkle-root", await readList(list)]),

  async prove({ secret, list, root, scope, signal }, zkey) {
    const numbers = [fieldElement("root", root), fieldElement("scope", scope), fieldElement("signal", signal)];
    const result = await proveWitness(zkey, MERKLE_SIGNALS, ["merkle-witness", text("secret", secret), await readList(list), ...numbers]);

    const [, nullifier] = result.publicSignals;
    return { ...result, nullifier };
  },
};

export const password = {
  newKey: () => workers.run("json", ["password-key"]),

  commitment: async (credentials) => workers.run("json", ["password-commitment", ...readCredentials(credentials)]),

  prove: async (input, zkey) =>
    proveWitness(zkey, PASSWORD_SIGNALS, ["password-witness", fieldElement("context", input.context), ...readCredentials(input)]),
};

/** Runs an operation that returns a witness, and proves it. `signalNames` are the statement's public signals. */
async function proveWitness(zkey, signalNames, operation) {
  const { proof, publicSignals } = await prove(zkey, await workers.run("bytes", operation));

  // The key says how many wires are public, and the secrets follow the statement's public signals.
  if (publicSignals.length !== signalNames.length) {
    throw unusable("zkey", `it has ${publicSignals.length} public signals instead of ${signalNames.join(", ")}, so it is for another circuit and could reveal your secret`);
  }

  const words = (await exportSolidityCallData(proof, [])).match(/[\da-f]{64}/g);
  return { proof, publicSignals, calldata: `0x${words.join("")}` };
}

async function readList(list) {
  if (!Array.isArray(list)) return readFile(list, "txt");
  return list.map((leaf, index) => fieldElement(`list[${index}]`, leaf)).join("\n");
}

function readCredentials({ service, user, password, key }) {
  // A proof with a forgotten key would let the verifier guess the password.
  if (key === undefined) throw new Error('"key" is missing: pass the text of the key file, or null to use none');

  const required = [text("service", service), text("user", user), text("password", password)];
  return key === null ? required : [...required, text("key", key)];
}

function text(name, value) {
  if (typeof value !== "string" || value === "") throw new Error(`"${name}" must be a non-empty string`);
  return value;
}

function fieldElement(name, value) {
  const number = toInteger(value);
  if (!(number >= 0n && number < PRIME)) throw new Error(`"${name}" must be a non-negative integer below the order of BN254's scalar field`);
  return number.toString();
}
