//! Draws the end of a failed run as a message diagram in a web page.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

use crate::Failure;

const FILE: &str = "diagram.html";
/// The diagram has at most this many rows. Routine steps are left out, except for the last ones.
const MAX_ROWS: usize = 150;
const LAST_STEPS: usize = 12;

/// One row of the diagram.
#[derive(Clone, Default)]
pub(crate) struct Step {
    /// The simulated time in milliseconds.
    pub(crate) ms: u64,
    /// The sender, if a message arrives.
    pub(crate) from: Option<String>,
    /// The node that handles the event; `None` for something that the simulator does.
    pub(crate) node: Option<String>,
    pub(crate) event: String,
    /// The node's reaction to the event, such as a vote or a write.
    pub(crate) effects: String,
    /// True for a step that changes nothing, such as a heartbeat.
    pub(crate) is_routine: bool,
    /// True for a step that shows the broken rule.
    pub(crate) is_marked: bool,
}

/// Writes the page into `directory`, and tells the learner about it in `failure`.
pub(crate) fn write(directory: &Path, steps: &[Step], failure: &mut Failure) {
    let path = directory.join(FILE);
    // The failure is complete without the picture.
    if std::fs::write(&path, page(steps, failure)).is_ok() {
        let line = format!("A message diagram for your browser: {}", path.display());
        failure.timeline.push(line);
    }
}

fn page(steps: &[Step], failure: &Failure) -> String {
    let by_age = steps.iter().rev().enumerate();
    let shown = by_age.filter(|(age, step)| !step.is_routine || *age < LAST_STEPS);
    let mut shown: Vec<_> = shown.take(MAX_ROWS).collect();
    let marked = steps.iter().rev().enumerate();
    shown.extend(marked.filter(|(_, step)| step.is_marked));
    shown.sort_by_key(|(age, _)| std::cmp::Reverse(*age));
    shown.dedup_by_key(|(age, _)| *age);

    let names = shown.iter().flat_map(|(_, step)| [&step.from, &step.node]);
    let nodes = Vec::from_iter(BTreeSet::from_iter(names.flatten()));
    let mut rows = String::from("<header><time>ms</time>");
    for node in &nodes {
        let _ = write!(rows, "<b>{}</b>", escape(node));
    }
    rows += "</header>\n";
    rows.extend(shown.iter().map(|(_, step)| row(step, &nodes)));

    format!(
        "<!doctype html>\n<meta charset=utf-8>\n<title>Failed run</title>\n<style>{style}</style>\n\
         <dl><dt>rule<dd>{why}<dt>expected<dd>{expected}<dt>got<dd>{got}</dl>\n\
         <p>Time runs downwards. An arrow is drawn when its message arrives. <a href=#marked>Red rows</a> \
         show the mistake. Earlier, routine and repeated events are only in <a href=timeline.txt>timeline.txt</a>.\n\
         <main style=\"--nodes: {count}\">{rows}</main>\n",
        style = include_str!("diagram.css"),
        why = escape(&failure.why),
        expected = escape(&failure.expected),
        got = escape(&failure.got),
        count = nodes.len().max(1),
        rows = rows.replacen(
            "<section class=marked",
            "<section id=marked class=marked",
            1
        ),
    )
}

/// Each node has two columns of the grid, and its line runs between them.
fn row(step: &Step, nodes: &[&String]) -> String {
    // CSS counts grid lines from 1, and the first column has the time. So the first node begins at
    // line 2, and its middle is line 3.
    let line_of = |name: &Option<String>| {
        let index = nodes.iter().position(|node| Some(*node) == name.as_ref())?;
        Some(3 + 2 * index)
    };
    let cell = |class: &str, (start, end): (usize, usize), text: &str| match text {
        "" => String::new(),
        _ => format!(
            "<p class={class} style=\"grid-column: {start} / {end}\">{}</p>",
            escape(text)
        ),
    };

    let cells = match (line_of(&step.from), line_of(&step.node)) {
        (_, None) => cell("note", (2, 2 + 2 * nodes.len()), &step.event),
        (from, Some(to)) => {
            let event = match from {
                Some(from) if from < to => cell("right", (from, to), &step.event),
                Some(from) if from > to => cell("left", (to, from), &step.event),
                _ => cell("event", (to - 1, to + 1), &step.event),
            };
            event + &cell("effects", (to - 1, to + 1), &step.effects)
        }
    };

    let class = if step.is_marked { " class=marked" } else { "" };
    format!(
        "<section{class}><time>{}</time>{cells}</section>\n",
        step.ms
    )
}

/// Shortens `text` and escapes it for HTML, because it may contain the output of the learner's
/// program.
fn escape(text: &str) -> String {
    format!("{text:.1000}")
        .replace('&', "&amp;")
        .replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Hint;

    #[test]
    fn page_keeps_an_old_marked_step_and_escapes_its_text() {
        let step = |from: &str, node: &str, event: &str| Step {
            from: Some(from.into()),
            node: Some(node.into()),
            event: event.into(),
            ..Step::default()
        };
        let mut steps = vec![step("a", "b", "filler"); 1000];
        steps[0] = Step {
            is_marked: true,
            ..step("b", "a", "<script>")
        };
        let failure = Failure {
            timeline: Vec::new(),
            commands: Vec::new(),
            expected: String::new(),
            got: String::new(),
            why: "one leader in each term".into(),
            hint: Hint {
                question: "",
                idea: "",
                solution: ("", ""),
            },
        };
        let page = page(&steps, &failure);
        assert_eq!(page.matches("<section").count(), MAX_ROWS + 1);
        let marked = page
            .lines()
            .find(|line| line.contains("id=marked"))
            .unwrap();
        assert!(marked.contains("class=left") && marked.contains("&lt;script>"));
        assert!(page.contains(&failure.why));
    }
}
