//! Milestone 5: two writes of one key wait for the same sync.

use super::commit::{PAUSE, start_traced};
use super::running::bulk;
use super::session::{NULL, OK};
use crate::{Hint, Rule, StageResult, Trial};

const ONE_BATCH: Rule = Rule {
    why: "two writes of one key give the results of one of their two orders, even if they share a sync.",
    hint: Hint {
        question: "The store has the key, and the batch has set or removed it. What does the next command find, and what must it leave in the batch?",
        idea: "Look into the batch first, where `None` means that the key is removed. DEL always leaves a `None` there, because the store still has the old value.",
        solution: ("5/rust/src/commands.rs", "fn get"),
    },
};

/// The value of the key before each pair of writes.
const STORED: i64 = 10;

const WRITES: [&[&str]; 3] = [&["SET", "a", "20"], &["INCR", "a"], &["DEL", "a"]];

pub(super) fn one_batch(trial: &Trial) -> StageResult {
    let (mut session, clients) = start_traced(trial, &ONE_BATCH, 3)?;
    let [ann, bob, other] = [0, 1, 2].map(|index| clients[index]);

    for first in WRITES {
        for second in WRITES {
            session.call(other, &["SET", "a", &STORED.to_string()], OK)?;

            // A write of another key keeps the disk busy while both arrive.
            session.send(other, &["SET", "other", "1"]);
            session.pause(PAUSE);
            session.send(ann, first);
            session.pause(PAUSE);
            session.send(bob, second);
            session.expect(other, OK)?;

            // Each order lists Ann's reply, Bob's reply, and the reply to GET.
            let mut reversed = replies(second, first);
            reversed.swap(0, 1);
            let mut orders = vec![replies(first, second), reversed];

            // Each reply rules out the orders that would have given another one.
            for (index, client) in [ann, bob, other].into_iter().enumerate() {
                if client == other {
                    session.send(other, &["GET", "a"]);
                }
                let allowed = Vec::from_iter(orders.iter().map(|order| order[index].as_str()));
                let reply = session.expect_one_of(client, &allowed)?.to_owned();
                orders.retain(|order| order[index] == reply);
            }
        }
    }
    Ok(None)
}

/// Returns the replies to two writes in this order, and to a GET after them.
fn replies(first: &[&str], second: &[&str]) -> [String; 3] {
    let mut value = Some(STORED);
    [first, second, &["GET", "a"]].map(|request| match request {
        ["SET", _, number] => {
            value = number.parse().ok();
            OK.into()
        }
        ["INCR", _] => {
            let sum = value.unwrap_or(0) + 1;
            value = Some(sum);
            format!(":{sum}\r\n")
        }
        ["DEL", _] => format!(":{}\r\n", u8::from(value.take().is_some())),
        _ => value.map_or(NULL.into(), |number| bulk(&number.to_string())),
    })
}
