//! The command line of the store.

use std::io;
use std::process::ExitCode;

use kvs::server;
use kvs::store::Store;

const USAGE: &str = "usage: kvs set KEY VALUE | get KEY | rm KEY | --addr IP:PORT | -V";

fn main() -> io::Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();

    match arguments[..] {
        ["-V"] => println!("kvs {}", env!("CARGO_PKG_VERSION")),
        ["set", key, value] => Store::open(".")?.set(key, value)?,
        ["get", key] => {
            let value = Store::open(".")?.get(key)?;
            println!("{}", value.as_deref().unwrap_or("Key not found"));
        }
        ["rm", key] => {
            if !Store::open(".")?.remove(key)? {
                println!("Key not found");
                return Ok(ExitCode::FAILURE);
            }
        }
        ["--addr", address] => server::run(Store::open(".")?, address)?,
        _ => {
            eprintln!("{USAGE}");
            return Ok(ExitCode::from(2));
        }
    }

    Ok(ExitCode::SUCCESS)
}
