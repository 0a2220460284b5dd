// Compares the elapsed time of `fullProve` with that of snarkjs, in Node.js and in Chromium, and in
// Node.js also the CPU time. ZK_PROVE is the absolute path of an optimised `zk-prove`.
// Usage: node zk-projects/browser/tests/measure.mjs INPUT.json CIRCUIT.wasm KEY.zkey [ROUNDS]
import { execFileSync } from "node:child_process";
import { copyFileSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { installPackage, launch, place, serveFiles } from "./support.mjs";

const [inputFile, wasm, zkey, rounds = 3] = process.argv.slice(2);
const input = JSON.parse(readFileSync(inputFile));

installPackage();
symlinkSync(new URL("../../node_modules/snarkjs", import.meta.url), join(place, "node_modules/snarkjs"));
copyFileSync(wasm, join(place, "circuit.wasm"));
copyFileSync(zkey, join(place, "key.zkey"));
writeFileSync(join(place, "index.html"), "<!doctype html>");

/** Returns the seconds of the first call, which also starts the workers, and of the second one. */
async function proveTwice(groth16, input) {
  // The fields utime, stime, cutime and cstime of proc_pid_stat(5), which count hundredths of a second.
  const stat = () => globalThis.process?.getBuiltinModule("fs").readFileSync("/proc/self/stat", "utf8");
  const cpuSeconds = () => stat()?.split(") ")[1].split(" ").slice(11, 15).reduce((sum, ticks) => sum + ticks / 100, 0);

  const seconds = {};
  for (const call of ["first call", "second call"]) {
    const [began, cpuBefore] = [performance.now(), cpuSeconds()];
    await groth16.fullProve(input, "circuit.wasm", "key.zkey");
    seconds[call] = (performance.now() - began) / 1000;
    if (cpuBefore !== undefined) seconds[`${call}, CPU`] = cpuSeconds() - cpuBefore;
  }
  return seconds;
}
const measurement = (library) => `(${proveTwice})(${library}.groth16, ${JSON.stringify(input)})`;

function inNode(name, prover) {
  const script = `console.log(JSON.stringify(await ${measurement(`(await import("${name}"))`)})); process.exit();`;
  writeFileSync(join(place, "measure.js"), script);
  return JSON.parse(execFileSync(process.execPath, ["measure.js"], { cwd: place, env: { KEYPROOF_PROVER: prover, XDG_CACHE_HOME: place } }));
}

let browser;
async function inChromium(name) {
  browser ??= await launch();
  const page = await browser.newPage();
  await page.goto(`${await serveFiles()}/index.html`);

  if (name === "snarkjs") await page.addScriptTag({ url: "/node_modules/snarkjs/build/snarkjs.min.js" });
  const library = name === "snarkjs" ? name : `(await import("/node_modules/${name}/dist/index.js"))`;
  return page.evaluate(`(async () => ${measurement(library)})()`).finally(() => page.close());
}

const median = (runs, call) => runs.map((run) => run[call]).sort((a, b) => a - b)[runs.length >> 1];

const platforms = {
  "Node.js with zk-prove": (name) => inNode(name, process.env.ZK_PROVE),
  "Node.js": (name) => inNode(name, "wasm"),
  Chromium: inChromium,
};
for (const [platform, measure] of Object.entries(platforms)) {
  const ours = [];
  const theirs = [];
  for (let round = 0; round < rounds; round++) {
    ours.push(await measure("keyproof-prover"));
    theirs.push(await measure("snarkjs"));
  }

  for (const call of Object.keys(ours[0])) {
    const own = median(ours, call);
    const other = median(theirs, call);
    console.log(`${platform}, ${call}: ${own.toFixed(2)} s, snarkjs ${other.toFixed(2)} s, ratio ${(own / other).toFixed(2)}`);
  }
}
await browser.close();
