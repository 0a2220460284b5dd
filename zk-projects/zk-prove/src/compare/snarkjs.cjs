// The commands `prove` and `verify` of the comparison, with snarkjs. Its own commands print no times.
// Usage: node snarkjs.cjs PATH_OF_SNARKJS prove|verify [--public FILE]

const { readFileSync, realpathSync, writeFileSync } = require('node:fs');
const { createRequire } = require('node:module');

const [installed, command, ...options] = process.argv.slice(2);
const { curves, groth16 } = createRequire(realpathSync(installed))('snarkjs');
const readJson = (path) => JSON.parse(readFileSync(path));
const verificationKey = readJson('keys/verification_key.json');

async function prove() {
  const program = readFileSync('membership.wasm');
  const began = performance.now();
  const key = readFileSync('keys/membership.zkey');
  await curves.getCurveFromName('bn128');
  const loaded = performance.now();
  const { proof, publicSignals } = await groth16.fullProve(readJson('input'), program, key);
  // The other provers verify their proof too.
  await groth16.verify(verificationKey, publicSignals, proof);
  const proved = performance.now();
  writeFileSync('proof.json', JSON.stringify(proof));
  writeFileSync('public.json', JSON.stringify(publicSignals));
  return { loading_ms: loaded - began, proving_ms: proved - loaded };
}

async function verify() {
  const inputs = [verificationKey, readJson(options[options.indexOf('--public') + 1]), readJson('proof.json')];
  // The first call also compiles the curve's arithmetic.
  await groth16.verify(...inputs);
  const began = performance.now();
  const accepted = await groth16.verify(...inputs);
  return { accepted, verifying_ms: performance.now() - began };
}

(command === 'prove' ? prove() : verify()).then((result) => {
  console.log(JSON.stringify(result));
  // snarkjs does not end its threads.
  process.exit(result.accepted === false ? 1 : 0);
});
