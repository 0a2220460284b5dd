//! Reads the status page of a server or a node, as data and in Chromium.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use serde_json::Value;

use crate::{http_get, until};

/// Waits until the status at `addr` has the `expected` value at a JSON `pointer`, and returns it.
pub fn wait_for(addr: &str, pointer: &str, expected: impl Into<Value>) -> Value {
    let expected = expected.into();
    until(&format!("{pointer} is {expected}"), || {
        let (_, text) = http_get(addr, "/status.json").ok()?;
        let status: Value = serde_json::from_str(&text).expect("the status is JSON");
        (status.pointer(pointer) == Some(&expected)).then_some(status)
    })
}

/// Returns the page's HTML after its script has polled about eight times.
pub fn rendered(addr: &str) -> String {
    crate::require("chromium");
    let profile = tempfile::tempdir().expect("a directory can be created");
    let output = Command::new("timeout")
        .args(["60", "chromium", "--headless", "--no-sandbox"])
        .args(["--no-proxy-server", "--disable-background-networking"])
        .args(["--virtual-time-budget=2000", "--dump-dom"])
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .arg(format!("http://{addr}/"))
        .output();
    crate::stdout(&output.expect("`timeout` is installed"))
}

/// Returns the address of a proxy for the page at `addr`. It drops the polls whose numbers are in
/// `outage`, as a server that is down does.
pub fn with_outage(addr: &str, outage: Range<usize>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let own_addr = listener.local_addr().expect("the socket is bound");
    let addr = addr.to_owned();
    let polls = AtomicUsize::new(0);

    let forward = Arc::new(move |mut browser: TcpStream| -> io::Result<()> {
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            browser.read_exact(&mut byte)?;
            request.extend(byte);
        }
        if request.starts_with(b"GET /status.json")
            && outage.contains(&polls.fetch_add(1, Ordering::Relaxed))
        {
            return Ok(());
        }

        let mut server = TcpStream::connect(&addr)?;
        server.write_all(&request)?;
        io::copy(&mut server, &mut browser).map(drop)
    });
    thread::spawn(move || {
        for browser in listener.incoming().flatten() {
            let forward = Arc::clone(&forward);
            thread::spawn(move || forward(browser));
        }
    });
    own_addr.to_string()
}
