// Executes the compiled program on the input in a JSON file, as an honest prover does.
// Prints the returned value, or else the failed assertion with exit code 1.
const fs = require('fs');

const read = (path) => JSON.parse(fs.readFileSync(path, 'utf8'));

function fail(message, code) {
  console.error(message);
  process.exit(code);
}

let Noir;
try {
  ({ Noir } = require('@noir-lang/noir_js'));
} catch {
  fail(`Noir is not installed. Run \`npm install\` in ${__dirname}.`, 2);
}
if (process.argv.length !== 3) fail('usage: node execute.cjs INPUT.json', 2);

new Noir(read(`${__dirname}/target/payroll.json`)).execute(read(process.argv[2])).then(
  ({ returnValue }) => console.log(`returns ${BigInt(returnValue)}`),
  (error) => fail([error.message, ...(error.noirCallStack ?? [])].join('\n'), 1),
);
