/// A value that cannot be copied or cloned.
#[derive(Debug, PartialEq)]
struct Token(usize);

/// Ends the program if the values differ.
fn expect<T: PartialEq + std::fmt::Debug>(what: &str, got: T, expected: T) {
    if got != expected {
        println!("\nexpected: {what} is {expected:?}\ngot: {got:?}");
        std::process::exit(1);
    }
}

fn main() {
    check();
    println!("\npassed");
}
