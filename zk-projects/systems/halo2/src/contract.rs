//! The verifier as a Solidity contract, and its call in a local EVM.
//!
//! The crate `snark-verifier` generates the assembly code. Its contract reduces all numbers modulo
//! r, so it accepts the same proof for a nullifier and for this nullifier plus r: an application
//! would count the member twice. [`source`] refuses such numbers, and implements the interface
//! `IVerifier` of the applications' contracts.

use std::fs::{self, File};
use std::process::Command;
use std::rc::Rc;

use alloy_primitives::{Address, U256, keccak256};
use alloy_sol_types::SolCall;
use anyhow::{Context, Result, anyhow, bail, ensure};
use halo2_axiom::halo2curves::bn256::{Fq, Fr, G2Affine};
use proof::key::Origin;
use serde_json::{Value, json};
use smart_contracts::abi::IVerifier;
use smart_contracts::evm::{Block, CallError, Evm};
use smart_contracts::words::word;
use snark_verifier::loader::evm::EvmLoader;
use snark_verifier::system::halo2::transcript::evm::EvmTranscript;
use snark_verifier::verifier::SnarkVerifier;

use crate::keys::{Keys, PROOF_BYTES, PUBLIC_INPUTS};
use crate::snark::{self, Protocol, Verifier, WORD};

/// Maximum size of a contract's code in bytes (EIP-170).
pub const SIZE_LIMIT: usize = 24_576;

const SELECTOR_BYTES: usize = 4;
const NOT_IN_FIELD: &str = "NotInField()";
const PROOF_REJECTED: &str = "ProofRejected()";
const CHAIN_ID: u64 = 1;
const SENDER: Address = Address::repeat_byte(1);

/// The compilers that are tried in order. `npm ci --prefix smart-contracts` installs the first one.
/// A release replaces it, so that the binary does not run a path of the machine that built it.
const COMPILERS: [&str; 3] = [
    match option_env!("KEYPROOF_SOLC") {
        Some(program) => program,
        None => concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../smart-contracts/node_modules/.bin/solcjs"
        ),
    },
    "solc",
    "solcjs",
];

fn selector(signature: &str) -> [u8; SELECTOR_BYTES] {
    std::array::from_fn(|i| keccak256(signature)[i])
}

/// Returns the addresses of a line `mstore(to, mload(from))`.
fn copied_word(line: &str) -> Option<(usize, usize)> {
    let arguments = line.trim().strip_prefix("mstore(0x")?.strip_suffix("))")?;
    let (to, from) = arguments.split_once(", mload(0x")?;
    let address = |digits| usize::from_str_radix(digits, 16).ok();
    address(to).zip(address(from))
}

/// Replaces two patterns of the generated code by shorter ones. Without this, the contract for an
/// aggregate of four proofs exceeds [`SIZE_LIMIT`].
fn shorten(code: &str) -> String {
    let mut lines = code.lines().peekable();
    let mut result = Vec::new();
    while let Some(line) = lines.next() {
        if let Some((to, from)) = copied_word(line)
            && to != from + WORD
            && lines
                .next_if(|next| copied_word(next) == Some((to + WORD, from + WORD)))
                .is_some()
        {
            // Two lines copy adjacent words, and the second does not read what the first wrote.
            result.push(format!("mcopy({to:#x}, {from:#x}, 0x40)"));
        } else if let Some(rest) = line.strip_prefix("success := and(eq(staticcall")
            && let Some(arguments) = rest.strip_suffix(", 1), success)")
        {
            // A call returns 0 or 1.
            result.push(format!("success := and(staticcall{arguments}, success)"));
        } else {
            result.push(line.to_owned());
        }
    }
    result.join("\n")
}

/// The description of a verifier contract.
pub(crate) struct Contract<'a> {
    /// The statement, for a comment.
    pub(crate) title: &'a str,
    /// The public inputs, for a comment.
    pub(crate) names: &'a str,
    /// Number of public inputs. The rest of the instance column is the beginning of the proof.
    pub(crate) inputs: usize,
    pub(crate) proof_bytes: usize,
    pub(crate) protocol: Protocol,
    pub(crate) tau_g2: G2Affine,
    pub(crate) origin: Origin,
}

impl Contract<'_> {
    /// Returns the contract as `snark-verifier` generates it. Its calldata are the public inputs
    /// followed by the proof.
    fn generate(&self) -> Result<String> {
        let loader = EvmLoader::new::<Fq, Fr>();
        let protocol = self.protocol.loaded(&loader);
        let key = snark::deciding_key(self.tau_g2);

        // With this loader, the verifier emits code for each operation instead of computing it.
        let mut transcript = EvmTranscript::<_, Rc<EvmLoader>, _, _>::new(&loader);
        let instances = transcript.load_instances(protocol.num_instance.clone());
        Verifier::read_proof(&key, &protocol, &instances, &mut transcript)
            .and_then(|proof| Verifier::verify(&key, &protocol, &instances, &proof))
            .map_err(|error| anyhow!("cannot generate the contract: {error:?}"))?;
        Ok(loader.solidity_code())
    }

    /// Changes generated code so that it reads the arguments of `verify`, and refuses scalars that
    /// are not below r.
    fn read_arguments(&self, mut code: String) -> Result<String> {
        // The generated code expects the public inputs at offset 0, directly followed by the proof.
        // It wraps the loads of scalars in `mod`, but not those of coordinates.
        let input_bytes = self.inputs * WORD;
        for old in (0..input_bytes + self.proof_bytes).step_by(WORD) {
            let new = match old.checked_sub(input_bytes) {
                Some(offset) => format!("add(proof.offset, {offset})"),
                None => format!("add(publicInputs.offset, {old})"),
            };
            let load = format!("calldataload({old:#x})");
            code = code.replace(&format!("mod({load}, f_q)"), &format!("scalar({new})"));
            code = code.replace(&load, &format!("calldataload({new})"));
        }
        ensure!(
            !code.contains("calldataload(0x") && !code.contains("mod(calldataload"),
            "the generated contract reads calldata in an unknown way"
        );
        Ok(code)
    }

    /// Returns the Solidity source.
    pub(crate) fn source(&self) -> Result<String> {
        let generated = self.generate()?;
        let unknown = "the generated contract has an unknown form";
        let start = generated.find("let success := true").context(unknown)?;
        let end = generated
            .rfind("// Revert if anything fails")
            .context(unknown)?;
        let body = self.read_arguments(shorten(generated[start..end].trim_end()))?;

        // A precompiled contract would use all gas for a point that is not on the curve.
        let check = "valid := and(valid, is_affine)";
        let rejected = hex::encode(selector(PROOF_REJECTED));
        let body = body.replace(
            check,
            &format!("{check}\nif iszero(valid) {{ fail(0x{rejected}) }}"),
        );

        let warning = match self.origin {
            Origin::Insecure => {
                "/// @notice INSECURE development key: the person who created it can forge proofs.\n"
            }
            Origin::Ceremony | Origin::Unknown => "",
        };
        Ok(format!(
            include_str!("verifier.sol.template"),
            warning = warning,
            title = self.title,
            bytes = self.proof_bytes,
            count = self.inputs,
            names = self.names,
            not_in_field = hex::encode(selector(NOT_IN_FIELD)),
            proof_rejected = rejected,
            body = body,
        ))
    }
}

/// Returns the Solidity source of the verifier for these keys.
pub fn source(keys: &Keys) -> Result<String> {
    let contract = Contract {
        title: "the statement `merkle`",
        names: &PUBLIC_INPUTS.join(", "),
        inputs: PUBLIC_INPUTS.len(),
        proof_bytes: PROOF_BYTES,
        protocol: snark::protocol(&keys.parameters, &keys.verifying, PUBLIC_INPUTS.len()),
        tau_g2: keys.parameters.s_g2(),
        origin: keys.origin,
    };
    contract.source()
}

/// Returns the calldata of the contract's function `verify`.
#[must_use]
pub fn calldata(public: &[ark_bn254::Fr], proof: &[u8]) -> Vec<u8> {
    let call = IVerifier::verifyCall {
        proof: proof.to_vec().into(),
        publicInputs: public.iter().copied().map(word).collect(),
    };
    call.abi_encode()
}

/// Returns the first Solidity compiler that is installed.
pub fn compiler() -> Result<&'static str> {
    let works = |program: &&str| {
        let output = Command::new(program).arg("--version").output();
        output.is_ok_and(|output| output.status.success())
    };
    COMPILERS.into_iter().find(works).context(
        "no Solidity compiler was found: install solc, or run `npm ci --prefix smart-contracts` in the repository",
    )
}

/// Compiles the result of [`source`] with the program `compiler`, and returns the creation code.
pub fn compile(compiler: &str, source: &str) -> Result<Vec<u8>> {
    let request = json!({
        "language": "Solidity",
        "sources": { "verifier": { "content": source } },
        "settings": { "evmVersion": "cancun", "outputSelection": { "*": { "*": ["evm.bytecode.object"] } } },
    });

    // solcjs can exit before it has written all output to a pipe, so use files.
    let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
    let [input, output] = ["input", "output"].map(|name| directory.path().join(name));
    fs::write(&input, request.to_string())?;
    Command::new(compiler)
        .arg("--standard-json")
        .stdin(File::open(&input)?)
        .stdout(File::create(&output)?)
        .status()
        .with_context(|| format!("cannot start {compiler}"))?;
    let output = fs::read_to_string(&output)?;

    // solcjs prints a line of text before the JSON.
    let json = &output[output.find('{').unwrap_or(0)..];
    let reply: Value = serde_json::from_str(json).context("the Solidity compiler failed")?;
    let code = &reply["contracts"]["verifier"]["Halo2Verifier"]["evm"]["bytecode"]["object"];
    let Some(code) = code.as_str() else {
        bail!("the Solidity compiler failed: {}", reply["errors"]);
    };
    Ok(hex::decode(code)?)
}

/// The verifier contract on a local chain.
#[derive(Debug)]
pub struct Deployed {
    /// The chain, which contains only this contract at first.
    pub chain: Evm,
    /// Address of the contract.
    pub address: Address,
}

impl Deployed {
    /// Deploys the result of [`compile`] on a new chain. The chain refuses code above
    /// [`SIZE_LIMIT`].
    pub fn new(creation_code: &[u8]) -> Result<Self> {
        let block = Block {
            number: 1,
            timestamp: 1,
        };
        let mut chain = Evm::new(CHAIN_ID, block);
        let receipt = chain.deploy(SENDER, creation_code, &[]);
        let address = receipt.context("cannot deploy the contract")?.created;
        Ok(Self { chain, address })
    }

    /// Returns the size of the deployed code in bytes.
    #[must_use]
    pub fn code_bytes(&self) -> usize {
        self.chain.code(self.address).len()
    }

    /// Sends a transaction, and returns its gas. The error names the contract's error.
    pub fn call(&mut self, calldata: &[u8]) -> Result<u64> {
        let data = calldata.to_vec().into();
        let error = match self.chain.send(SENDER, self.address, U256::ZERO, data) {
            Ok(receipt) => return Ok(receipt.gas),
            Err(error) => error,
        };

        if let CallError::Reverted { data, .. } = &error {
            for name in [NOT_IN_FIELD, PROOF_REJECTED] {
                ensure!(
                    data[..] != selector(name),
                    "the contract reverted with {name}"
                );
            }
        }
        Err(error.into())
    }
}
