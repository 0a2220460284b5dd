//! Baby Jubjub: the curve `a x^2 + y^2 = 1 + d x^2 y^2` of
//! [EIP-2494](https://eips.ethereum.org/EIPS/eip-2494).

use crypto_bigint::ctutils::CtAssign;
use crypto_bigint::modular::ConstMontyForm;
use crypto_bigint::{U256, const_monty_params};

const_monty_params!(
    FieldOrder,
    U256,
    "30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000001"
);
const_monty_params!(
    GroupOrder,
    U256,
    "060c89ce5c263405370a08b6d0302b0bab3eedb83920ee0a677297dc392126f1"
);

/// An element of BN254's scalar field, in which circuits compute.
pub(super) type Element = ConstMontyForm<FieldOrder, { U256::LIMBS }>;
/// A number modulo the order of [`G`].
pub(super) type Scalar = ConstMontyForm<GroupOrder, { U256::LIMBS }>;

const A: Element = Element::new(&U256::from_u32(168_700));
const D: Element = Element::new(&U256::from_u32(168_696));

/// The generator of the subgroup of prime order.
pub(super) const G: Point = Point {
    x: Element::new(&U256::from_be_hex(
        "0bb77a6ad63e739b4eacb2e09d6277c12ab8d8010534e0b62893f3f6bb957051",
    )),
    y: Element::new(&U256::from_be_hex(
        "25797203f7a0b24925572e1cd16bf9edfce0051fb9e133774b3c257a872d7d8b",
    )),
    z: Element::ONE,
};

/// A point of the curve in projective coordinates. Its affine coordinates are (x / z, y / z).
#[derive(Clone, Copy)]
pub(super) struct Point {
    x: Element,
    y: Element,
    z: Element,
}

impl Point {
    const IDENTITY: Self = Self {
        x: Element::ZERO,
        y: Element::ONE,
        z: Element::ONE,
    };

    /// Returns the point with these affine coordinates; `None` if it is not on the curve.
    pub(super) fn on_curve([x, y]: [Element; 2]) -> Option<Self> {
        let xx = x.square();
        let yy = y.square();
        let is_on_curve = A * xx + yy == Element::ONE + D * xx * yy;
        is_on_curve.then_some(Self {
            x,
            y,
            z: Element::ONE,
        })
    }

    pub(super) fn affine(&self) -> [Element; 2] {
        let inverse = self.z.invert().expect("z is never 0");
        [self.x * inverse, self.y * inverse]
    }

    pub(super) fn is_identity(&self) -> bool {
        self.affine() == [Element::ZERO, Element::ONE]
    }

    /// Adds two points (Bernstein et al., "Twisted Edwards Curves", section 6). The formula is
    /// complete: it also doubles, and z never becomes 0.
    pub(super) fn plus(&self, other: &Self) -> Self {
        let xx = self.x * other.x;
        let yy = self.y * other.y;
        let zz = self.z * other.z;

        let square = zz.square();
        let product = D * xx * yy;
        let difference = square - product;
        let sum = square + product;

        Self {
            x: zz * difference * (self.x * other.y + self.y * other.x),
            y: zz * sum * (yy - A * xx),
            z: difference * sum,
        }
    }

    /// Multiplies the point by 8, with three doublings.
    pub(super) fn times_cofactor(&self) -> Self {
        (0..3).fold(*self, |point, _| point.plus(&point))
    }

    /// Multiplies the point. No branch and no memory access depends on `factor`.
    pub(super) fn times(&self, factor: &U256) -> Self {
        let mut result = Self::IDENTITY;
        for index in (0..U256::BITS).rev() {
            result = result.plus(&result);

            // Always add, and keep the sum only if the bit is set.
            let sum = result.plus(self);
            let bit = factor.bit(index);
            result.x.ct_assign(&sum.x, bit);
            result.y.ct_assign(&sum.y, bit);
            result.z.ct_assign(&sum.z, bit);
        }
        result
    }
}
