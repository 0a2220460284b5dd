//! The data of TiKV clients within a node's memory budget.

use tikv_client::Backoff;

use crate::support::{TikvCluster, until};

#[tokio::test]
#[ignore = "slow"]
async fn keys_of_tikv_clients_have_a_ceiling() {
    let cluster = TikvCluster::start_with(1, vec!["--max-memory=1mb".into()]);
    let key = |number: u32| format!("{number:06}{}", "x".repeat(3000));
    let batch = |first| (first..first + 100).map(move |number| (key(number), "value"));

    let client = cluster.raw().await;
    client.batch_put(batch(0)).await.unwrap();
    let client = client.with_backoff(Backoff::no_backoff());

    // The smallest budget leaves the index about 30 MiB.
    let mut keys = 100;
    while client.batch_put(batch(keys)).await.is_ok() {
        keys += 100;
        assert!(keys < 15_000, "the node accepts keys without limit");
    }
    assert!(keys > 5000, "{keys}");

    for first in (0..keys).step_by(100) {
        client
            .batch_delete((first..first + 100).map(key))
            .await
            .unwrap();
    }
    until("a write is accepted", async || {
        client.batch_put(batch(0)).await.ok()
    })
    .await;
}
