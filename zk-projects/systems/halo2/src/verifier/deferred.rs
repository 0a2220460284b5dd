//! A chip for `snark-verifier` that records sums of points instead of computing them. The sums of
//! all proofs are then merged and computed once.

use std::ops::Deref;

use halo2_axiom::halo2curves::bn256::{Fr, G1Affine};
use snark_verifier::Error;
use snark_verifier::halo2_base::gates::GateChip;
use snark_verifier::halo2_base::gates::flex_gate::threads::SinglePhaseCoreManager;
use snark_verifier::halo2_ecc::fields::FieldChip;
use snark_verifier::loader::halo2::EccInstructions;
use snark_verifier::system::halo2::transcript::halo2::NativeEncoding;

use super::{Cell, Curve, Point, assign_point};

/// A sum of points that is not computed yet.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sum {
    /// Multiples of points that the prover chose.
    pub(crate) variable: Vec<(Cell, Point)>,
    /// Multiples of the generator and of the commitments of a verifying key.
    pub(crate) fixed: Vec<(Cell, G1Affine)>,
    /// Points that the prover chose, without a factor.
    pub(crate) plain: Vec<Point>,
}

impl Sum {
    /// Returns the only point. SHPLONK never hashes or multiplies a longer sum.
    pub(super) fn point(&self) -> &Point {
        assert!(self.plain.len() == 1 && self.variable.is_empty() && self.fixed.is_empty());
        &self.plain[0]
    }
}

/// The chip, whose points are [`Sum`]s.
#[derive(Debug, Clone)]
pub(super) struct Deferred<'a> {
    pub(super) curve: Curve<'a>,
}

impl EccInstructions<G1Affine> for Deferred<'_> {
    type Context = SinglePhaseCoreManager<Fr>;
    type ScalarChip = GateChip<Fr>;
    type AssignedCell = Cell;
    type AssignedScalar = Cell;
    type AssignedEcPoint = Sum;

    fn scalar_chip(&self) -> &GateChip<Fr> {
        self.curve.field_chip.gate()
    }

    fn assign_constant(&self, pool: &mut Self::Context, point: G1Affine) -> Sum {
        let fixed = vec![(pool.main().load_constant(Fr::one()), point)];
        Sum {
            fixed,
            ..Sum::default()
        }
    }

    fn assign_point(&self, pool: &mut Self::Context, point: G1Affine) -> Sum {
        let plain = vec![assign_point(pool.main(), &self.curve, point)];
        Sum {
            plain,
            ..Sum::default()
        }
    }

    fn sum_with_const(
        &self,
        pool: &mut Self::Context,
        parts: &[impl Deref<Target = Sum>],
        constant: G1Affine,
    ) -> Sum {
        let mut sum = self.assign_constant(pool, constant);
        for part in parts {
            sum.variable.extend_from_slice(&part.variable);
            sum.fixed.extend_from_slice(&part.fixed);
            sum.plain.extend_from_slice(&part.plain);
        }
        let identity = G1Affine::default();
        sum.fixed.retain(|(_, point)| *point != identity);
        sum
    }

    fn fixed_base_msm(
        &mut self,
        _: &mut Self::Context,
        terms: &[(impl Deref<Target = Cell>, G1Affine)],
    ) -> Sum {
        let terms = terms.iter().map(|(scalar, point)| (**scalar, *point));
        Sum {
            fixed: terms.collect(),
            ..Sum::default()
        }
    }

    fn variable_base_msm(
        &mut self,
        _: &mut Self::Context,
        terms: &[(impl Deref<Target = Cell>, impl Deref<Target = Sum>)],
    ) -> Sum {
        let terms = terms
            .iter()
            .map(|(scalar, sum)| (**scalar, sum.point().clone()));
        Sum {
            variable: terms.collect(),
            ..Sum::default()
        }
    }

    fn assert_equal(&self, pool: &mut Self::Context, a: &Sum, b: &Sum) {
        let [a, b] = [a, b].map(|sum| sum.point().clone());
        self.curve.assert_equal(pool.main(), a, b);
    }
}

impl NativeEncoding<G1Affine> for Deferred<'_> {
    fn encode(&self, _: &mut Self::Context, sum: &Sum) -> Result<Vec<Cell>, Error> {
        Ok(vec![*sum.point().x.native(), *sum.point().y.native()])
    }
}
