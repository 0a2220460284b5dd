//! Reads one request from each line, calls your operator, and prints its answer and its root.
//! `example.jsonl` has a request of each kind. You do not need to change this file.

mod operator;
mod types;

use std::str::FromStr;

use circuit::Result;
use serde_json::{Value, json};

use operator::Operator;
use types::{ACCOUNTS, Account, Input, Transfer};

fn main() -> Result<()> {
    let mut operator = None;

    for line in std::io::stdin().lines() {
        let request: Value = serde_json::from_str(&line?)?;
        if request["call"] == "new" {
            operator = Some(Operator::new(read_accounts(&request)?));
        }
        let operator = operator.as_mut().ok_or("the first call must be `new`")?;

        let mut answer = call(operator, &request)?;
        answer["root"] = json!(operator.root().to_string());
        println!("{answer}");
    }
    Ok(())
}

fn call(operator: &mut Operator, request: &Value) -> Result<Value> {
    Ok(match request["call"].as_str().unwrap_or_default() {
        "new" => json!({}),
        "submit" => match operator.submit(&read_transfer(request)?) {
            Ok(()) => json!({"accepted": true}),
            Err(refusal) => json!({"refused": format!("{refusal:?}")}),
        },
        "next_batch" => match operator.next_batch() {
            Some(batch) => json!({"batch": Vec::from_iter(batch.iter().map(write_input))}),
            None => json!({"batch": null}),
        },
        other => return Err(format!("there is no call `{other}`; main.rs lists the calls").into()),
    })
}

fn read_accounts(request: &Value) -> Result<[Account; ACCOUNTS]> {
    let mut accounts = Vec::new();
    for account in request["accounts"].as_array().into_iter().flatten() {
        accounts.push(Account {
            owner: read_number(account, "owner")?,
            balance: read_number(account, "balance")?,
            nonce: read_number(account, "nonce")?,
        });
    }
    Ok(accounts.try_into().map_err(|_| "`new` needs 4 accounts")?)
}

fn read_transfer(request: &Value) -> Result<Transfer> {
    Ok(Transfer {
        sender: read_number(request, "sender")?,
        receiver: read_number(request, "receiver")?,
        amount: read_number(request, "amount")?,
        nonce: read_number(request, "nonce")?,
        secret: read_number(request, "secret")?,
    })
}

/// Reads a number, with or without quotes. Numbers above 64 bits need the quotes.
fn read_number<T: FromStr>(object: &Value, name: &str) -> Result<T> {
    let number = object[name].to_string().trim_matches('"').parse();
    Ok(number.map_err(|_| format!("`{name}` is missing or invalid"))?)
}

/// Returns the input with the names that your circuit declares.
fn write_input(input: &Input) -> Value {
    let sender = input.sender;
    let receiver = input.receiver;
    json!({
        "old_root": input.old_root.to_string(),
        "new_root": input.new_root.to_string(),
        "sender": sender.number.to_string(),
        "receiver": receiver.number.to_string(),
        "amount": input.amount.to_string(),
        "secret": input.secret.to_string(),
        "sender_balance": sender.account.balance.to_string(),
        "sender_nonce": sender.account.nonce.to_string(),
        "sender_siblings": sender.siblings.map(|sibling| sibling.to_string()),
        "receiver_owner": receiver.account.owner.to_string(),
        "receiver_balance": receiver.account.balance.to_string(),
        "receiver_nonce": receiver.account.nonce.to_string(),
        "receiver_siblings": receiver.siblings.map(|sibling| sibling.to_string()),
    })
}
