// Uses the result of `npm pack` as another project would, and compares it with snarkjs.
// `cargo test -p zk-prove --test cli packed -- --ignored` runs this file, once for each value of KEYPROOF_PROVER.
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, createReadStream, existsSync, mkdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";
import { Worker } from "node:worker_threads";
import * as snarkjs from "snarkjs";
import "./keep-file-handles.mjs";
import * as vite from "vite";
import { findSections, openFile } from "../package/files.js";
import { installPackage, launch, place, run, serveFiles } from "./support.mjs";

const PRIME = 21888242871839275222246405745257275088548364400416034343698204186575808495617n;

const source = (path) => fileURLToPath(new URL(`../../${path}`, import.meta.url));
const readJson = (path) => JSON.parse(readFileSync(path));
const node = (...words) => execFileSync(process.execPath, words, { encoding: "utf8", timeout: 600_000 });

const isNative = process.env.KEYPROOF_PROVER !== "wasm";
process.env.XDG_CACHE_HOME = join(place, "cache");

installPackage();
process.chdir(place);
cpSync(source("proof/tests/golden/ranges"), "public", { recursive: true });
const prover = createRequire(join(place, "main.cjs"))("keyproof-prover");
const { groth16, wtns, zKey } = prover;

const wasm = "public/circuit.wasm";
const zkey = "public/final.zkey";
const input = readJson("public/input.json");
const verificationKey = readJson("public/verification_key.json");
const ofSnarkjs = { proof: readJson("public/proof.json"), publicSignals: readJson("public/public.json") };

const browser = await launch();
after(() => Promise.all([browser.close(), globalThis.curve_bn128?.terminate()]));

async function assertAccepted({ proof, publicSignals }) {
  assert.deepEqual(publicSignals, ofSnarkjs.publicSignals);
  assert.ok(await snarkjs.groth16.verify(verificationKey, publicSignals, proof));
}

async function witnessOf(implementation, signals, program) {
  const file = { type: "mem" };
  await implementation.calculate(signals, program, file);
  return Buffer.from(file.data);
}

test("concurrent calls take each kind of file, and give different proofs", async () => {
  const bytes = readFileSync(zkey);
  const url = `${await serveFiles()}/${zkey}`;
  const keys = [zkey, pathToFileURL(zkey), url, bytes, new Uint8Array(bytes).buffer, new Blob([bytes]), { type: "mem", data: bytes }];

  const results = await Promise.all([
    ...keys.map((key) => groth16.fullProve(input, wasm, key)),
    groth16.prove(zkey, "public/witness.wtns"),
    groth16.prove(zkey, "public/witness.wtns", undefined, { singleThread: true }),
  ]);

  for (const result of results) await assertAccepted(result);
  assert.equal(new Set(results.map(({ proof }) => proof.pi_a[0])).size, results.length);
  assert.deepEqual(bytes, readFileSync(zkey));
});

test("a key whose lists have several pieces gives a valid proof", async () => {
  run(`setup ${source("mixer-circom/mixer.r1cs")} --out keys`);
  const example = JSON.parse(run("example-input mixer"));
  const signals = { ...example.public, ...example.private };

  const { proof, publicSignals } = await groth16.fullProve(signals, source("mixer-circom/mixer.wasm"), "keys/mixer.zkey");
  assert.ok(await snarkjs.groth16.verify(await zKey.exportVerificationKey("keys/mixer.zkey"), publicSignals, proof));
});

test("exports and witnesses equal those of snarkjs", async () => {
  const { proof, publicSignals } = ofSnarkjs;
  assert.equal(await groth16.exportSolidityCallData(proof, publicSignals), await snarkjs.groth16.exportSolidityCallData(proof, publicSignals));
  assert.deepEqual(await zKey.exportVerificationKey(zkey), verificationKey);
  assert.deepEqual(await wtns.exportJson("public/witness.wtns"), await snarkjs.wtns.exportJson("public/witness.wtns"));

  for (const tag of [7, -7n, "-7", "0xfF", "007", true, [[7]], PRIME + 7n]) {
    assert.deepEqual(await witnessOf(wtns, { ...input, tag }, wasm), await witnessOf(snarkjs.wtns, { ...input, tag }, wasm));
  }

  writeFileSync("secret.wtns", "", { mode: 0o644 });
  await wtns.calculate(input, wasm, "secret.wtns");
  assert.equal(statSync("secret.wtns").mode & 0o777, 0o600);
});

test("old programs and buses give the witness of zk-prove", async () => {
  writeFileSync(
    "bus.circom",
    `pragma circom 2.2.0;
    bus Point() { signal x; signal y[2]; }
    template Main() { input Point() p[2]; signal input none[0]; signal output out <== p[0].x * p[1].y[1]; }
    component main = Main();`,
  );
  node(source("node_modules/.bin/circom2"), "bus.circom", "--wasm");

  const weighted = { weight: 3, values: [1, 2], limit: 9 };
  const oldest = source("lib/frontends/circom/golden/weighted-2.0.3.wasm");
  for (const [program, signals] of [
    [oldest, weighted],
    [source("lib/frontends/circom/golden/labelled-2.0.8.wasm"), weighted],
    ["bus_js/bus.wasm", { p: [{ x: 1, y: [2, 3] }, { x: 4, y: [5, 6] }], none: [] }],
    ["bus_js/bus.wasm", { p: [1, 2, 3, 4, 5, 6] }],
  ]) {
    writeFileSync("input.json", JSON.stringify(signals));
    run(`wtns calculate ${program} input.json expected.wtns`);
    assert.deepEqual(await witnessOf(wtns, signals, program), readFileSync("expected.wtns"));
  }

  await assert.rejects(witnessOf(wtns, { weight: 3, values: [1, 2, 9] }, oldest), /"values" .* 3 instead of 2/);
  await assert.rejects(witnessOf(wtns, { ...weighted, limit: 1 }, oldest), /Assert Failed/);
});

test("BLS12-381 works in zk-prove, or else in snarkjs", async (context) => {
  const file = (name) => source(`proof/tests/golden/bls12-381/ranges/${name}`);
  const key = readJson(file("verification_key.json"));
  assert.deepEqual(await witnessOf(wtns, input, file("circuit.wasm")), readFileSync(file("witness.wtns")));
  await assert.rejects(groth16.fullProve(input, wasm, file("final.zkey")), /circuit is for BN254, but the key is for BLS12-381/);

  const program = `
    import assert from "node:assert/strict";
    import { groth16, zKey } from "keyproof-prover";
    const zkey = "${file("final.zkey")}";
    const { proof, publicSignals } = await groth16.fullProve(${JSON.stringify(input)}, "${file("circuit.wasm")}", zkey);
    const key = await zKey.exportVerificationKey(zkey);
    assert.deepEqual(key, ${JSON.stringify(key)});
    assert.equal(await groth16.verify(key, publicSignals, proof), true);
    assert.equal(await groth16.verify(key, ["1", "2"], proof), false);
    assert.equal(await groth16.verify({ ...key, curve: undefined }, publicSignals, proof), true);
    await groth16.prove(zkey, "${file("witness.wtns")}", undefined, { singleThread: true });
    await globalThis.curve_bls12381.terminate();`;
  if (!isNative) {
    assert.throws(() => traceCalls(program), /BLS12-381.*install zk-prove/);
    symlinkSync(source("node_modules/snarkjs"), "node_modules/snarkjs-original");
    context.after(() => rmSync("node_modules/snarkjs-original"));
  }
  assert.equal(traceCalls(program).includes("delegated to snarkjs"), !isNative);

  const calldata = await groth16.exportSolidityCallData(readJson(file("proof.json")), readJson(file("public.json")));
  assert.equal(calldata, run(`zkesc ${file("public.json")} ${file("proof.json")}`).trim());
});

test("snarkjs cannot approve a key with a point outside the subgroup", { skip: !isNative }, async (context) => {
  symlinkSync(source("node_modules/snarkjs"), "node_modules/snarkjs-original");
  context.after(() => rmSync("node_modules/snarkjs-original"));
  const file = (name) => source(`proof/tests/golden/bls12-381/ranges/${name}`);

  // Add (0, 2), whose order is 3, to the first point of L.
  const curve = await snarkjs.curves.getCurveFromName("bls12381", { singleThread: true });
  const key = new Uint8Array(readFileSync(file("final.zkey")));
  const { start } = (await findSections(await openFile(key, "zkey"), "zkey"))(8);
  const sum = curve.G1.add(key.slice(start, start + 96), curve.G1.fromObject([0n, 2n]));
  key.set(curve.G1.toAffine(sum), start);
  writeFileSync("crafted.zkey", key);

  traceCalls(`
    import { zKey } from "keyproof-prover";
    const ptau = "${source("lib/core/ptau/tests/golden/bls12-381/final.ptau")}";
    process.exit(Number(await zKey.verifyFromR1cs("${file("circuit.r1cs")}", ptau, "crafted.zkey")));`);
});

test("a logger gets the circuit's log", async () => {
  const lines = [];
  const program = source("lib/frontends/circom/golden/labelled-2.0.8.wasm");
  const proving = groth16.fullProve({ weight: 3, values: [1, 2], limit: 9 }, program, zkey, { info: (line) => lines.push(line) });

  await assert.rejects(proving, /same compilation/);
  assert.deepEqual(lines, ["total: 9 é", "", `${PRIME - 1n}`]);
});

test("verify accepts only the proved signals", async () => {
  const { proof, publicSignals } = ofSnarkjs;
  const [total, tag] = publicSignals.map(BigInt);
  assert.equal(await groth16.verify(verificationKey, [total, `0x${tag}`], { ...proof, pi_a: proof.pi_a.slice(0, 2) }), true);

  for (const signals of [[` ${total}`, `0x${tag}`], [total, tag + 1n], [total, tag + PRIME], [total, tag - PRIME], [total], [total, tag, 0], [total, "x"]]) {
    assert.equal(await groth16.verify(verificationKey, signals, proof), false);
  }
  for (const pi_a of [proof.pi_c, ["1", "1", "1"], ["0", "1", "0"], []]) {
    assert.equal(await groth16.verify(verificationKey, publicSignals, { ...proof, pi_a }), false);
  }
  assert.equal(await groth16.verify({ ...verificationKey, IC: verificationKey.IC.toReversed() }, publicSignals, proof), false);
});

test("each mistake has a message, and the next call works", async () => {
  const { proof, publicSignals } = ofSnarkjs;
  const cut = (path) => readFileSync(path).subarray(0, -100);
  const flipped = (path, fromEnd) => readFileSync(path).map((byte, index, all) => byte ^ (index === all.length - fromEnd));

  for (const [call, message] of [
    [() => groth16.fullProve({ ...input, price: 256 }, wasm, zkey), /does not satisfy.* template Bits/],
    [() => groth16.fullProve({ ...input, prize: 1 }, wasm, zkey), /no input "prize"/],
    [() => groth16.fullProve({ ...input, tag: 2 ** 60 }, wasm, zkey), /"tag" is not an integer/],
    [() => groth16.fullProve({ tag: 1 }, wasm, zkey), /inputs are missing/],
    [() => groth16.fullProve(input, zkey, wasm), /order of the arguments/],
    [() => groth16.fullProve(input, cut(wasm), zkey), /\.wasm .* damaged/],
    [() => groth16.fullProve(input, wasm, cut(zkey)), /\.zkey .* incomplete/],
    [() => groth16.fullProve(input, wasm, flipped(zkey, 2000)), /\.zkey .* not on the curve/],
    [() => groth16.fullProve(input, wasm, "missing.zkey"), /cannot read .* missing\.zkey/],
    [() => groth16.fullProve(input, wasm, "public/fresh.zkey"), /no contribution/],
    [() => groth16.prove(zkey, flipped("public/witness.wtns", 32)), /does not satisfy/],
    [() => zKey.exportJson(), /zKey.exportJson needs snarkjs.*npm install/],
    [() => groth16.verify(verificationKey, proof, publicSignals), /order of the arguments/],
    [() => groth16.verify({ ...verificationKey, vk_delta_2: verificationKey.vk_gamma_2 }, publicSignals, proof), /no contribution/],
  ]) {
    await assert.rejects(call, message);
    await assertAccepted(await groth16.fullProve(input, wasm, zkey));
  }
});

test("a point outside the subgroup is blamed on the key", async () => {
  // The cofactor of G2 is huge, so a point that is not multiplied by it is outside the subgroup.
  const { G2, F2 } = await snarkjs.curves.getCurveFromName("bn128");
  const x = F2.one;
  const y = F2.sqrt(F2.add(x, G2.b));

  const B_G2 = 7;
  const key = readFileSync(zkey);
  const section = await findSections(await openFile(key), "zkey");
  key.set([...x, ...y], section(B_G2).start);

  await assert.rejects(groth16.fullProve(input, wasm, key), /\.zkey .* (outside|not in) the subgroup/);
});

test("a key without the rows of its public inputs is rejected", async () => {
  // The last coefficient is the 1 in the row of the last public input.
  const COEFFICIENTS = 4;
  const key = readFileSync(zkey);
  const { end } = (await findSections(await openFile(key), "zkey"))(COEFFICIENTS);
  key.fill(0, end - 32, end);

  await assert.rejects(groth16.fullProve(input, wasm, key), /lacks the rows for its public inputs/);
});

test("the package has the API of snarkjs, and our licenses", () => {
  for (const [group, functions] of Object.entries(snarkjs)) {
    assert.deepEqual(Object.keys(prover[group]).sort(), Object.keys(functions).sort());
  }
  for (const name of ["LICENSE-MIT", "LICENSE-APACHE"]) {
    assert.deepEqual(readFileSync(`node_modules/keyproof-prover/${name}`), readFileSync(source(`../${name}`)));
  }
});

/** Runs a module in a new process, and returns the package's debug log. */
function traceCalls(program, variables = { KEYPROOF_PROVER: process.env.KEYPROOF_PROVER }) {
  const options = { input: program, env: { NODE_DEBUG: "keyproof", ...variables }, encoding: "utf8", timeout: 600_000 };
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module"], options);
  assert.equal(status, 0, stderr);
  return stderr;
}

test("a program terminates the curve, and proves again", () => {
  traceCalls(`
    import { curves, groth16 } from "keyproof-prover";
    await groth16.prove("${zkey}", "public/witness.wtns");
    await globalThis.curve_bn128.terminate();
    await (await curves.getCurveFromName("bn128")).terminate();
    await groth16.prove("${zkey}", "public/witness.wtns");`);
});

test("a project with snarkjs creates keys, and the package proves", (context) => {
  symlinkSync(source("node_modules/snarkjs"), "node_modules/snarkjs-original");
  context.after(() => rmSync("node_modules/snarkjs-original"));
  ["ptn bn128 6 0.ptau", "ptc 0.ptau 1.ptau", "pt2 1.ptau 2.ptau", "pt2 0.ptau insecure.ptau"].forEach((command) => run(command));

  const log = traceCalls(`
    import "${import.meta.resolve("./keep-file-handles.mjs")}";
    import { curves, groth16, plonk, wtns, zKey } from "keyproof-prover";
    await wtns.calculate(${JSON.stringify(input)}, "${wasm}", "new.wtns");
    await zKey.newZKey("public/circuit.r1cs", "2.ptau", "0.zkey");
    await zKey.contribute("0.zkey", "1.zkey", "name", "entropy");
    await groth16.prove("1.zkey", "new.wtns");

    // zk-prove rejects powers of tau without a contribution.
    await zKey.newZKey("public/circuit.r1cs", "insecure.ptau", "0.zkey");
    if (!(await zKey.verifyFromR1cs("public/circuit.r1cs", "insecure.ptau", "0.zkey"))) throw new Error("snarkjs accepts this key");

    await plonk.setup("public/circuit.r1cs", "2.ptau", "plonk.zkey");
    await zKey.exportVerificationKey("plonk.zkey");
    await (await curves.getCurveFromName("bn128")).terminate();`);
  assert.equal(log.includes("zKey.contribute: delegated to snarkjs"), !isNative);
  assert.match(log, /groth16.prove: keyproof-prover.*zKey.newZKey: delegated to snarkjs/s);
});

const PROVE = `import { groth16 } from "keyproof-prover"; await groth16.fullProve(${JSON.stringify(input)}, "${wasm}", "${zkey}");`;
const proversIn = (log) => log.match(/(?<=(witness|proof): ).*/g);

test("the log names the prover", () => {
  const name = isNative ? process.env.ZK_PROVE : "WebAssembly";
  assert.deepEqual(proversIn(traceCalls(PROVE)), [name, name]);
});

/** Writes a shell script with the name `zk-prove`. */
function writeProgram(directory, script) {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "zk-prove"), `#!/bin/sh\n${script}`, { mode: 0o755 });
  return join(place, directory);
}

test("only an installed zk-prove is taken from PATH", { skip: !isNative }, () => {
  const [here, dependencies] = [".", "node_modules/.bin", "bin"].map((directory) => writeProgram(directory, `: > ${place}/started`));
  const PATH = ["", ".", "bin", here, dependencies, dirname(process.env.ZK_PROVE)].join(":");

  assert.deepEqual(proversIn(traceCalls(PROVE, { PATH })), [process.env.ZK_PROVE, process.env.ZK_PROVE]);
  assert.ok(!existsSync("started"));
});

test("WebAssembly replaces a zk-prove that is old or has crashed, but not a killed one", { skip: !isNative }, () => {
  const old = writeProgram("old", "exit 2");
  assert.match(traceCalls(PROVE, { PATH: old }), /too old.*proof: WebAssembly/s);

  const endedBy = (signal) => ({ PATH: writeProgram(signal, `[ $2 = protocol ] && exec ${process.env.ZK_PROVE} "$@"; kill -${signal} $$`) });
  assert.match(traceCalls(PROVE, endedBy("SEGV")), /SIGSEGV.*witness: WebAssembly.*SIGSEGV.*proof: WebAssembly/s);
  assert.throws(() => traceCalls(PROVE, endedBy("KILL")), /ended by SIGKILL/);
});

test("zk-prove ends with the process or worker that has started it", { skip: !isNative }, async () => {
  // The beacon needs 2^40 hashes. Its process holds the pipe open until it ends.
  run("ptn bn128 2 endless.ptau");
  execFileSync("mkfifo", ["alive"]);
  const PATH = writeProgram("watched", `[ $2 = protocol ] || { exec 7> ${place}/alive; echo >&7; }; exec ${process.env.ZK_PROVE} "$@"`);
  const job = `require("keyproof-prover").powersOfTau.beacon("endless.ptau", "never.ptau", "", "0102", 40)`;
  const env = { KEYPROOF_PROVER: join(PATH, "zk-prove") };

  const callers = [() => spawn(process.execPath, ["-e", job], { env }), () => new Worker(job, { eval: true, env })];
  for (const start of callers) {
    const [caller, alive] = [start(), createReadStream("alive")];
    await once(alive, "data");
    await (caller.terminate?.() ?? caller.kill("SIGKILL"));
    if (!alive.readableEnded) await once(alive, "end", { signal: AbortSignal.timeout(60_000) });
  }
});

test("the setup needs no snarkjs, and gives its results", { skip: !isNative }, async () => {
  const { powersOfTau } = prover;
  const r1cs = "public/circuit.r1cs";
  const [contributed, initial, expected] = [{ type: "mem" }, { type: "mem" }, { type: "mem" }];

  run("ptn bn128 6 new.ptau");
  assert.equal((await powersOfTau.contribute("new.ptau", contributed, "-ann", "entropy")).length, 64);
  const beaconHash = await powersOfTau.beacon(contributed, "beacon.ptau", "last", "0102", 10);
  assert.deepEqual(beaconHash, await snarkjs.powersOfTau.beacon(contributed, { type: "mem" }, "last", "0102", 10));
  await powersOfTau.preparePhase2("beacon.ptau", "final.ptau");
  assert.equal(await powersOfTau.verify("final.ptau"), true);

  assert.deepEqual(await zKey.newZKey(r1cs, "final.ptau", initial), await snarkjs.zKey.newZKey(r1cs, "final.ptau", expected));
  assert.deepEqual(initial.data, expected.data);

  await zKey.contribute(initial, "ann.zkey", "ann", "entropy");
  const keyHash = await zKey.beacon("ann.zkey", { type: "file", fileName: "last.zkey" }, "last", "0102", "10");
  assert.deepEqual(keyHash, await snarkjs.zKey.beacon("ann.zkey", { type: "mem" }, "last", "0102", 10));
  assert.equal(await snarkjs.zKey.verifyFromR1cs(r1cs, "final.ptau", "last.zkey"), true);
  assert.equal(await zKey.verifyFromR1cs(r1cs, "final.ptau", "last.zkey"), true);
  assert.equal(await zKey.verifyFromR1cs(r1cs, "final.ptau", zkey), false);

  await assert.rejects(zKey.newZKey(r1cs, "beacon.ptau", initial), /prepare/);
});

test("a TypeScript program compiles, proves, and exits by itself", async () => {
  const program = `
    import { groth16, type Groth16Proof } from "keyproof-prover";
    // @ts-expect-error: the key is missing
    groth16.fullProve({}, "${wasm}").catch(() => {});
    groth16.fullProve(${JSON.stringify(input)}, "${wasm}", "${zkey}").then((result: { proof: Groth16Proof }) => console.log(JSON.stringify(result)));`;
  writeFileSync("typed.mts", program);
  writeFileSync("typed.cts", program);
  node(source("node_modules/.bin/tsc"), "--strict", "--module", "node16", "--skipDefaultLibCheck", "typed.mts", "typed.cts");

  await assertAccepted(JSON.parse(node("typed.mjs")));
  await assertAccepted(JSON.parse(node("typed.cjs")));
});

/** Writes a page that imports the package from `specifier`, and proves with the files beside it. */
function writePage(path, specifier) {
  const script = `
    import { groth16 } from "${specifier}";
    window.proving = groth16.fullProve(${JSON.stringify(input)}, "circuit.wasm", "final.zkey");`;
  writeFileSync(path, `<!doctype html><script type="module">${script}</script>`);
}

async function assertPageProves(url) {
  const page = await browser.newPage();
  await page.goto(url, { timeout: 600_000 });
  await assertAccepted(await page.evaluate(() => window.proving));
  assert.ok(page.workers().length > 0);
  await page.close();
}

test("a page proves with Vite, in development and in production", { skip: isNative }, async (context) => {
  writePage("index.html", "keyproof-prover");
  const address = { host: "127.0.0.1", port: 0 };
  const config = { root: place, logLevel: "error", server: address, preview: address };

  const development = await vite.createServer(config);
  context.after(() => development.close());
  await development.listen();
  await assertPageProves(development.resolvedUrls.local[0]);

  await vite.build(config);
  const production = await vite.preview(config);
  context.after(() => production.close());
  await assertPageProves(production.resolvedUrls.local[0]);
});

test("a page proves with the package from another origin", { skip: isNative }, async () => {
  writePage("public/other.html", `${await serveFiles()}/node_modules/keyproof-prover/dist/index.js`);
  await assertPageProves(`${await serveFiles()}/public/other.html`);
});

test("a page that may not start workers proves and verifies", { skip: isNative }, async () => {
  const origin = await serveFiles();
  const policy = "script-src 'self' 'wasm-unsafe-eval'";
  writeFileSync("public/strict.html", `<!doctype html><meta http-equiv="Content-Security-Policy" content="${policy}">`);
  const page = await browser.newPage();
  await page.goto(`${origin}/public/strict.html`);

  const isValid = await page.evaluate(async (input) => {
    const { groth16, zKey } = await import("/node_modules/keyproof-prover/dist/index.js");
    const { proof, publicSignals } = await groth16.fullProve(input, "circuit.wasm", "final.zkey");
    return groth16.verify(await zKey.exportVerificationKey("final.zkey"), publicSignals, proof);
  }, input);
  assert.equal(isValid, true);
  assert.equal(page.workers().length, 0);
});
