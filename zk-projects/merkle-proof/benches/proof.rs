//! Measures the time to prove and to verify the statement, with criterion.

fn main() {
    testkit::benchmark::<merkle_proof::Membership>();
}
