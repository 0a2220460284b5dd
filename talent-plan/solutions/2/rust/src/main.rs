//! The command line of the store.

use std::io;
use std::process::ExitCode;

use kvs::store::Store;

const USAGE: &str = "usage: kvs set KEY VALUE | get KEY | rm KEY | batch | -V";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();

    run(&arguments).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::FAILURE
    })
}

fn run(arguments: &[&str]) -> io::Result<ExitCode> {
    match arguments {
        ["-V"] => {
            println!("kvs {}", env!("CARGO_PKG_VERSION"));
            Ok(ExitCode::SUCCESS)
        }
        ["batch"] => batch(&mut Store::open(".")?),
        _ => execute(&mut Store::open(".")?, arguments),
    }
}

/// Executes each line of standard input as a command, until one fails.
fn batch(store: &mut Store) -> io::Result<ExitCode> {
    for line in io::stdin().lines() {
        let code = execute(store, &Vec::from_iter(line?.split_whitespace()))?;
        if code != ExitCode::SUCCESS {
            return Ok(code);
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn execute(store: &mut Store, command: &[&str]) -> io::Result<ExitCode> {
    match command {
        ["set", key, value] => store.set(key, value)?,
        ["get", key] => println!("{}", store.get(key)?.as_deref().unwrap_or("Key not found")),
        ["rm", key] => {
            if !store.remove(key)? {
                println!("Key not found");
                return Ok(ExitCode::FAILURE);
            }
        }
        _ => {
            eprintln!("{USAGE}");
            return Ok(ExitCode::from(2));
        }
    }

    Ok(ExitCode::SUCCESS)
}
