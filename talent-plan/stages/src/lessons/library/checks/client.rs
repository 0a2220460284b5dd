use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use kvs::{Client, Reply};

const LONG: Duration = Duration::from_secs(10);
const SHORT: Duration = Duration::from_millis(200);

fn check() {
    let (mut client, server) = connect(LONG);
    for (bytes, reply) in [
        ("+OK\r\n", Reply::Status("OK".into())),
        (
            "-TRYAGAIN no leader\r\n",
            Reply::Error("TRYAGAIN no leader".into()),
        ),
        (":-9223372036854775808\r\n", Reply::Integer(i64::MIN)),
        ("$5\r\né\r\n \r\n", Reply::Bulk("é\r\n ".into())),
        ("$0\r\n\r\n", Reply::Bulk(String::new())),
        ("$-1\r\n", Reply::Null),
    ] {
        let result = call(&mut client, server.try_clone().unwrap(), bytes);
        expect(&format!("the result for {bytes:?}"), result, Ok(reply));
    }

    for bytes in [
        "",
        ":12",
        "$5\r\nhel",
        ":x\r\n",
        "é\r\n",
        "$-2\r\n",
        "$999999999999999\r\n",
    ] {
        let (mut client, server) = connect(LONG);
        let subject = format!("the result for {bytes:?} and a closed connection");
        expect(&subject, call(&mut client, server, bytes), Err(()));
    }

    let (mut client, mut server) = connect(SHORT);
    expect(
        "the result for a silent server",
        client.call(&["GET", "a"]).map_err(drop),
        Err(()),
    );
    let _ = server.write_all(b"$10\r\nvalue of a\r\n");
    expect(
        "after a timeout, the result of GET b",
        client.call(&["GET", "b"]).map_err(drop),
        Err(()),
    );

    // This request does not fit into the buffers of the connection.
    let value = "x".repeat(15_000_000);
    let (sender, result) = mpsc::channel();
    thread::spawn(move || {
        let (mut client, _server) = connect(SHORT);
        sender.send(client.call(&["SET", "a", &value]).map_err(drop))
    });
    expect(
        "within 10 s, the result for a server that does not read",
        result.recv_timeout(LONG).ok(),
        Some(Err(())),
    );
}

/// Returns a client, and the server's end of its connection.
fn connect(timeout: Duration) -> (Client, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = Client::connect(listener.local_addr().unwrap(), timeout).unwrap();

    let (server, _) = listener.accept().unwrap();
    server.set_nodelay(true).unwrap();
    server.set_read_timeout(Some(LONG)).unwrap();
    (client, server)
}

/// Makes one call. The server checks the request, and sends `reply` byte by byte.
fn call(client: &mut Client, mut server: TcpStream, reply: &'static str) -> Result<Reply, ()> {
    let server = thread::spawn(move || {
        let expected = "*3\r\n$3\r\nSET\r\n$2\r\né\r\n$0\r\n\r\n";
        let mut request = String::new();
        let _ = (&server)
            .take(expected.len() as u64)
            .read_to_string(&mut request);
        expect("the request", request.as_str(), expected);

        // Without the pauses, one read could return the whole reply.
        for byte in reply.bytes() {
            let _ = server.write_all(&[byte]);
            thread::sleep(Duration::from_millis(1));
        }
    });

    let result = client.call(&["SET", "é", ""]);
    server.join().unwrap();
    result.map_err(drop)
}
