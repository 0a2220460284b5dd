#!/usr/bin/env node
// Gives npm's solc the two commands that forge expects of the native compiler: `--version` and `--standard-json`.
import { text } from "node:stream/consumers";
import solc from "solc";

if (process.argv.includes("--version")) {
  console.log(`Version: ${solc.version()}`);
} else {
  console.log(solc.compile(await text(process.stdin)));
}
