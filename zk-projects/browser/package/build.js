// Writes the directory `dist`; `npm pack` runs this script.
//
// Each bundle contains the worker and the WebAssembly program. It loads no other file, so it works
// with any bundler and from any origin.
import { copyFileSync } from "node:fs";
import { build } from "esbuild";

const common = { bundle: true, target: "es2022" };
const { outputFiles } = await build({ ...common, entryPoints: ["worker.js"], write: false });

const embeddedAssets = `
  export { default as program } from "./prover.wasm";
  export const workerScript = ${JSON.stringify(outputFiles[0].text)};
`;
const embed = {
  name: "embed",
  setup: (bundler) => bundler.onLoad({ filter: /assets\.js$/ }, () => ({ contents: embeddedAssets })),
};

const library = { ...common, entryPoints: ["index.js"], plugins: [embed], loader: { ".wasm": "binary" } };
await build({ ...library, format: "esm", outfile: "dist/index.js" });
await build({ ...library, format: "cjs", outfile: "dist/index.cjs" });

copyFileSync("index.d.ts", "dist/index.d.ts");
copyFileSync("index.d.ts", "dist/index.d.cts");
