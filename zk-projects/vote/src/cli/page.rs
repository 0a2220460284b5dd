//! The result page: one file with the counts, the whole record, and the program that audits the
//! record.

use alloy_primitives::{Address, hex};
use application::Result;
use ark_bn254::Fr;
use base64::prelude::{BASE64_STANDARD, Engine};
use gadgets::encoding::number_bytes;
use proof::files::json::write_verifying_key;
use proof::verify::Verifier;
use web::{INSTANCE_JS, PROVER_WASM, STYLE, escape, fill};

use crate::contract::Published;
use crate::record::Record;

/// Returns the name under which the page lists a ballot: the last 8 bytes of its nullifier.
pub(super) fn receipt(nullifier: Fr) -> String {
    hex::encode(&number_bytes(nullifier)[24..])
}

/// Returns the page for a vote that has a result. `verifiers` are those of ballots and of trustees.
pub(super) fn render(
    published: &Published,
    verifiers: &[Verifier; 2],
    is_insecure: bool,
) -> Result<String> {
    let record = &published.record;
    let [ballot_key, trustee_key] = verifiers
        .each_ref()
        .map(|verifier| write_verifying_key(verifier.key()));
    let evidence = serde_json::json!({
        "record": record,
        "keys": [ballot_key?, trustee_key?],
        "program": BASE64_STANDARD.encode(PROVER_WASM),
        "loader": INSTANCE_JS.replace("export ", ""),
    });
    let trustees = record
        .shares
        .iter()
        .map(|share| share.values.trustee.to_string());
    let ballots = record
        .ballots
        .iter()
        .map(|ballot| format!("<li><code>{}</code></li>", receipt(ballot.values.nullifier)));
    let values = [
        ("question", &*escape(&record.question)),
        ("style", STYLE),
        (
            "warning",
            if is_insecure {
                r#"<p class="bad">This vote uses development keys. The person who created them can forge proofs.</p>"#
            } else {
                ""
            },
        ),
        ("rows", &rows(record)),
        ("cast", &record.ballots.len().to_string()),
        ("voters", &record.voters.to_string()),
        ("root", &record.root.to_string()),
        ("shares", &trustees.collect::<Vec<_>>().join(", ")),
        ("threshold", &record.threshold.to_string()),
        ("trustees", &record.dealings.len().to_string()),
        ("contract", &Address::from(record.contract).to_string()),
        ("chain", &record.chain_id.to_string()),
        ("ballots", &ballots.collect::<String>()),
        // A text of the vote could otherwise end the element that contains the evidence.
        ("evidence", &evidence.to_string().replace('<', "\\u003c")),
    ];
    Ok(fill(include_str!("result.html"), &values))
}

fn rows(record: &Record) -> String {
    let ballots = record.ballots.len().max(1) as f64;
    let rows = record
        .options
        .iter()
        .zip(&record.counts)
        .map(|(option, count)| {
            let percent = *count as f64 * 100.0 / ballots;
            web::bar_row(
                option,
                percent,
                &format!(r#"<strong>{count}</strong> <span class="quiet">({percent:.0} %)</span>"#),
            )
        });
    rows.collect()
}
