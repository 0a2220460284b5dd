//! Keys, prover and verifier of outer circuits: the circuits that verify other proofs.
//!
//! The instance column holds the public inputs, and then the accumulator. In a [`Proof`], the
//! accumulator is the beginning of the bytes, as big-endian words, so applications do not see it.
//!
//! A key directory has the [reference strings](crate::reference), `proving.bin` and `key.json`. A
//! verifier needs only `key.json`, which is written last.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use anyhow::{Context, Result, ensure};
use halo2_axiom::SerdeFormat::RawBytesUnchecked;
use halo2_axiom::halo2curves::bn256::{Fr, G1, G1Affine, G2Affine};
use halo2_axiom::halo2curves::ff::PrimeField;
use halo2_axiom::plonk::{ProvingKey, keygen_pk2};
use proof::key::Origin;
use serde::{Deserialize, Serialize};
use snark_verifier::halo2_base::gates::circuit::builder::BaseCircuitBuilder;
use systems_common::files;

pub use crate::shape::Shape;
use crate::snark::{self, ACCUMULATOR_LIMBS, Hash, Protocol, WORD};
use crate::{Proof, aggregation, checksum, progress, recursion, reference, scalars};

/// A circuit of `halo2-base` with the values of its cells.
pub type Builder = BaseCircuitBuilder<Fr>;

const KEY: &str = "key.json";
const PROVING_KEY: &str = "proving.bin";

/// The statement of an outer circuit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// See [`aggregation`].
    Aggregation {
        /// Number of inner proofs.
        proofs: u8,
        /// Number of public inputs of each.
        inputs: u8,
        /// Digest of their verifying key.
        inner: Fr,
    },
    /// See [`recursion`].
    Recursion,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Aggregation { .. } => aggregation::PROTOCOL,
            Self::Recursion => recursion::PROTOCOL,
        }
    }

    fn hash(self) -> Hash {
        match self {
            Self::Aggregation { .. } => Hash::Keccak,
            Self::Recursion => Hash::Poseidon,
        }
    }

    pub(crate) fn public_inputs(self) -> usize {
        match self {
            Self::Aggregation { proofs, inputs, .. } => usize::from(proofs) * usize::from(inputs),
            Self::Recursion => recursion::STATE,
        }
    }

    fn accumulator_cells(self) -> usize {
        match self {
            Self::Aggregation { .. } => ACCUMULATOR_LIMBS,
            Self::Recursion => ACCUMULATOR_LIMBS + recursion::DEFERRED,
        }
    }

    /// Returns the length of the instance column. A recursive circuit has one more cell: the digest
    /// of its own key.
    pub(crate) fn instance_cells(self) -> usize {
        self.public_inputs() + self.accumulator_cells() + usize::from(self == Self::Recursion)
    }
}

/// The verifying key of an outer circuit: the content of `key.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Key {
    /// The statement.
    pub kind: Kind,
    /// Source of the reference string: a ceremony, or an insecure setup.
    pub origin: Origin,
    /// The size of the table.
    pub shape: Shape,
    /// Halo2's hash of the gates, the fixed columns and the copy constraints.
    pub digest: Fr,
    /// Commitments to the fixed columns and to the copy constraints.
    pub commitments: Vec<G1Affine>,
    pub(crate) tau_g2: G2Affine,
    /// The rows at which the prover continues in the next column.
    break_points: Vec<Vec<usize>>,
}

/// Creates a key directory, and excludes other setups from it until the result is dropped.
pub(crate) fn lock(directory: &Path) -> Result<File> {
    let name = directory.display();
    let file = fs::create_dir_all(directory).and_then(|()| File::open(directory));
    let file = file.with_context(|| format!("cannot create {name}"))?;
    ensure!(
        file.try_lock().is_ok(),
        "another setup is using {name}: wait until it ends"
    );
    ensure!(
        !directory.join(KEY).exists() || directory.join(reference::SOURCE).exists(),
        "{name} contains a key, which is not overwritten: choose another directory"
    );
    Ok(file)
}

fn mixed_files(directory: &Path) -> String {
    let name = directory.display();
    format!("the files in {name} come from different setups: copy the keys again")
}

/// Returns the values of a circuit's instance column.
#[must_use]
pub fn instance(builder: &Builder) -> Vec<Fr> {
    builder.assigned_instances[0]
        .iter()
        .map(|cell| *cell.value())
        .collect()
}

impl Key {
    /// Computes the keys of `circuit` from the directory's reference string, and writes them. Keeps
    /// those of an earlier call with the same arguments, and fails if the directory has others.
    pub fn create(
        directory: &Path,
        origin: Origin,
        kind: Kind,
        shape: Shape,
        circuit: &dyn Fn(&mut Builder) -> Result<()>,
    ) -> Result<Self> {
        if directory.join(KEY).exists() {
            let key = Self::load(directory, kind.name())?;
            ensure!(
                (key.kind, key.shape) == (kind, shape),
                "{} contains a setup with other options: choose another directory",
                directory.display()
            );
            eprintln!("keys: kept from an earlier run");
            return Ok(key);
        }

        progress::step("computing the keys", || {
            let params = reference::load(directory, shape.k)?;
            let mut builder = shape.builder().unknown(true);
            circuit(&mut builder)?;
            let compress_selectors = false;
            let proving = keygen_pk2(&params, &builder, compress_selectors)?;

            let verifying = proving.get_vk();
            let key = Self {
                kind,
                origin,
                shape,
                digest: verifying.transcript_repr(),
                commitments: snark::protocol(&params, verifying, kind.instance_cells())
                    .preprocessed,
                tau_g2: params.s_g2(),
                break_points: builder.break_points(),
            };

            // Free the table before the proving key is encoded: both are large.
            drop(builder);
            checksum::write(
                &directory.join(PROVING_KEY),
                proving.to_bytes(RawBytesUnchecked),
            )?;
            files::write(&directory.join(KEY), serde_json::to_string_pretty(&key)?)?;
            Ok(key)
        })
    }

    /// Reads `key.json`. `protocol` is [`aggregation::PROTOCOL`] or [`recursion::PROTOCOL`].
    pub fn load(directory: &Path, protocol: &str) -> Result<Self> {
        let missing = || {
            let name = directory.display();
            format!("{name} does not contain keys for {protocol:?}; create them with `setup`")
        };
        let bytes = files::read(&directory.join(KEY)).with_context(missing)?;
        let key: Self = serde_json::from_slice(&bytes).with_context(missing)?;
        let usable = key.shape.is_valid() && key.origin != Origin::Unknown;
        ensure!(usable && key.kind.name() == protocol, missing());
        Ok(key)
    }

    /// Reads the directory's 2^`k` powers of tau. Fails if they belong to another key.
    pub fn params(&self, directory: &Path, k: u32) -> Result<reference::Params> {
        let params = reference::load(directory, k)?;
        ensure!(params.s_g2() == self.tau_g2, mixed_files(directory));
        Ok(params)
    }

    /// Rebuilds the verifying key for `snark-verifier`. The gates follow from the shape, so
    /// `key.json` does not contain them.
    pub(crate) fn protocol(&self) -> Result<Protocol> {
        let mut protocol = self.shape.protocol(self.kind.instance_cells())?;
        ensure!(
            protocol.preprocessed.len() == self.commitments.len(),
            "{KEY} is damaged: copy it again"
        );
        protocol.preprocessed.clone_from(&self.commitments);
        protocol.transcript_initial_state = Some(self.digest);
        Ok(protocol)
    }

    pub(crate) fn proof_bytes(&self, protocol: &Protocol) -> usize {
        self.kind.accumulator_cells() * WORD + self.kind.hash().proof_bytes(protocol)
    }

    /// Proves `circuit` with the directory's proving key. Does not verify the result.
    pub fn prove(
        &self,
        directory: &Path,
        circuit: &dyn Fn(&mut Builder) -> Result<()>,
    ) -> Result<Proof> {
        let config = self.shape.config();
        let mut builder = Builder::prover(config.clone(), self.break_points.clone());
        let (params, proving) = progress::step("loading the keys and filling the table", || {
            let bytes = checksum::read(&directory.join(PROVING_KEY))?;
            let proving =
                ProvingKey::<G1Affine>::from_bytes::<Builder>(&bytes, RawBytesUnchecked, config)?;
            let params = self.params(directory, self.shape.k)?;
            ensure!(
                proving.get_vk().transcript_repr() == self.digest,
                mixed_files(directory)
            );
            circuit(&mut builder)?;
            Ok((params, proving))
        })?;

        let instance = instance(&builder);
        let mut bytes = Vec::new();
        for number in self.accumulator(&instance) {
            bytes.extend(number.to_repr().into_iter().rev());
        }

        // Halo2 appends its proof to the accumulator.
        let hash = self.kind.hash();
        let written = AtomicUsize::new(0);
        let total = snark::commitments(&self.protocol()?);
        let status = || {
            let done = total.min(written.load(Relaxed) / hash.point_bytes());
            format!("proving: {done} of {total} commitments")
        };
        let out = &mut CountingWriter {
            bytes: &mut bytes,
            written: &written,
        };
        progress::watch(status, || {
            snark::prove(hash, &params, &proving, builder, &instance, out)
        })?;

        let public = instance[..self.kind.public_inputs()]
            .iter()
            .map(|x| ark_ff::PrimeField::from_le_bytes_mod_order(&x.to_repr()))
            .collect();
        Ok(Proof { public, bytes })
    }

    fn accumulator<'a>(&self, instance: &'a [Fr]) -> &'a [Fr] {
        &instance[self.kind.public_inputs()..][..self.kind.accumulator_cells()]
    }

    /// Splits a proof into the instance column and Halo2's proof.
    pub(crate) fn split<'a>(&self, proof: &'a Proof) -> Result<(Vec<Fr>, &'a [u8])> {
        let (words, rest) = proof
            .bytes
            .split_at_checked(self.kind.accumulator_cells() * WORD)
            .context("the proof is too short")?;

        let mut instance = scalars(&proof.public);
        for word in words.chunks(WORD) {
            let number = Fr::from_repr_vartime(std::array::from_fn(|i| word[WORD - 1 - i]));
            instance.push(number.context("a number of the accumulator is not below r")?);
        }
        // The digest comes from this key, never from the proof. So all steps used this key.
        if self.kind == Kind::Recursion {
            instance.push(self.digest);
        }
        Ok((instance, rest))
    }

    /// Verifies a proof and its accumulator. The error is the reason why it is refused.
    pub fn verify(&self, proof: &Proof) -> Result<()> {
        let protocol = self.protocol()?;
        snark::check_sizes(
            &proof.public,
            self.kind.public_inputs(),
            &proof.bytes,
            self.proof_bytes(&protocol),
        )?;

        let (instance, bytes) = self.split(proof)?;
        snark::verify(
            self.kind.hash(),
            &protocol,
            self.tau_g2,
            instance.clone(),
            bytes,
        )?;
        self.check_accumulator(&instance)
    }

    /// Checks the accumulator of a whole instance column. Its scalars, if it has any, belong to the
    /// generator and to the commitments of this key.
    pub fn check_accumulator(&self, instance: &[Fr]) -> Result<()> {
        let (limbs, scalars) = self.accumulator(instance).split_at(ACCUMULATOR_LIMBS);
        let [left, right] = snark::points(limbs)?;
        let points = [&[G1Affine::generator()], &self.commitments[..]].concat();
        let deferred: G1 = points.iter().zip(scalars).map(|(p, s)| p * s).sum();
        snark::decide(self.tau_g2, (deferred + left).into(), right)
    }
}

/// A writer that counts the bytes of the proof, which are the prover's only sign of progress.
struct CountingWriter<'a> {
    bytes: &'a mut Vec<u8>,
    written: &'a AtomicUsize,
}

impl Write for CountingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.written.fetch_add(bytes.len(), Relaxed);
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
