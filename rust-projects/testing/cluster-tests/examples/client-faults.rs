//! Reproduces three faults of `tikv-client` 0.4.0. `docs/upstream` describes them.
//!
//! Usage: `client-faults lost-error|no-timeout|endless-scan [PD_ADDRESS]`

use std::error::Error;
use std::time::Duration;

use tikv_client::{Config, RawClient};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let fault = arguments.next().unwrap_or_default();
    let address = arguments.next().unwrap_or_else(|| "127.0.0.1:2379".into());
    match fault.as_str() {
        "lost-error" => {
            let client = RawClient::new(vec![address]).await?;
            println!("Stop the cluster, then press Enter.");
            std::io::stdin().read_line(&mut String::new())?;
            let result = client.batch_put([("key".to_owned(), "value")]).await;
            println!("expected an error, got {result:?}");
        }
        "no-timeout" => {
            // This socket accepts connections and never answers, like a member of PD that hangs.
            let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
            let config = Config::default().with_timeout(Duration::from_millis(100));
            let connect =
                RawClient::new_with_config(vec![silent.local_addr()?.to_string()], config);
            let has_ended = tokio::time::timeout(Duration::from_secs(3), connect)
                .await
                .is_ok();
            println!("expected an error after 100 ms; has the call ended after 3 s? {has_ended}");
        }
        "endless-scan" => {
            let client = RawClient::new(vec![address]).await?;
            // This key is so high that it lies in the last region.
            let key = vec![0xff_u8; 40];
            client.put(key.clone(), "value").await?;
            let pairs = client.scan(key..vec![0xff; 41], 3).await?;
            println!("expected 1 pair from an empty cluster, got {}", pairs.len());
        }
        _ => return Err("expected lost-error, no-timeout or endless-scan".into()),
    }
    Ok(())
}
