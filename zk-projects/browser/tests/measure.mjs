// Measures the prover in Chromium: `ZK_PROVE=$PWD/target/release/zk-prove node zk-projects/browser/tests/measure.mjs`. Needs Linux.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { launch, place, run, serve } from "./support.mjs";

const ROUNDS = 9;
const own = (path) => fileURLToPath(new URL(path, import.meta.url));
const median = (values) => Math.round(values.sort((a, b) => a - b)[values.length >> 1]);
const browser = await launch();
const session = await browser.newBrowserCDPSession();

/** Returns the processor time of all processes of the browser, in milliseconds. */
async function processorTime() {
  const { processInfo } = await session.send("SystemInfo.getProcessInfo");
  return processInfo.reduce((sum, { cpuTime }) => sum + 1000 * cpuTime, 0);
}

/** Proves the mixer's circuit in turn with this prover and with snarkjs. Both have the files in memory. */
async function mixer() {
  const circuit = (extension) => own(`../../mixer-circom/mixer.${extension}`);
  run(`setup ${circuit("r1cs")} --out keys`);
  const { public: shown, private: hidden } = JSON.parse(run("example-input mixer"));
  const page = await (await browser.newContext({ bypassCSP: true })).newPage();
  await page.route("**/key", (route) => route.fulfill({ path: join(place, "keys/withdraw.zkey") }));
  await page.route("**/circuit", (route) => route.fulfill({ path: circuit("wasm") }));
  await page.goto(await serve("browser"));
  await page.addScriptTag({ content: readFileSync(own("../../node_modules/snarkjs/build/snarkjs.min.js"), "utf8") });
  await page.evaluate(async (input) => {
    const [key, wasm] = await Promise.all(["/key", "/circuit"].map(async (url) => new Uint8Array(await (await fetch(url)).arrayBuffer())));
    window.prover = await (await import("/prover/index.js")).load(key);
    window.provers = { keyproof: () => prover.prove({ wasm, input }), snarkjs: () => snarkjs.groth16.fullProve(input, wasm, key) };
  }, { ...shown, ...hidden });
  const times = { keyproof: [], snarkjs: [] };
  for (let round = 0; round < ROUNDS; round++) {
    for (const name in times) {
      const before = await processorTime();
      await page.evaluate((name) => provers[name](), name);
      times[name].push((await processorTime()) - before);
    }
  }
  const memory = (await page.evaluate(() => prover.memory())) >> 20;
  console.log(`mixer, processor time: keyproof ${median(times.keyproof)} ms with ${memory} MiB, snarkjs ${median(times.snarkjs)} ms`);
}

/** Measures the time from the click until the wallet leaves with its answer. Each login loads the page anew. */
async function login() {
  run("login issue --wallet ann --born 2001-05-14 --region DE");
  const service = await serve(`login serve --min-age 18 --wallet-url ${await serve("login answer")}`);
  const times = [];
  for (let round = 0; round < ROUNDS; round++) {
    const page = await browser.newPage();
    await page.goto(`${service}/login/start`);
    await page.getByLabel("Your wallet file").waitFor();
    await page.getByLabel("Your wallet file").setInputFiles(join(place, "ann"));
    await page.locator("#agree:enabled").waitFor();
    const [began, leaving] = [performance.now(), page.waitForRequest((request) => request.url().startsWith(service))];
    await page.dispatchEvent("#agree", "click");
    await leaving;
    times.push(performance.now() - began);
    await page.close();
  }
  console.log(`login, from click to proof: ${median(times)} ms`);
}

await mixer();
await login();
await browser.close();
process.exit();
