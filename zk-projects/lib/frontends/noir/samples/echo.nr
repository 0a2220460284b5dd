// Returns a private value twice, a public value and a constant, and does not use one public value.
fn main(unused: pub Field, secret: Field, shown: pub Field, flag: pub bool) -> pub (Field, Field, Field, Field, bool) {
    (shown, secret, secret, 5, !flag)
}
