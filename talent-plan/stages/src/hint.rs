//! Hints for a failure, in three levels.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::{Error, course};

/// The help for one kind of mistake. `lesson hint` shows one more field each time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Hint<Text = &'static str> {
    /// A question that leads the learner to the mistake.
    pub question: Text,
    /// The idea of the solution.
    pub idea: Text,
    /// A file in the directory `solutions`, and a text in the first line of the function that
    /// solves the problem.
    pub solution: (Text, Text),
}

impl<Text: AsRef<str>> Hint<Text> {
    /// Returns the path and the line numbers of the solution, followed by these lines.
    pub fn code(&self) -> Result<String, Error> {
        let (file, name) = &self.solution;
        let path = course::path("solutions")?.join(file.as_ref());
        let source = std::fs::read_to_string(&path)?;
        let lines: Vec<&str> = source.lines().collect();

        let name = name.as_ref();
        let first = lines.iter().position(|line| line.contains(name));
        let first = first.ok_or_else(|| format!("{} does not contain `{name}`", path.display()))?;
        let function = &lines[first..][..function_length(&lines[first..])];

        let path = path.display();
        let last = first + function.len();
        Ok(format!(
            "{path}:{}-{last}\n\n{}",
            first + 1,
            function.join("\n")
        ))
    }

    /// Returns the directories with the solutions of the same lesson in other languages.
    pub fn other_languages(&self) -> Result<Vec<PathBuf>, Error> {
        let (file, _) = &self.solution;
        let mut parts = file.as_ref().split('/');
        let directory = course::path("solutions")?.join(parts.next().unwrap_or_default());
        let shown = parts.next();
        let all = course::languages(&directory)?;
        let others = all.iter().filter(|name| Some(name.as_str()) != shown);
        Ok(others.map(|name| directory.join(name)).collect())
    }
}

/// Returns the number of lines of the function that begins in `lines[0]`, judged by their
/// indentation.
fn function_length(lines: &[&str]) -> usize {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let mut length = 1;
    for (index, line) in lines.iter().enumerate().skip(1) {
        if line.trim().is_empty() {
            continue;
        }

        // The last line of a long signature has the same indentation as the first one.
        let ends_signature = line.trim_start().starts_with(')');
        if indentation(line) <= indentation(lines[0]) && !ends_signature {
            return if line.trim() == "}" {
                index + 1
            } else {
                length
            };
        }
        length = index + 1;
    }
    length
}

#[cfg(test)]
mod tests {
    #[test]
    fn function_with_a_long_signature_includes_its_body() {
        let lines = [
            "fn f(",
            "    x: u8,",
            ") -> u8 {",
            "    x",
            "}",
            "fn g() {}",
        ];
        assert_eq!(super::function_length(&lines), 5);
    }
}
