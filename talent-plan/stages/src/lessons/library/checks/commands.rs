use std::collections::BTreeMap;
use std::io;

use kvs::{Changes, Engine, Reply};

fn check() {
    let ok = Reply::Status("OK".into());
    let error = Reply::Error("ERR".into());
    let mut engine = BTreeMap::<String, String>::new();
    for (request, expected) in [
        ("PING", Reply::Status("PONG".into())),
        ("GET a", Reply::Null),
        ("INCR a", Reply::Integer(1)),
        ("get a", Reply::Bulk("1".into())),
        ("DEL a", Reply::Integer(1)),
        ("DEL a", Reply::Integer(0)),
        ("SET a -2", ok.clone()),
        ("INCR a", Reply::Integer(-1)),
        ("SET a 9223372036854775806", ok.clone()),
        ("INCR a", Reply::Integer(i64::MAX)),
        ("INCR a", error.clone()),
        ("SET a text", ok),
        ("INCR a", error.clone()),
        ("SET a", error.clone()),
        ("FLY", error.clone()),
        ("", error.clone()),
        ("GET a", Reply::Bulk("text".into())),
    ] {
        let reply = match execute(&mut engine, request) {
            Ok(Reply::Error(text)) if text.starts_with("ERR ") => Ok(error.clone()),
            other => other,
        };
        expect(&format!("the result of `{request}`"), reply, Ok(expected));
    }

    for request in [
        "GET damaged",
        "INCR damaged",
        "DEL damaged",
        "SET full 1",
        "INCR full",
        "DEL full",
    ] {
        let result = execute(&mut BadDisk, request);
        expect(
            &format!("with a failing engine, `{request}`"),
            result,
            Err(()),
        );
    }
}

fn execute(engine: &mut impl Engine, request: &str) -> Result<Reply, ()> {
    let request = Vec::from_iter(request.split_whitespace().map(String::from));
    kvs::execute(engine, &request).map_err(drop)
}

/// An engine that cannot read the key `damaged`, and cannot write the key `full`.
struct BadDisk;

impl Engine for BadDisk {
    fn get(&mut self, key: &str) -> io::Result<Option<String>> {
        match key {
            "damaged" => Err(io::ErrorKind::InvalidData.into()),
            _ => Ok(Some("1".into())),
        }
    }

    fn keys(&self) -> Vec<String> {
        vec!["damaged".into(), "full".into()]
    }

    fn write(&mut self, changes: Changes) -> io::Result<()> {
        if changes.contains_key("full") {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}
