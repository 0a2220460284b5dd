// Compiles src/main.nr to target/payroll.json, with Noir's compiler from npm.
const fs = require('fs');

function fail(message) {
  console.error(message);
  process.exit(1);
}

let noir;
try {
  noir = require('@noir-lang/noir_wasm');
} catch {
  fail(`The Noir compiler is not installed. Run \`npm install\` in ${__dirname}.`);
}

const quiet = () => {};
noir.compile(noir.createFileManager(__dirname), undefined, quiet, quiet).then(
  ({ program }) => {
    fs.mkdirSync('target', { recursive: true });
    fs.writeFileSync('target/payroll.json', JSON.stringify(program));
  },
  (error) => fail(error.message),
);
