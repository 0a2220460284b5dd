// Pays an amount and a fee from a secret account. Uses structs as input and as result.
struct Account {
    owner: Field,
    balance: u64,
    frozen: bool,
}

struct Receipt {
    left: u64,
    fee: u64,
}

fn main(account: Account, amount: pub u64, fee_per_mille: pub u64) -> pub Receipt {
    assert(!account.frozen, "the account is frozen");
    let fee = amount * fee_per_mille / 1000;
    assert(account.balance >= amount + fee, "not enough");
    assert(account.owner != 0);
    Receipt { left: account.balance - amount - fee, fee }
}
