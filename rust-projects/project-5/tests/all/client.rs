//! Tests of the client, with a server that the test controls.

use project_5::{ClientError, KvsClient};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

#[tokio::test]
async fn reply_to_a_cancelled_request_is_never_returned() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let mut client = KvsClient::connect(addr).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    // Cancel the request when it reaches the server.
    tokio::select! {
        reply = client.get("a") => panic!("{reply:?}"),
        _ = server.read_u8() => {}
    }
    let _ = server.write_all(b"$1\r\na\r\n").await;
    let result = client.get("b").await;
    assert!(matches!(result, Err(ClientError::Connection { .. })));
}
