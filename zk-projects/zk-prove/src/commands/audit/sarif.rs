//! The report of an audit in the format SARIF 2.1.0 (OASIS, 2020), which code scanning services
//! read.

use std::collections::BTreeMap;
use std::path::Path;

use circuit_audit::{Certainty, Report};
use serde_json::{Value, json};

use super::compiler::Sources;
use crate::error::CliError;
use crate::paths;

const HELP: &str = "docs/zk-audit.md of keyproof explains each kind of result.";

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

/// Returns each finding as an error or a warning, and each undecided place as a note. A result that
/// is not found in the `sources` points to the first line of `circuit`.
pub(super) fn document(report: &Report, circuit: &Path, sources: &Sources) -> Value {
    let location = |template, signal| location(template, signal, circuit, sources);
    let mut rules = BTreeMap::new();
    let mut results = Vec::new();
    let mut add = |item: SarifResult| {
        results.push(json!({
            "ruleId": item.rule, "level": item.level, "message": { "text": item.text },
            "locations": item.locations, "properties": item.properties,
        }));

        let title = json!({ "text": item.title });
        let rule = json!({
            "id": item.rule, "shortDescription": title, "fullDescription": title,
            "help": { "text": HELP },
        });
        rules.insert(item.title, rule);
    };

    for finding in &report.findings {
        let (level, label) = match finding.certainty {
            Certainty::Confirmed => ("error", ""),
            Certainty::Suspicion => ("warning", "suspicion: "),
        };
        let signal = finding.signal.as_ref();
        let subject = signal.map_or_else(String::new, |name| format!("{name}: "));
        add(SarifResult {
            rule: json!(finding.kind),
            title: finding.kind.to_string(),
            level,
            text: format!("{label}{subject}{}", finding.explanation),
            locations: location(finding.template.as_ref(), signal),
            properties: json!(finding),
        });
    }

    for gap in &report.gaps {
        let signal = gap.wire.and_then(|wire| report.names.get(&wire));
        add(SarifResult {
            rule: json!("undecided"),
            title: "not proved".to_owned(),
            level: "note",
            text: format!("not proved: {}", gap.rule),
            locations: location(gap.template.as_ref(), signal),
            properties: json!(gap),
        });
    }

    // Without a result, a service would take the report as a success.
    if report.timed_out {
        add(SarifResult {
            rule: json!("timed_out"),
            title: "timed out".to_owned(),
            level: "warning",
            text: "the time limit has stopped the audit, so findings may be missing".to_owned(),
            locations: location(None, None),
            properties: json!({}),
        });
    }

    json!({
        "$schema": "https://json.schemastore.org/sarif-2.1.0.json",
        "version": "2.1.0",
        "runs": [{
            "tool": { "driver": {
                "name": "zk-prove audit",
                "version": env!("CARGO_PKG_VERSION"),
                "rules": Vec::from_iter(rules.into_values()),
            } },
            "invocations": [{ "executionSuccessful": !report.timed_out }],
            "results": results,
        }],
    })
}

/// One result of a report, with the id and the title of its rule.
struct SarifResult {
    rule: Value,
    title: String,
    level: &'static str,
    text: String,
    locations: Value,
    properties: Value,
}

fn location(
    template: Option<&String>,
    signal: Option<&String>,
    circuit: &Path,
    sources: &Sources,
) -> Value {
    let found = template
        .zip(signal)
        .and_then(|(template, signal)| sources.locate(template, signal));
    let (file, line) = found.unwrap_or_else(|| (circuit.to_owned(), 1));

    let logical = signal.map(|name| json!({ "fullyQualifiedName": name, "kind": "variable" }));
    json!([{
        "physicalLocation": { "artifactLocation": { "uri": uri(&file) }, "region": { "startLine": line } },
        "logicalLocations": Vec::from_iter(logical),
    }])
}

/// Returns the path as a URI, relative to the working directory if the file is inside it.
fn uri(file: &Path) -> String {
    let absolute = file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let directory = std::env::current_dir().unwrap_or_default();
    let path = absolute.strip_prefix(directory).unwrap_or(&absolute);

    let escaped = |byte: &u8| match *byte {
        byte if byte.is_ascii_alphanumeric() || b"/-._~".contains(&byte) => char::from(byte).into(),
        byte => format!("%{byte:02X}"),
    };
    let text: String = path
        .as_os_str()
        .as_encoded_bytes()
        .iter()
        .map(escaped)
        .collect();

    if path.is_absolute() {
        format!("file://{text}")
    } else {
        text
    }
}
