// Compiles mixer.circom with the compiler that npm installed in zk-projects, and notes the hash of the sources beside the output.
// Run it here: node build.mjs

import { createHash } from 'node:crypto';
import { spawnSync } from 'node:child_process';
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const modules = process.env.KEYPROOF_NODE_MODULES ?? join('..', 'node_modules');
const sources = ['constants.circom', 'poseidon.circom', 'merkle.circom', 'mixer.circom'];

const compiled = spawnSync(
  process.execPath,
  [join(modules, 'circom2', 'cli.js'), 'mixer.circom', '--r1cs', '--wasm', '--sym', '--O2', '-o', '.'],
  { stdio: 'inherit' },
);
if (compiled.status !== 0) {
  process.exit(1);
}
renameSync(join('mixer_js', 'mixer.wasm'), 'mixer.wasm');
rmSync('mixer_js', { recursive: true });
// A key needs only the names of the three public inputs.
writeFileSync('mixer.sym', readFileSync('mixer.sym', 'utf8').split('\n', 3).join('\n') + '\n');

const hash = createHash('sha256');
for (const source of sources) {
  hash.update(readFileSync(source));
}
writeFileSync('sources.sha256', hash.digest('hex') + '\n');
