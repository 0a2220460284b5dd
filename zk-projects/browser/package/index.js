// The API of snarkjs: our functions, and the names of those that are delegated. index.d.ts describes them.
import { calculateWitness, exportSolidityCallData, exportVerificationKey, exportWitness, fullProve, prove, verify } from "./groth16.js";
import * as setup from "./setup.js";
import { getCurveFromName, namespace } from "./snarkjs.js";

const PROOF_SYSTEM = ["setup", "fullProve", "prove", "verify", "exportSolidityCallData"];

export const groth16 = namespace("groth16", { fullProve, prove, verify, exportSolidityCallData });
export const wtns = namespace("wtns", { calculate: calculateWitness, exportJson: exportWitness }, ["check", "debug"]);
export const curves = namespace("curves", { getCurveFromName }, ["getCurveFromQ", "getCurveFromR"]);
export const zKey = namespace("zKey", { exportVerificationKey, ...setup.zKey }, [
  "verifyFromInit", "exportJson", "exportSolidityVerifier", "exportBellman", "bellmanContribute", "importBellman",
]);

export const powersOfTau = namespace("powersOfTau", setup.powersOfTau, [
  "newAccumulator", "exportJson", "convert", "truncate", "exportChallenge", "challengeContribute", "importResponse",
]);
export const r1cs = namespace("r1cs", {}, ["info", "print", "exportJson"]);
export const plonk = namespace("plonk", {}, PROOF_SYSTEM);
export const fflonk = namespace("fflonk", {}, [...PROOF_SYSTEM, "exportSolidityVerifier"]);

export default { groth16, wtns, curves, zKey, powersOfTau, r1cs, plonk, fflonk };

// The applications of this project, which snarkjs does not have.
export { merkle, password } from "./applications.js";
