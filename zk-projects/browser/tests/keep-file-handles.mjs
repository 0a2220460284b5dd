// `zKey.verifyFromR1cs` of snarkjs 0.7.6 never closes the powers of tau, and Node.js ends a process
// when it collects an open file handle. This module keeps all handles reachable.

import { promises } from "node:fs";

const { open } = promises;
const handles = [];

promises.open = async (...parameters) => {
  const handle = await open(...parameters);
  handles.push(handle);
  return handle;
};
