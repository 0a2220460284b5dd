// Moves an amount between two balances at secret indexes.
fn main(table: pub [u32; 16], from: u32, to: u32, amount: u32) -> pub [u32; 16] {
    let mut balances = table;
    balances[from] -= amount;
    balances[to] += amount;
    balances
}
