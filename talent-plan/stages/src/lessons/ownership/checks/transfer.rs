use std::collections::{BTreeMap, HashMap};

use exercise::TransferError::{Overflow, SameAccount, TooPoor, UnknownAccount};

fn check() {
    let before = [("ann", 8), ("bob", 1), ("max", u64::MAX - 2)];
    for (from, to, amount, result) in [
        ("ann", "bob", 3, Ok(())),
        ("ann", "bob", 8, Ok(())),
        ("ann", "max", 2, Ok(())),
        ("eve", "joe", 1, Err(UnknownAccount("eve".into()))),
        ("ann", "joe", 1, Err(UnknownAccount("joe".into()))),
        ("ann", "joe", 9, Err(UnknownAccount("joe".into()))),
        ("ann", "ann", 9, Err(SameAccount)),
        ("bob", "max", 5, Err(TooPoor { missing: 4 })),
        ("ann", "max", 3, Err(Overflow)),
    ] {
        let mut accounts = HashMap::from(before.map(|(name, coins)| (name.to_owned(), coins)));
        let mut after = BTreeMap::from_iter(accounts.clone());
        if result.is_ok() {
            *after.get_mut(from).unwrap() -= amount;
            *after.get_mut(to).unwrap() += amount;
        }

        let subject = format!("transfer({before:?}, {from:?}, {to:?}, {amount})");
        eprintln!("calling {subject}");
        expect(
            &subject,
            exercise::transfer(&mut accounts, from, to, amount),
            result,
        );
        expect(
            &format!("the map after {subject}"),
            BTreeMap::from_iter(accounts),
            after,
        );
    }
}
