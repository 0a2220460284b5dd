//! Tests with transfers between accounts. The sum of all accounts must stay constant, and the
//! transactions must have snapshot isolation, even while nodes are killed and restarted.

#[path = "../../examples/support/bank.rs"]
mod accounts;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use accounts::Bank;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use simulation::history::snapshot::Fate;

use crate::support::{TikvCluster, until};

const ACCOUNTS: u64 = 8;
const TRANSFERRERS: u64 = 4;
/// Number of times that a node is killed.
const KILLS: usize = 4;
/// Minimum number of committed transfers between two kills.
const TRANSFERS_BETWEEN: u64 = 25;

async fn more_transfers(bank: &Bank, what: &str) {
    let transfers = &bank.counts.transfers;
    let wanted = transfers.load(Ordering::Relaxed) + TRANSFERS_BETWEEN;
    until(what, async || {
        (transfers.load(Ordering::Relaxed) >= wanted).then_some(())
    })
    .await;
}

/// Creates the accounts. Repeats this until it succeeds, because the client may request a timestamp
/// from a node that is no longer the leader.
async fn open(cluster: &TikvCluster) -> Arc<Bank> {
    let bank = until("the accounts are opened", async || {
        let client = cluster.transactions().await;
        Bank::open(client, ACCOUNTS).await.ok()
    });
    Arc::new(bank.await)
}

#[tokio::test(flavor = "multi_thread")]
async fn bank_total_is_constant_while_nodes_are_killed() {
    let mut cluster = TikvCluster::start(3);
    let bank = open(&cluster).await;
    let over = Arc::new(AtomicBool::new(false));
    let transferrers = (0..TRANSFERRERS).map(|worker| {
        let bank = Arc::clone(&bank);
        let over = Arc::clone(&over);
        tokio::spawn(async move {
            let mut rng = SmallRng::seed_from_u64(worker);
            while !over.load(Ordering::Relaxed) {
                bank.transfer(&mut rng).await;
            }
        })
    });
    let transferrers: Vec<_> = transferrers.collect();
    let looks = tokio::spawn({
        let bank = Arc::clone(&bank);
        let over = Arc::clone(&over);
        async move {
            let mut backwards = false;
            while !over.load(Ordering::Relaxed) {
                // Ignore errors, because reads may fail while a node is down.
                let _ = bank.look(backwards).await;
                backwards = !backwards;
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    });
    let began = Instant::now();
    for kill in 0..KILLS {
        more_transfers(&bank, "transfers are committed").await;
        let victim = kill % 3 + 1;
        cluster.nodes.kill(victim);
        more_transfers(&bank, "transfers are committed while a node is down").await;
        cluster.run(victim);
    }
    over.store(true, Ordering::Relaxed);
    for transferrer in transferrers {
        transferrer.await.unwrap();
    }
    looks.await.unwrap();
    let looks = bank.counts.looks.load(Ordering::Relaxed);
    assert!(
        looks > 0,
        "the accounts must have been read during the faults"
    );
    until("the accounts can be read after the last kill", async || {
        bank.look(false).await.ok()
    })
    .await;
    let checked = bank.check().unwrap_or_else(|anomaly| panic!("{anomaly}"));
    println!(
        "{} transfers, {looks} reads of all accounts and {KILLS} killed nodes in {:?}: {checked:?}",
        bank.counts.transfers.load(Ordering::Relaxed),
        began.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn without_faults_every_reported_commit_can_be_read() {
    // Use a single node, because it has no reason to lose leadership.
    let cluster = TikvCluster::start(1);
    let bank = open(&cluster).await;
    let transferrers = (0..TRANSFERRERS).map(|worker| {
        let bank = Arc::clone(&bank);
        tokio::spawn(async move {
            let mut rng = SmallRng::seed_from_u64(worker);
            for _ in 0..2 * TRANSFERS_BETWEEN {
                bank.transfer(&mut rng).await;
            }
        })
    });
    for transferrer in transferrers.collect::<Vec<_>>() {
        transferrer.await.unwrap();
    }
    assert!(bank.counts.transfers.load(Ordering::Relaxed) > 0);
    assert_eq!(bank.counts.false_commits.load(Ordering::Relaxed), 0);
    let checked = bank.check().unwrap_or_else(|anomaly| panic!("{anomaly}"));
    let file = tempfile::NamedTempFile::new().unwrap();
    bank.write_history(file.path()).unwrap();
    let lines = std::fs::read_to_string(file.path()).unwrap();
    let lines: Vec<serde_json::Value> = lines
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(
        lines[0]["transaction"], "T0",
        "the first line must contain the transaction that created the accounts"
    );
    let is_committed = |line: &&serde_json::Value| line["fate"] == "committed";
    let committed = lines.iter().filter(is_committed).count();
    assert_eq!(committed, checked.committed - checked.told_by_others);
}

/// The store never loses a commit. So the test reports a commit that never happened, which looks
/// the same to the check.
#[tokio::test(flavor = "multi_thread")]
async fn bank_test_fails_if_an_acknowledged_commit_is_lost() {
    const NOBODY: usize = 99;
    let cluster = TikvCluster::start(1);
    let bank = open(&cluster).await;
    let client = cluster.transactions().await;
    let now = client.current_timestamp().await.unwrap();
    let (fate, _) = bank.reported(0, 1, &now, true).await;
    assert!(
        matches!(fate, Fate::Committed(_)),
        "transaction 0 has created the accounts, so its commit must be found"
    );
    let (fate, _) = bank.reported(NOBODY, 1, &now, false).await;
    assert_eq!(fate, Fate::Unknown);
    let told = tokio::spawn(async move { bank.reported(NOBODY, 1, &now, true).await.0 });
    let panic = told.await.unwrap_err().into_panic();
    let words = panic.downcast::<String>().unwrap();
    assert!(
        words.starts_with("an acknowledged commit is lost: account 1 "),
        "{words}"
    );
}
