// The functions of snarkjs that this package replaces. index.d.ts describes them.
import { calculateWitness, exportSolidityCallData, exportVerificationKey, fullProve, prove, verify } from "./groth16.js";

export const groth16 = { fullProve, prove, verify, exportSolidityCallData };
export const wtns = { calculate: calculateWitness };
export const zKey = { exportVerificationKey };

// The applications of this project, which snarkjs does not have.
export { merkle, password } from "./applications.js";

export default { groth16, wtns, zKey };
