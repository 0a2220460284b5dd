// Measures snarkjs within one process, and prints the results as one line of JSON. `cargo run --release -p bench -- zk` starts this script.
//
//   node snarkjs.cjs SNARKJS ZKEY WTNS VKEY REPEATS
//
// The input files are read before the measurement. The operation runs REPEATS + 1 times, and the first time does not count.

const fs = require('node:fs');

const [folder, ...files] = process.argv.slice(2);
const snarkjs = require(folder);
const repeats = Number(files.pop());

const bytes = (path) => new Uint8Array(fs.readFileSync(path));
const json = (path) => JSON.parse(fs.readFileSync(path, 'utf8'));

// Returns the median time of `work` in seconds.
async function median(work) {
  await work();
  const seconds = [];
  for (let round = 0; round < repeats; round++) {
    const began = process.hrtime.bigint();
    await work();
    seconds.push(Number(process.hrtime.bigint() - began) / 1e9);
  }
  seconds.sort((a, b) => a - b);
  const half = seconds.length >> 1;
  return seconds.length % 2 ? seconds[half] : (seconds[half - 1] + seconds[half]) / 2;
}

async function prove([zkey, wtns, vkey]) {
  const [key, witness] = [bytes(zkey), bytes(wtns)];
  let made;
  const prove_s = await median(async () => {
    made = await snarkjs.groth16.prove(key, witness);
  });
  const verifying = json(vkey);
  const verify_s = await median(async () => {
    if (!(await snarkjs.groth16.verify(verifying, made.publicSignals, made.proof))) {
      throw new Error('snarkjs refuses its own proof');
    }
  });
  return { prove_s, verify_s };
}

prove(files).then(
  (figures) => {
    console.log(JSON.stringify(figures));
    // End the process here, because the worker threads of snarkjs would keep it alive.
    process.exit(0);
  },
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
