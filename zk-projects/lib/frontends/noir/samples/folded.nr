// Calls a function that the compiler keeps as a separate circuit.
#[fold]
fn step(x: Field, y: Field) -> Field {
    x * x * x + y
}

fn main(x: Field) -> pub Field {
    step(step(x, 1), 2)
}
