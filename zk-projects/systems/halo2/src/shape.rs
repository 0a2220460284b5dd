//! The size of the table of an outer circuit, and the cost that follows from it.

use anyhow::{Result, bail};
use halo2_axiom::plonk::keygen_vk;
use rand::rngs::OsRng;
use serde::{Deserialize, Serialize};
use snark_verifier::halo2_base::gates::circuit::{BaseCircuitParams, CircuitBuilderStage};
use snark_verifier::util::arithmetic::{Domain, root_of_unity};

use crate::contract::SIZE_LIMIT;
use crate::outer::Builder;
use crate::reference::Params;
use crate::snark::{self, Protocol};

/// Range checks look up pieces of this many bits.
const LOOKUP_BITS: u32 = 18;
/// Rows that Halo2 keeps for blinding, or that remain empty at the end of a column.
const SPARE_ROWS: usize = 20;
const MAX_COLUMNS: usize = 8;
const MIN_K: u32 = 5;
const MAX_K: u32 = 24;

/// Rows and columns of a circuit of `halo2-base`. One more column holds the cells of range checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    /// log2 of the number of rows.
    pub k: u32,
    /// Advice columns with the gate `a + b * c = d`.
    pub columns: usize,
}

impl Shape {
    /// Counts the cells of a circuit, and returns the shape with the fewest rows that holds them
    /// and whose contract can be deployed.
    pub fn fit(circuit: impl FnOnce(&mut Builder) -> Result<()>) -> Result<Self> {
        // A builder for the prover records no constraints, so it counts faster.
        let mut builder = Builder::from_stage(CircuitBuilderStage::Prover)
            .use_lookup_bits(LOOKUP_BITS as usize)
            .use_instance_columns(1);
        circuit(&mut builder)?;

        let counts = builder.statistics();
        let cells = counts.gate.total_advice_per_phase[0];
        let instance = builder.assigned_instances[0].len();
        let lookups = counts.total_lookup_advice_per_phase[0];

        // The lookup table and the spare rows together need more than 2^LOOKUP_BITS rows.
        for k in LOOKUP_BITS + 1..=MAX_K {
            let rows = (1_usize << k) - SPARE_ROWS;
            let shape = Self {
                k,
                columns: cells.div_ceil(rows),
            };
            if shape.is_valid() && lookups <= rows && shape.contract_bytes(instance) <= SIZE_LIMIT {
                return Ok(shape);
            }
        }
        bail!("the circuit or its contract is too large: aggregate fewer proofs")
    }

    /// Returns the size of the contract for an instance column of `instance` cells. The factors
    /// are measured and rounded up.
    #[must_use]
    pub fn contract_bytes(self, instance: usize) -> usize {
        13_500 + 1020 * self.columns + 170 * instance
    }

    pub(crate) fn is_valid(self) -> bool {
        (MIN_K..=MAX_K).contains(&self.k) && (1..=MAX_COLUMNS).contains(&self.columns)
    }

    pub(crate) fn config(self) -> BaseCircuitParams {
        BaseCircuitParams {
            k: self.k as usize,
            num_advice_per_phase: vec![self.columns],
            num_fixed: 1,
            num_lookup_advice_per_phase: vec![1],
            lookup_bits: Some(LOOKUP_BITS.min(self.k - 1) as usize),
            num_instance_columns: 1,
        }
    }

    /// Returns an empty circuit that records constraints, for keys and for the mock prover.
    #[must_use]
    pub fn builder(self) -> Builder {
        Builder::from_stage(CircuitBuilderStage::Mock).use_params(self.config())
    }

    /// Returns what all verifying keys of this shape have in common. The commitments and the digest
    /// are meaningless: they come from an empty table with few rows.
    pub(crate) fn protocol(self, inputs: usize) -> Result<Protocol> {
        let params = Params::setup(MIN_K, OsRng);
        let key = keygen_vk(&params, &Self { k: MIN_K, ..self }.builder())?;
        let mut protocol = snark::protocol(&params, &key, inputs);
        protocol.domain = Domain::new(self.k as usize, root_of_unity(self.k as usize));
        Ok(protocol)
    }

    /// Prints the expected cost on standard error. The factors fit the measurements in
    /// recursion.md.
    pub fn announce(self) {
        let Self { k, columns } = self;
        // Lookups and the quotient cost about as much as four more columns.
        let size = ((columns + 4) << k) as f64 / 1e6;
        eprintln!(
            "The circuit has 2^{k} rows and {columns} columns. Expect about:\n  \
             processor time  {:.0} min for the setup, {:.0} min for each proof; all cores share it\n  \
             memory          {:.1} GB\n  \
             disk            {:.1} GB\n\
             If the command is stopped, run it again: it keeps the finished steps.",
            (size * 0.23).ceil(),
            (size * 0.47).ceil(),
            size * 0.45,
            size * 0.14,
        );
    }
}
