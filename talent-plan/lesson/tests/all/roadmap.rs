//! Compares the checklist `roadmap.md` with the plan, the files and the packages.

use std::process::Command;

use lesson::course;
use serde_json::Value;

use crate::course::{plan_items, read_page};

/// Returns the words of each piece of inline code in the lines that name one of our crates.
fn commands(page: &str) -> Vec<Vec<&str>> {
    let lines = page.lines().filter(|line| line.starts_with("  ["));
    let code = lines.flat_map(|line| line.split('`').skip(1).step_by(2));
    code.map(|command| command.split(' ').collect()).collect()
}

fn has_target(package: &Value, kind: &str, name: Option<&str>) -> bool {
    let mut targets = package["targets"].as_array().unwrap().iter();
    targets.any(|it| it["kind"][0] == kind && name.is_none_or(|name| it["name"] == name))
}

#[test]
fn checklist_links_each_item_of_the_plan() {
    let page = read_page("roadmap.md");

    for item in plan_items(&[]) {
        let [name, target] = ["name", "page"].map(|field| item[field].as_str().unwrap());
        let link = format!("[`{name}`]({target})");
        assert!(page.contains(&link), "add {link} to roadmap.md");
    }
}

/// `cargo xtask tidy` also checks the headings after `#`.
#[test]
fn links_of_the_checklist_lead_to_files() {
    let page = read_page("roadmap.md");

    for rest in page.split("](").skip(1) {
        let file = rest.split([')', '#']).next().unwrap();
        let exists = file.starts_with("https://") || course::path(file).unwrap().exists();
        assert!(exists, "{file}");
    }
}

#[test]
fn commands_of_the_checklist_name_our_packages_and_programs() {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--format-version=1", "--no-deps", "--offline"]);
    let metadata: Value = serde_json::from_slice(&cargo.output().unwrap().stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    let package = |name: &str| packages.iter().find(|package| package["name"] == name);

    let page = read_page("roadmap.md");
    let commands = commands(&page);
    assert!(commands.len() > 50, "{commands:?}");

    for command in commands {
        let exists = match command[..] {
            ["cargo", "test", "-p", name, ..] => package(name).is_some(),
            ["cargo", "bench", "-p", name] => {
                package(name).is_some_and(|package| has_target(package, "bench", None))
            }
            // The zkVM is a workspace of its own.
            ["cargo", "test", "--release"] => true,
            _ => packages
                .iter()
                .any(|package| has_target(package, "bin", Some(command[0]))),
        };
        assert!(exists, "{command:?}");
    }
}
