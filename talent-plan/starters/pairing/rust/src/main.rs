//! Reads one request from each line, calls your function, and prints its result.
//!
//! | lesson        | your files                   |
//! |---------------|------------------------------|
//! | `proofs`      | field.rs, r1cs.rs            |
//! | `kzg`         | kzg.rs                       |
//! | `accumulator` | accumulator.rs               |
//! | `groth16`     | qap.rs, groth16.rs, setup.rs |
//!
//! With arguments, it runs your Groth16 on the files of a real circuit: see commands.rs.

#![allow(dead_code, reason = "the first lessons do not use all functions")]

mod accumulator;
mod commands;
mod field;
mod groth16;
mod json;
mod kzg;
mod qap;
mod r1cs;
mod setup;
mod snarkjs;
mod types;

use std::process::ExitCode;

use serde_json::{Value, json};

use json::{Encode, Request};
use types::*;

type Error = Box<dyn std::error::Error>;

const USAGE: &str = "\
usage: prover setup CIRCUIT.r1cs
       prover prove CIRCUIT.r1cs WITNESS.wtns
       prover < REQUESTS.jsonl";

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let result = match arguments.as_slice() {
        [] => serve(),
        [command, circuit] if command == "setup" => commands::setup(circuit),
        [command, circuit, witness] if command == "prove" => commands::prove(circuit, witness),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };

    if let Err(error) = result {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn serve() -> Result<(), Error> {
    for line in std::io::stdin().lines() {
        let request = Request(serde_json::from_str(&line?)?);
        println!("{}", json!({"result": answer(&request)?}));
    }
    Ok(())
}

#[rustfmt::skip]
fn answer(r: &Request) -> Result<Value, String> {
    Ok(match r.0["call"].as_str().unwrap_or_default() {
        "divide_mod" => field::divide_mod(r.get("a")?, r.get("b")?, r.get("prime")?).encode(),
        "first_broken" => r1cs::first_broken(&r.list("constraints")?, &r.list("witness")?).encode(),
        "cubic_witness" => r1cs::cubic_witness(r.get("x")?).encode(),
        "cubic_constraints" => r1cs::cubic_constraints().encode(),
        "is_zero_witness" => r1cs::is_zero_witness(r.get("x")?).encode(),
        "is_zero_constraints" => r1cs::is_zero_constraints().encode(),

        "evaluate" => kzg::evaluate(&r.list("f")?, r.get("point")?).encode(),
        "divide" => trim(kzg::divide(&r.list("f")?, r.get("point")?)).encode(),
        "commit" => kzg::commit(&r.get("setup")?, &r.list("f")?).encode(),
        "open" => kzg::open(&r.get("setup")?, &r.list("f")?, r.get("point")?).encode(),
        "verify" => kzg::verify(&r.get("setup")?, &r.get("opening")?).encode(),
        "forge" => kzg::forge(r.get("tau")?, r.get("commitment")?, r.get("point")?, r.get("value")?).encode(),

        "defer" => accumulator::defer(&r.get("opening")?).encode(),
        "decide" => accumulator::decide(&r.get("setup")?, &r.get("accumulator")?).encode(),
        "challenge" => accumulator::challenge(&r.get("accumulator")?, &r.list("openings")?).encode(),
        "fold" => accumulator::fold(&r.get("accumulator")?, &r.list("openings")?).encode(),
        "verify_all" => accumulator::verify_all(&r.get("setup")?, &r.get("accumulator")?, &r.list("steps")?).encode(),

        "interpolate" => trim(qap::interpolate(&r.list("values")?)).encode(),
        "polynomials" => qap::polynomials(&r.list("constraints")?, &r.list("witness")?).map(trim).to_vec().encode(),
        "quotient" => qap::quotient(&r.list("a")?, &r.list("b")?, &r.list("c")?, r.get("n")?).map(trim).encode(),
        "prove" => groth16::prove(&r.get("key")?, &r.list("witness")?, r.get("r")?, r.get("s")?).encode(),
        "verify_proof" => groth16::verify_proof(&r.get("key")?, &r.list("inputs")?, &r.get("proof")?).encode(),
        "wire_terms" => setup::wire_terms(&r.list("constraints")?, &r.get("secrets")?).encode(),
        "setup" => setup::setup(&r.list("constraints")?, r.get("input_count")?, &r.get("secrets")?).encode(),

        other => return Err(format!("there is no call `{other}`; main.rs lists the calls")),
    })
}

/// Removes the zeros at the end, so that each polynomial has only one form.
fn trim(mut f: Polynomial) -> Polynomial {
    while f.last() == Some(&Fr::ZERO) {
        f.pop();
    }
    f
}
