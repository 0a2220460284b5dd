// Compiles Noir programs with the compiler from npm, for users without nargo. Install the compiler in the current directory first:
//
//     npm install @noir-lang/noir_wasm@1.0.0-beta.26
//     node compile.cjs PACKAGE          writes PACKAGE/target/NAME.json, like `nargo compile`
//     node compile.cjs samples/age.nr   writes samples/age.json, without the parts that `zk-prove` does not read
const fs = require('fs');
const os = require('os');
const path = require('path');
const zlib = require('zlib');

function loadCompiler() {
  try {
    return require(require.resolve('@noir-lang/noir_wasm', { paths: [process.cwd(), __dirname] }));
  } catch {
    console.error('cannot find the compiler: run `npm install @noir-lang/noir_wasm@1.0.0-beta.26` in this directory');
    process.exit(2);
  }
}

function place(name, source, offset) {
  return `${name}:${Buffer.from(source).subarray(0, offset).toString().split('\n').length}`;
}

// Returns the artifact of the package in `directory`, with file names relative to this directory.
async function compile(directory) {
  const { compile, createFileManager } = loadCompiler();
  const { program, warnings } = await compile(createFileManager(directory), undefined, () => {}, () => {});
  for (const file of Object.values(program.file_map)) file.path = file.path.replace(directory + path.sep, '');
  for (const warning of warnings ?? []) {
    // A warning has the form { Bug: { UncheckedBrilligCall: { call_stack: [...] } } }.
    const [name, details] = Object.entries(Object.values(warning)[0])[0];
    const call = details.call_stack?.at(-1);
    const file = program.file_map[call?.file];
    console.error(`warning: ${name}${file ? ` at ${place(file.path, file.source, call.span.start)}` : ''}`);
  }
  return program;
}

async function compilePackage(directory) {
  const name = fs.readFileSync(path.join(directory, 'Nargo.toml'), 'utf8').match(/^\s*name\s*=\s*"(.+)"/m)?.[1] ?? 'main';
  const program = await compile(path.resolve(directory));
  fs.mkdirSync(path.join(directory, 'target'), { recursive: true });
  return [path.join(directory, 'target', `${name}.json`), program];
}

// Compiles one file. The other files in its directory are available as modules.
async function compileFile(file) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'noir-'));
  try {
    fs.mkdirSync(path.join(directory, 'src'));
    fs.writeFileSync(path.join(directory, 'Nargo.toml'), '[package]\nname = "main"\ntype = "bin"\n');
    for (const name of fs.readdirSync(path.dirname(file)).filter((name) => name.endsWith('.nr'))) {
      fs.copyFileSync(path.join(path.dirname(file), name), path.join(directory, 'src', name));
    }
    fs.copyFileSync(file, path.join(directory, 'src', 'main.nr'));
    const program = await compile(directory);
    const isMain = ([, source]) => source.path === path.join('src', 'main.nr');
    const main = Object.entries(program.file_map).filter(isMain);
    program.file_map = Object.fromEntries(main.map(([id, { source }]) => [id, { source, path: path.basename(file) }]));
    const symbols = JSON.parse(zlib.inflateRawSync(Buffer.from(program.debug_symbols, 'base64')));
    symbols.debug_infos = symbols.debug_infos.map(({ location_tree, acir_locations }) => ({ location_tree, acir_locations }));
    program.debug_symbols = zlib.deflateRawSync(JSON.stringify(symbols), { level: 9 }).toString('base64');
    return [file.replace(/\.nr$/, '.json'), program];
  } finally {
    fs.rmSync(directory, { recursive: true });
  }
}

(async () => {
  for (const source of process.argv.length > 2 ? process.argv.slice(2) : ['.']) {
    try {
      const [file, program] = await (source.endsWith('.nr') ? compileFile(source) : compilePackage(source));
      fs.writeFileSync(file, JSON.stringify(program) + '\n');
      console.log(`wrote ${file}`);
    } catch (error) {
      console.error(`cannot compile ${source}:\n${error.message}`);
      if (error.message === 'fetch failed') console.error('a `git` dependency in Nargo.toml cannot be downloaded: use a local copy with { path = "DIR" }');
      process.exit(1);
    }
  }
})();
