// Uses the curve under a condition. If the condition is false, the points may be invalid.
use std::embedded_curve_ops::{EmbeddedCurvePoint, multi_scalar_mul, EmbeddedCurveScalar};

fn main(check: bool, value: Field, x: pub Field, a: EmbeddedCurvePoint, b: EmbeddedCurvePoint) -> pub Field {
    let mut out = 0;
    if check {
        let point = multi_scalar_mul([EmbeddedCurvePoint::generator()], [EmbeddedCurveScalar::from_field(value)]);
        assert(point.x == x);
        out = (a + b).x;
    }
    out
}
