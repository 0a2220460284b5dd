//! The requests that may be committed on a full disk.

use super::support::{Client, Store};

#[test]
fn request_that_takes_an_element_needs_no_space() {
    let take = "redis.call('LPOP',KEYS[1])";
    let lock = "redis.call('SET','lock','1')";
    for (request, needs_space) in [
        ("LPOP jobs".to_owned(), false),
        ("MULTI; LPOP jobs; DEL other; EXEC".to_owned(), false),
        ("MULTI; SET lock 1; LPOP jobs; EXEC".to_owned(), false),
        ("MULTI; LPOP jobs; PUBLISH news 1; EXEC".to_owned(), false),
        (format!("EVAL {take}{lock} 1 jobs"), false),
        (format!("EVAL {take}{lock} 1 empty"), true),
        ("MULTI; LPOP empty; RPUSH jobs c; EXEC".to_owned(), true),
        ("MULTI; PUBLISH news 1; RPUSH jobs c; EXEC".to_owned(), true),
        ("MULTI; DEL other; SET other 2; EXEC".to_owned(), true),
    ] {
        let store = Store::new();
        let mut client = Client::new(&store, 1);
        client.send("RPUSH jobs a b; SET other 1");
        client.send(&request);
        assert_eq!(store.lock().unwrap().needs_space, needs_space, "{request}");
    }
}
