//! The parts of a portfolio's README that describe the learner's finished work.
//!
//! The README belongs to the learner. This tool replaces only the text between the comments
//! `<!-- begin NAME -->` and `<!-- end NAME -->`, and only while both are there.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::portfolio::Portfolio;
use crate::{Error, course, project};

/// The file name, at the top of a portfolio.
pub const FILE: &str = "README.md";

/// An entry of `portfolios/NAME/lessons.toml`, which describes the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Description {
    summary: String,
    in_rust: Option<String>,
    details: Option<String>,
}

/// Returns `page` with `text` as its section `name`, or `None` if it has no such section.
pub(crate) fn with_section(page: &str, name: &str, text: &str) -> Option<String> {
    let begin = format!("<!-- begin {name} -->");
    let end = format!("<!-- end {name} -->");

    let (before, rest) = page.split_once(&begin)?;
    let (_, after) = rest.split_once(&end)?;
    let line_end = if page.contains("\r\n") { "\r\n" } else { "\n" };
    let section = format!("\n\n{text}\n\n").replace('\n', line_end);
    Some(format!("{before}{begin}{section}{end}{after}"))
}

/// Returns the section about the finished lessons of `portfolio`.
pub(crate) fn finished(portfolio: &Portfolio) -> Result<String, Error> {
    let path = format!("portfolios/{}/lessons.toml", portfolio.outline.name);
    let descriptions: BTreeMap<String, Description> = project::read_toml(&course::path(&path)?)?;

    let mut rows = String::new();
    let mut details = String::new();
    for lesson in portfolio.outline.lessons() {
        let Some(project) = portfolio.project(lesson)? else {
            continue;
        };
        if !project.has_finished(lesson.name)? {
            continue;
        }

        let missing = || format!("{path} has no lesson {}", lesson.name);
        let description = descriptions.get(lesson.name).ok_or_else(missing)?;
        let has_rust_stages = project.stages(lesson).len() > lesson.stages_in("").len();

        let mut words = vec![description.summary.as_str()];
        words.extend(description.in_rust.as_deref().filter(|_| has_rust_stages));
        if project.is_supplied(lesson) {
            words.push("*Supplied by the course.*");
        }

        let text = words.join(" ");
        rows += &format!("\n| {} | `{}` | {text} |", lesson.name, lesson.series);
        details.extend(description.details.iter().map(|it| format!("\n\n{it}")));
    }

    if rows.is_empty() {
        return Ok("No lesson is finished yet.".into());
    }
    Ok(format!(
        "| Lesson | Directory | What it added |\n|---|---|---|{rows}{details}"
    ))
}
