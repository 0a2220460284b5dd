// Opens a Pedersen commitment on the curve Grumpkin.
fn main(value: Field, blinding: Field) -> pub (Field, Field) {
    let point = std::hash::pedersen_commitment([value, blinding]);
    (point.x, point.y)
}
