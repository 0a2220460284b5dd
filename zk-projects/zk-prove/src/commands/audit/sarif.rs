//! The report of an audit in the format SARIF 2.1.0 (OASIS, 2020), which code scanning services
//! read.

use std::collections::BTreeMap;
use std::path::Path;

use circuit_audit::{Certainty, Location, Review};
use serde_json::{Value, json};

use super::{Audited, Outcome};
use crate::error::CliError;
use crate::paths;

const HELP: &str = "docs/zk/audit.md of keyproof explains each kind of result.";

/// Returns an error if `path` exists, unless it is an empty file or an earlier report.
pub(super) fn refuse_other_file(path: &Path) -> Result<(), CliError> {
    let is_report = |bytes: Vec<u8>| {
        let document = serde_json::from_slice::<Value>(&bytes);
        bytes.is_empty() || document.is_ok_and(|json| json["runs"].is_array())
    };

    if path
        .symlink_metadata()
        .is_ok_and(|metadata| metadata.is_file())
        && is_report(paths::read(path)?)
    {
        return Ok(());
    }
    paths::refuse_existing(path)
}

/// Returns one document with the results of all circuits.
pub(super) fn document(circuits: &[Audited]) -> Value {
    let mut rules = BTreeMap::new();
    let mut results = Vec::new();
    for audited in circuits {
        for item in results_of(&audited.outcome) {
            results.push(item.to_json(&audited.file));

            let title = json!({ "text": item.title });
            let rule = json!({
                "id": item.rule, "shortDescription": title, "fullDescription": title,
                "help": { "text": HELP },
            });
            rules.insert(item.title, rule);
        }
    }

    let is_complete =
        |it: &Audited| matches!(&it.outcome, Outcome::Report(report) if report.is_complete());
    json!({
        "$schema": "https://json.schemastore.org/sarif-2.1.0.json",
        "version": "2.1.0",
        "runs": [{
            "tool": { "driver": {
                "name": "zk-prove audit",
                "version": env!("CARGO_PKG_VERSION"),
                "rules": Vec::from_iter(rules.into_values()),
            } },
            "invocations": [{ "executionSuccessful": circuits.iter().all(is_complete) }],
            "results": results,
        }],
    })
}

/// Returns each finding as an error or a warning, and each undecided place as a note.
fn results_of(outcome: &Outcome) -> Vec<SarifResult> {
    // Without a result, a service would take an incomplete audit as a success.
    let incomplete = |level, text: &str| SarifResult {
        rule: json!("incomplete"),
        title: "incomplete audit".to_owned(),
        level,
        text: text.to_owned(),
        signal: None,
        review: Review::default(),
        properties: json!({}),
    };
    let report = match outcome {
        Outcome::Report(report) => report,
        Outcome::Failed { error } => return vec![incomplete("error", error)],
    };

    let mut results = Vec::new();
    for finding in &report.findings {
        let (level, label) = match finding.certainty {
            Certainty::Confirmed => ("error", ""),
            Certainty::Suspicion => ("warning", "suspicion: "),
        };
        let signal = finding.signal.as_ref();
        let subject = signal.map_or_else(String::new, |name| format!("{name}: "));
        results.push(SarifResult {
            rule: json!(finding.kind),
            title: finding.kind.to_string(),
            level,
            text: format!("{label}{subject}{}", finding.explanation),
            signal: signal.cloned(),
            review: finding.review.clone(),
            properties: json!(finding),
        });
    }

    for gap in &report.gaps {
        results.push(SarifResult {
            rule: json!("undecided"),
            title: "not proved".to_owned(),
            level: "note",
            text: format!("not proved: {}", gap.rule),
            signal: gap.wire.and_then(|wire| report.names.get(&wire)).cloned(),
            review: gap.review.clone(),
            properties: json!(gap),
        });
    }

    results.extend(super::why_incomplete(report).map(|text| incomplete("warning", text)));
    results
}

/// One result of a report, with the id and the title of its rule.
struct SarifResult {
    rule: Value,
    title: String,
    level: &'static str,
    text: String,
    signal: Option<String>,
    review: Review,
    properties: Value,
}

impl SarifResult {
    /// Returns the result. Without a location, it points to the first line of `circuit`.
    fn to_json(&self, circuit: &str) -> Value {
        let (file, line) = match &self.review.location {
            Some(Location { file, line }) => (file.as_str(), *line),
            None => (circuit, 1),
        };
        let logical = |name| json!({ "fullyQualifiedName": name, "kind": "variable" });
        let suppression = |reason| json!({ "kind": "external", "justification": reason });

        json!({
            "ruleId": self.rule, "level": self.level, "message": { "text": self.text },
            "locations": [{
                "physicalLocation": { "artifactLocation": { "uri": uri(file) }, "region": { "startLine": line } },
                "logicalLocations": Vec::from_iter(self.signal.iter().map(logical)),
            }],
            "suppressions": Vec::from_iter(self.review.accepted.iter().map(suppression)),
            "properties": self.properties,
        })
    }
}

fn uri(path: &str) -> String {
    let escaped = |byte: &u8| match *byte {
        byte if byte.is_ascii_alphanumeric() || b"/-._~".contains(&byte) => char::from(byte).into(),
        byte => format!("%{byte:02X}"),
    };
    let text: String = path.as_bytes().iter().map(escaped).collect();

    if Path::new(path).is_absolute() {
        format!("file://{text}")
    } else {
        text
    }
}
