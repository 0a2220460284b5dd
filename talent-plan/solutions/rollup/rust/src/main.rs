use circuit::*;
use membership::merkle;
use vote::bits::to_bits;

/// An account and its path.
struct Account {
    number: Number,
    owner: Number,
    balance: Number,
    nonce: Number,
    siblings: Vec<Number>,
}

/// Proves that one valid transfer leads from the old root to the new one.
fn transfer(inputs: &mut Inputs) -> Result<()> {
    let old_root = inputs.public("old_root")?;
    let new_root = inputs.public("new_root")?;
    let amount = inputs.public("amount")?;
    let receiver = account(inputs, "receiver", "receiver_owner")?;
    let mut sender = account(inputs, "sender", "secret")?;
    // The sender's input is the secret. Its hash is the owner in the leaf.
    sender.owner = poseidon(&[&sender.owner])?;

    // A negative amount would take money from the receiver.
    to_bits(&amount, 32)?;

    // The nonce of the sender grows by 1, that of the receiver by 0.
    let middle_root = update(&sender, &old_root, &amount.negate()?, 1)?;
    update(&receiver, &middle_root, &amount, 0)?.enforce_equal(&new_root)?;
    Ok(())
}

/// Declares the inputs of an account. `owner` is the name of the input for its owner.
fn account(inputs: &mut Inputs, name: &str, owner: &str) -> Result<Account> {
    Ok(Account {
        number: inputs.public(name)?,
        owner: inputs.private(owner)?,
        balance: inputs.private(&format!("{name}_balance"))?,
        nonce: inputs.private(&format!("{name}_nonce"))?,
        siblings: inputs.private_array(&format!("{name}_siblings"), 2)?,
    })
}

/// Requires that the account is below `root`. Returns the root after `change` is added to its
/// balance, and `step` to its nonce.
fn update(account: &Account, root: &Number, change: &Number, step: u64) -> Result<Number> {
    // Both roots use the same path, so no other account can change.
    let position = to_bits(&account.number, 2)?;
    let root_with = |balance: &Number, nonce: &Number| {
        let leaf = poseidon(&[&account.owner, &poseidon(&[balance, nonce])?])?;
        merkle::root(leaf, &account.siblings, &position)
    };
    root_with(&account.balance, &account.nonce)?.enforce_equal(root)?;

    // This refuses both an overdraft and an overflow.
    let balance = &account.balance + change;
    to_bits(&balance, 32)?;
    root_with(&balance, &(&account.nonce + constant(step)))
}

fn main() -> Result<()> {
    serve(transfer)
}
