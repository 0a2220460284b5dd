// Runs the witness generator of a Circom circuit: node witness.cjs circuit.wasm < input.json
// For each line of input, it writes the file witness.wtns, and prints one line.

const fs = require("fs");
const path = require("path");
const readline = require("readline");

const wasm = path.resolve(process.argv[2]);
const start = require(path.join(wasm, "../witness_calculator.js"));
const print = console.log;
// The function `log` of Circom must not print between the answers.
console.log = console.error;

async function answer(line) {
  try {
    // A program that has refused an input cannot be used again.
    const program = await start(fs.readFileSync(wasm));
    fs.writeFileSync("witness.wtns", await program.calculateWTNSBin(JSON.parse(line), 0));
    return { accepted: true };
  } catch (error) {
    return { refused: error.message.replace(/^(Error: )+/, "").trim() };
  }
}

(async () => {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    print(JSON.stringify(await answer(line)));
  }
})();
