// The trusted setup, with the arguments and results of snarkjs. `zk-prove` runs it if that program
// is installed, and otherwise snarkjs does.
//
// The files of a setup are public. The caller's entropy is not passed on: `zk-prove` takes all its
// randomness from the operating system.
import { builtin, openFile } from "./files.js";
import { execute, findProgram, report } from "./native.js";
import { delegate, isInstalled } from "./snarkjs.js";

export const zKey = steps("zKey", {
  newZKey: (r1cs, ptau, target, logger) => ({ command: "groth16 setup", sources: [[r1cs, "r1cs"], [ptau, "ptau"]], target, logger }),
  contribute: contribution("zkey"),
  beacon: beacon("zkey"),
  verifyFromR1cs: (r1cs, ptau, zkey, logger) => ({ command: "zkey verify", sources: [[r1cs, "r1cs"], [ptau, "ptau"], [zkey, "zkey"]], logger }),
});

export const powersOfTau = steps("powersOfTau", {
  contribute: contribution("ptau"),
  beacon: beacon("ptau"),
  preparePhase2: (ptau, target, logger) => ({ command: "ptau prepare phase2", sources: [[ptau, "ptau"]], target, logger }),
  verify: (ptau, logger) => ({ command: "ptau verify", sources: [[ptau, "ptau"]], logger }),
});

// The commands of each phase are named like the extension of its files.
function contribution(kind) {
  return (source, target, name, _entropy, logger) => ({ command: `${kind} contribute`, sources: [[source, kind]], target, name, logger });
}

function beacon(kind) {
  return (source, target, name, value, iterationsLog2, logger) => {
    return { command: `${kind} beacon`, sources: [[source, kind]], target, operands: [value, iterationsLog2], name, logger };
  };
}

/** Returns the functions of the namespace `group`. Each of `describers` turns the arguments of one into a step for `run`. */
function steps(group, describers) {
  const implement = (name, describe) => async (...values) => {
    const program = await findProgram();
    if (!program) return delegate(group, name, ...values);

    // snarkjs accepts the insecure setups that many tests use. So it has the last word on each
    // rejection, and no result depends on which programs are installed. But it misses some points
    // outside the subgroup, which no honest file has.
    try {
      const { result, reason } = await run(program, describe(...values));
      if (result !== false || reason?.includes("subgroup") || !(await isInstalled())) return result;
    } catch (error) {
      if (error.signal || error.message.includes("subgroup") || !(await isInstalled())) throw error;
    }
    return delegate(group, name, ...values);
  };
  return Object.fromEntries(Object.entries(describers).map(([name, describe]) => [name, implement(name, describe)]));
}

/** Runs a step. Its `result` is the verdict of a verification, with a `reason`, or the hash of a circuit or a contribution. */
export async function run(program, { command, sources, target, operands = [], name, logger }) {
  const fs = builtin("fs/promises");
  const { join } = builtin("path");
  const directory = await fs.mkdtemp(join(builtin("os").tmpdir(), "keyproof-"));

  try {
    const paths = [];
    for (const [source, kind] of sources) paths.push(await pathOf(source, kind, join(directory, `source.${kind}`)));
    const written = join(directory, "target");
    if (target !== undefined) paths.push(written);

    const options = name ? ["--json", `--name=${name}`] : ["--json"];
    const result = await execute(program, [...command.split(" "), ...options, "--", ...paths, ...operands.map(String)]);
    const summary = result.output.length > 0 ? JSON.parse(result.output) : undefined;
    report(command, program, summary ? { status: 0 } : result);
    if (!summary) throw new Error(result.messages.join("\n") || `${program} has stopped with status ${result.status}`);

    if (target !== undefined) await deliver(written, target);
    return { result: resultOf(summary, logger), reason: summary.reason };
  } finally {
    await fs.rm(directory, { recursive: true });
  }
}

/** Returns the path of a file. Writes it to `copy` if it is not on disk. */
async function pathOf(source, kind, copy) {
  const file = await openFile(source, kind);
  if (file.path) return file.path;

  await builtin("fs/promises").writeFile(copy, await file.read(0, file.size));
  return copy;
}

/** Copies the file at `path` to a target of snarkjs: a path, or an object that gets its bytes. */
async function deliver(path, target) {
  const fs = builtin("fs/promises");
  if (target?.type === "mem") target.data = new Uint8Array(await fs.readFile(path));
  else await fs.copyFile(path, target?.type === "file" ? target.fileName : target);
}

/** Converts the output of `zk-prove --json`, and logs what a contributor publishes or an auditor compares. */
function resultOf({ accepted, reason, history = [], circuit_hash, contribution_hash }, logger) {
  if (reason) logger?.warn(reason);
  if (circuit_hash) logger?.info(`Circuit hash:\n${circuit_hash}`);
  if (contribution_hash) logger?.info(`Contribution hash:\n${contribution_hash}`);
  for (const contribution of history) logger?.info(`Contribution: ${JSON.stringify(contribution)}`);

  const hash = contribution_hash ?? circuit_hash;
  return accepted ?? (hash && new Uint8Array(Buffer.from(hash.replace(/\s/g, ""), "hex")));
}
