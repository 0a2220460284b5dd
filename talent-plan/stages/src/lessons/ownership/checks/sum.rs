use std::error::Error;
use std::fs;
use std::path::Path;

/// Returns the sum, or the message of the error and that of its source.
fn sum(path: &str) -> Result<u64, (String, Option<String>)> {
    let sum = exercise::sum_file(Path::new(path));
    sum.map_err(|error| {
        (
            error.to_string(),
            Error::source(&error).map(|cause| cause.to_string()),
        )
    })
}

fn check() {
    let invalid = |line: usize, text: &str| {
        let source = text.parse::<u64>().unwrap_err().to_string();
        Err((format!("line {line} is not a number"), Some(source)))
    };

    for (text, result) in [
        ("1\n20\n300\n", Ok(321)),
        ("", Ok(0)),
        ("1\n2\nthree\nfour", invalid(3, "three")),
        ("\n1", invalid(1, "")),
        ("18446744073709551614\n1", Ok(u64::MAX)),
        (
            "18446744073709551615\n1",
            Err(("the sum is too large".into(), None)),
        ),
    ] {
        fs::write("numbers.txt", text).unwrap();
        expect(
            &format!("the sum, or the message and source, for {text:?}"),
            sum("numbers.txt"),
            result,
        );
    }

    let source = fs::read("missing.txt").unwrap_err().to_string();
    let result = Err(("cannot read the file".into(), Some(source)));
    expect(
        "the message and source for a missing file",
        sum("missing.txt"),
        result,
    );
}
