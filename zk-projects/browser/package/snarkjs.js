// Lets this package stand in for snarkjs in a whole project. Functions that it does not implement
// are delegated to the project's own copy of snarkjs.
import { builtin, debug } from "./files.js";

/** The npm alias of snarkjs, whose own name may refer to this package. */
const ORIGINAL = "snarkjs-original";

/** A curve for callers that only want to stop its workers. Ours do not keep Node.js alive. */
const idleCurve = { async terminate() {} };

// The dependency is optional, so bundlers must not resolve it.
const loadOriginal = () => import(/* @vite-ignore */ /* webpackIgnore: true */ ORIGINAL);

/** Returns whether the project has its own copy of snarkjs. */
export const isInstalled = () => loadOriginal().then(() => true, () => false);

/** Returns the namespace `group` of snarkjs, from our functions and the names of the delegated ones. */
export function namespace(group, own, delegated = []) {
  const functions = {};

  for (const [name, implementation] of Object.entries(own)) {
    functions[name] = (...values) => {
      debug(`${group}.${name}: keyproof-prover`);

      // Callers terminate these globals after a proof. ffjavascript sets each to null when it loads, and
      // from then on would mistake any other value for its cached curve.
      for (const curve of ["curve_bn128", "curve_bls12381"]) {
        if (globalThis[curve] === undefined) globalThis[curve] = idleCurve;
      }
      return implementation(...values);
    };
  }

  for (const name of delegated) {
    functions[name] = (...values) => delegate(group, name, ...values);
  }
  return functions;
}

/** Calls a function of snarkjs. */
export async function delegate(group, name, ...values) {
  const original = await loadOriginal().catch((cause) => {
    const remedy = builtin("fs") ? `run \`npm install ${ORIGINAL}@npm:snarkjs\`` : "import the function from snarkjs itself";
    throw new Error(`${group}.${name} needs snarkjs, which keyproof-prover cannot load: ${remedy}`, { cause });
  });

  debug(`${group}.${name}: delegated to snarkjs`);
  return original[group][name](...values);
}

/** Returns the curve of snarkjs or, in a project without it, one that can only be terminated. */
export async function getCurveFromName(...values) {
  return (await isInstalled()) ? delegate("curves", "getCurveFromName", ...values) : idleCurve;
}
