//! `zk-prove halo2 r1cs`: aggregates of any circuit. `zk-prove rollup` uses these commands.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use ark_bn254::Fr;
use clap::Subcommand;
use halo2_axiom::plonk::{keygen_pk2, keygen_vk};
use proof::files::{r1cs, wtns};
use proof::r1cs::R1cs;
use systems_common::files;
use systems_common::output::Report;
use zk_prove_halo2::aggregation::{self, PROTOCOL};
use zk_prove_halo2::inner::{self, InnerKey};
use zk_prove_halo2::outer::{Key, Kind};
use zk_prove_halo2::r1cs::{blank, circuit};
use zk_prove_halo2::{Proof, contract, progress, reference};

use super::aggregation::{Count, describe};
use super::{keep_or_prove, keys_created, proved};

/// The copy of the circuit in a key directory.
const CIRCUIT: &str = "circuit.r1cs";

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create the keys, and compile the verifier contract, whose code --json prints; needs solc
    #[command(after_help = "Example:\n  zk-prove halo2 r1cs setup my.r1cs --proofs 2 --out keys")]
    Setup {
        /// The circuit, as a .r1cs file
        circuit: PathBuf,
        #[command(flatten)]
        count: Count,
        /// Powers of tau. Without them, the keys are insecure and for development only
        #[arg(long, value_name = "FILE")]
        ptau: Option<PathBuf>,
        /// Directory for the keys
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Prove each witness, and aggregate the proofs for `aggregation verify`
    #[command(
        after_help = "Example:\n  zk-prove halo2 r1cs prove --keys keys --out all 1.wtns 2.wtns"
    )]
    Prove {
        /// Directory that `setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Directory for proof.json, public.json and the inner proofs
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// One .wtns file for each proof
        #[arg(required = true, value_name = "WITNESS")]
        witnesses: Vec<PathBuf>,
    },
}

pub(crate) fn run(command: Command) -> Result<Report> {
    match command {
        Command::Setup {
            circuit,
            count,
            ptau,
            out,
        } => setup(&circuit, count.proofs.into(), ptau.as_deref(), &out),
        Command::Prove {
            keys,
            out,
            witnesses,
        } => prove(&keys, &witnesses, &out),
    }
}

fn read_circuit(path: &Path) -> Result<R1cs> {
    let (r1cs, _) = r1cs::read(&files::read(path)?).with_context(|| path.display().to_string())?;
    Ok(r1cs)
}

fn read_witness(path: &Path, r1cs: &R1cs) -> Result<Vec<Fr>> {
    let name = path.display();
    let wires = wtns::read(&files::read(path)?).with_context(|| name.to_string())?;
    ensure!(
        wires.len() == r1cs.wires as usize,
        "{name} is a witness of another circuit"
    );
    if let Some(index) = r1cs.first_unsatisfied(&wires) {
        bail!("{name} violates constraint {index}");
    }
    Ok(wires)
}

fn public_inputs<'a>(r1cs: &R1cs, wires: &'a [Fr]) -> &'a [Fr] {
    &wires[1..=r1cs.num_public() as usize]
}

/// Returns the key that an earlier setup has created for the same circuit and number of proofs.
fn finished_key(keys: &Path, r1cs: &R1cs, count: usize) -> Option<Key> {
    let key = Key::load(keys, PROTOCOL).ok()?;
    let Kind::Aggregation { proofs, .. } = key.kind else {
        return None;
    };
    let circuit = read_circuit(&keys.join(CIRCUIT)).ok()?;
    (usize::from(proofs) == count && circuit == *r1cs).then_some(key)
}

fn setup(path: &Path, count: usize, ptau: Option<&Path>, out: &Path) -> Result<Report> {
    let r1cs = read_circuit(path)?;
    // Report a missing compiler before the long work.
    let compiler = contract::compiler()?;
    let inputs = r1cs.num_public() as usize;
    ensure!(inputs > 0, "{} has no public inputs", path.display());

    let table = blank(&r1cs);
    let k = table.config_params.k as u32;
    let key = if let Some(key) = finished_key(out, &r1cs, count) {
        // This fails if the keys are from other powers of tau.
        reference::create(out, ptau, &[k, key.shape.k])?;
        key
    } else {
        eprintln!("The inner circuit has 2^{k} rows. The setup takes minutes.");
        aggregation::setup(out, ptau, k, count, &|params| {
            Ok(InnerKey::new(params, &keygen_vk(params, &table)?, inputs))
        })?
    };
    files::write(&out.join(CIRCUIT), files::read(path)?)?;

    let code = contract::compile(compiler, &aggregation::contract(&key)?)?;
    Ok(keys_created(&key, out).with("creation_code", format!("0x{}", hex::encode(code))))
}

fn prove(keys: &Path, paths: &[PathBuf], out: &Path) -> Result<Report> {
    let key = Key::load(keys, PROTOCOL)?;
    let r1cs = read_circuit(&keys.join(CIRCUIT))?;
    if let Kind::Aggregation { proofs, .. } = key.kind {
        let given = paths.len();
        ensure!(
            given == usize::from(proofs),
            "the keys need exactly {proofs} witnesses, not {given}"
        );
    }

    let mut witnesses = Vec::new();
    let mut public = Vec::new();
    for path in paths {
        let wires = read_witness(path, &r1cs)?;
        public.extend_from_slice(public_inputs(&r1cs, &wires));
        witnesses.push(wires);
    }

    let proof = keep_or_prove(&key, PROTOCOL, out, &public, || {
        let (inner, proofs) = prove_each(keys, &r1cs, &witnesses, out)?;
        aggregation::prove(keys, &inner, &proofs)
    })?;
    Ok(proved(&key, &proof, out, &describe(&proof)))
}

/// Returns an inner proof for each witness, and saves it in `out`. Proves no public inputs twice.
fn prove_each(
    keys: &Path,
    r1cs: &R1cs,
    witnesses: &[Vec<Fr>],
    out: &Path,
) -> Result<(InnerKey, Vec<Proof>)> {
    let table = blank(r1cs);
    let params = reference::load(keys, table.config_params.k as u32)?;
    let proving = progress::step("computing the inner key", || {
        let compress_selectors = false;
        keygen_pk2(&params, &table, compress_selectors)
    })?;
    let key = InnerKey::new(&params, proving.get_vk(), r1cs.num_public() as usize);

    let mut proofs: Vec<Proof> = Vec::new();
    for (number, wires) in (1..).zip(witnesses) {
        let directory = out.join(format!("inner-{number}"));
        let public = public_inputs(r1cs, wires);

        // A stopped run, or an earlier witness, may have proved the same inputs.
        let kept = Proof::read(&directory, inner::PROTOCOL);
        let mut known = proofs.iter().chain(&kept);
        let proof = match known.find(|proof| proof.public == public && key.verify(proof).is_ok()) {
            Some(proof) => proof.clone(),
            None => progress::step(
                &format!("inner proof {number} of {}", witnesses.len()),
                || inner::prove(&params, &proving, circuit(r1cs, wires), public),
            )?,
        };

        proof.write(&directory, inner::PROTOCOL)?;
        proofs.push(proof);
    }
    Ok((key, proofs))
}
