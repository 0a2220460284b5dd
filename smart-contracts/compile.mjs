// Compiles contracts/ into a directory: `node compile.mjs DIRECTORY [PROJECT]`. `cargo xtask sol` calls it to write artifacts/.
// PROJECT is the directory that contains contracts/, for tests of exported verifiers. Default: the directory of this file.
//
// Each contract becomes NAME.json with its interface and code. manifest.json holds the hash of every input and output, so that a test
// without Node sees when one of them changed.
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import solc from "solc";

const SIZE_LIMIT = 24576; // EIP-170
const here = dirname(fileURLToPath(import.meta.url));
const [out, project = here] = process.argv.slice(2);

const read = (...path) => readFileSync(join(...path), "utf8");
const sha256 = (text) => createHash("sha256").update(text).digest("hex");

// Returns the value of a line `name = value` in foundry.toml.
const setting = (name) => JSON.parse(read(here, "foundry.toml").match(new RegExp(`^${name} = (.*)$`, "m"))[1]);

// Leaves an unchanged file alone, so that Cargo does not rebuild the crates that include it.
function write(name, text) {
  if (!existsSync(join(out, name)) || read(out, name) !== text) writeFileSync(join(out, name), text);
}

function importPackage(path) {
  const file = join(here, "node_modules", path);
  return existsSync(file) ? { contents: read(file) } : { error: "the file is neither in contracts/ nor in an installed package" };
}

for (const [name, wanted] of Object.entries(JSON.parse(read(here, "package.json")).devDependencies)) {
  const file = join(here, "node_modules", name, "package.json");
  if (!existsSync(file) || JSON.parse(read(file)).version !== wanted) throw new Error(`${name} ${wanted} is missing: run \`npm ci\` in ${here}`);
}

const settings = {
  optimizer: { enabled: setting("optimizer"), runs: setting("optimizer_runs") },
  evmVersion: setting("evm_version"),
  metadata: { bytecodeHash: setting("bytecode_hash"), appendCBOR: setting("cbor_metadata") },
  outputSelection: { "*": { "*": ["abi", "userdoc", "evm.bytecode.object", "evm.deployedBytecode.object"] } },
};
const paths = readdirSync(join(project, "contracts"), { recursive: true })
  .map((name) => `contracts/${name.replaceAll("\\", "/")}`)
  .filter((path) => path.endsWith(".sol"))
  .sort();
const sources = Object.fromEntries(paths.map((path) => [path, { content: read(project, path) }]));
const result = JSON.parse(solc.compile(JSON.stringify({ language: "Solidity", sources, settings }), { import: importPackage }));
// Warnings count as errors, except in imported packages.
const complaints = (result.errors ?? []).filter(({ severity, sourceLocation }) => severity === "error" || !sourceLocation?.file.startsWith("@"));
if (complaints.length > 0) {
  throw new Error(complaints.map((error) => error.formattedMessage).join("\n"));
}

mkdirSync(out, { recursive: true });
const manifest = { compiler: solc.version(), sources: {}, outputs: {} };
for (const name of ["compile.mjs", "foundry.toml", "package.json"]) manifest.sources[name] = sha256(read(here, name));
for (const path of paths) manifest.sources[path] = sha256(sources[path].content);
const contracts = paths.flatMap((path) => Object.entries(result.contracts[path] ?? {}));
for (const [name, { abi, userdoc, evm }] of contracts.sort(([a], [b]) => (a < b ? -1 : 1))) {
  const [creation, runtime] = [evm.bytecode.object, evm.deployedBytecode.object];
  if (creation === "" || abi.every(({ type }) => type === "error")) continue; // an interface, an abstract contract, a library of internal functions
  if (runtime.length / 2 > SIZE_LIMIT) throw new Error(`${name} has ${runtime.length / 2} bytes of code, the limit is ${SIZE_LIMIT}`);
  // The signature of each error with its documentation, so that a program can explain a revert.
  const signatures = abi.filter(({ type }) => type === "error").map(({ name, inputs }) => `${name}(${inputs.map(({ type }) => type)})`);
  const errors = Object.fromEntries(signatures.map((signature) => [signature, userdoc.errors?.[signature]?.[0].notice ?? ""]));
  const text = `${JSON.stringify({ contract: name, abi, errors, creation: `0x${creation}` }, null, 1)}\n`;
  write(`${name}.json`, text);
  manifest.outputs[`${name}.json`] = sha256(text);
}
write("manifest.json", `${JSON.stringify(manifest, null, 1)}\n`);
