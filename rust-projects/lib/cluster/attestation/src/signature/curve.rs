//! Baby Jubjub: the curve `a x^2 + y^2 = 1 + d x^2 y^2` of
//! [EIP-2494](https://eips.ethereum.org/EIPS/eip-2494).

use crypto_bigint::modular::constant_mod::Residue;
use crypto_bigint::subtle::ConditionallySelectable;
use crypto_bigint::{U256, impl_modulus};

impl_modulus!(
    FieldOrder,
    U256,
    "30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000001"
);
impl_modulus!(
    GroupOrder,
    U256,
    "060c89ce5c263405370a08b6d0302b0bab3eedb83920ee0a677297dc392126f1"
);

/// An element of BN254's scalar field, in which circuits compute.
pub(super) type Element = Residue<FieldOrder, { U256::LIMBS }>;
/// A number modulo the order of [`G`].
pub(super) type Scalar = Residue<GroupOrder, { U256::LIMBS }>;

const A: Element = Element::new(&U256::from_u32(168_700));
const D: Element = Element::new(&U256::from_u32(168_696));

/// The generator of the subgroup of prime order.
pub(super) const G: Point = Point([
    Element::new(&U256::from_be_hex(
        "0bb77a6ad63e739b4eacb2e09d6277c12ab8d8010534e0b62893f3f6bb957051",
    )),
    Element::new(&U256::from_be_hex(
        "25797203f7a0b24925572e1cd16bf9edfce0051fb9e133774b3c257a872d7d8b",
    )),
    Element::ONE,
]);

/// A point of the curve in projective coordinates: `[x, y, z]` is the point (x / z, y / z).
#[derive(Clone, Copy)]
pub(super) struct Point([Element; 3]);

impl Point {
    const IDENTITY: Self = Self([Element::ZERO, Element::ONE, Element::ONE]);

    pub(super) fn on_curve([x, y]: [Element; 2]) -> Option<Self> {
        let (xx, yy) = (x.square(), y.square());
        (A * xx + yy == Element::ONE + D * xx * yy).then_some(Self([x, y, Element::ONE]))
    }

    pub(super) fn affine(&self) -> [Element; 2] {
        let [x, y, z] = self.0;
        let (inverse, _) = z.invert();
        [x * inverse, y * inverse]
    }

    pub(super) fn is_identity(&self) -> bool {
        self.affine() == [Element::ZERO, Element::ONE]
    }

    /// Adds two points (Bernstein et al., "Twisted Edwards Curves", section 6). The formula is
    /// complete: it also doubles, and z never becomes 0.
    pub(super) fn plus(&self, other: &Self) -> Self {
        let ([x1, y1, z1], [x2, y2, z2]) = (self.0, other.0);
        let (xx, yy, zz) = (x1 * x2, y1 * y2, z1 * z2);
        let (square, product) = (zz.square(), D * xx * yy);
        let (difference, sum) = (square - product, square + product);
        Self([
            zz * difference * (x1 * y2 + y1 * x2),
            zz * sum * (yy - A * xx),
            difference * sum,
        ])
    }

    pub(super) fn times_cofactor(&self) -> Self {
        (0..3).fold(*self, |point, _| point.plus(&point))
    }

    /// Multiplies the point. No branch and no memory access depends on `factor`.
    pub(super) fn times(&self, factor: &U256) -> Self {
        let mut result = Self::IDENTITY;
        for index in (0..U256::BITS).rev() {
            result = result.plus(&result);
            let (sum, bit) = (result.plus(self), factor.bit(index).into());
            for (coordinate, of_sum) in result.0.iter_mut().zip(&sum.0) {
                coordinate.conditional_assign(of_sum, bit);
            }
        }
        result
    }
}
