/// A value that cannot be copied or cloned.
#[derive(Debug, PartialEq)]
struct Token(usize);

/// Ends the program if the values differ.
fn expect<T: PartialEq + std::fmt::Debug>(subject: &str, got: T, expected: T) {
    if got != expected {
        println!("\nexpected: {subject} is {expected:?}\ngot: {got:?}");
        std::process::exit(1);
    }
}

fn main() {
    check();
    println!("\npassed");
}
