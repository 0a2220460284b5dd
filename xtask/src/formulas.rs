//! Typesets the formulas of the book as MathML, which browsers show without a script.
//!
//! The pages use the syntax of GitHub: a code block in the language `math`, or code between two
//! dollar signs. mdbook takes both for ordinary code, so it leaves the LaTeX unchanged.

use pulldown_latex::config::DisplayMode;
use pulldown_latex::{Parser, ParserError, RenderConfig, Storage, push_mathml};

/// The HTML that mdbook writes around one kind of formula.
struct Markup {
    start: &'static str,
    end: &'static str,
    mode: DisplayMode,
}

const BLOCK: Markup = Markup {
    start: r#"<pre><code class="language-math">"#,
    end: "</code></pre>",
    mode: DisplayMode::Block,
};

const INLINE: Markup = Markup {
    start: "$<code>",
    end: "</code>$",
    mode: DisplayMode::Inline,
};

/// Returns a page of mdbook with its formulas as MathML. Fails if a formula is not valid LaTeX.
pub(crate) fn typeset(html: &str) -> Result<String, ParserError> {
    replace(&replace(html, &BLOCK)?, &INLINE)
}

fn replace(html: &str, markup: &Markup) -> Result<String, ParserError> {
    let mut page = String::new();
    let mut rest = html;
    while let Some((before, opened)) = rest.split_once(markup.start)
        && let Some((formula, after)) = opened.split_once(markup.end)
    {
        page += before;
        page += &mathml(formula, markup.mode)?;
        rest = after;
    }
    Ok(page + rest)
}

fn mathml(escaped_latex: &str, display_mode: DisplayMode) -> Result<String, ParserError> {
    let latex = escaped_latex
        .replace("&lt;", "<")
        .replace("&gt;", ">")
        .replace("&amp;", "&");

    // The renderer would show a mistake to the reader, instead of reporting it.
    let storage = Storage::new();
    Parser::new(&latex, &storage).try_for_each(|event| event.map(drop))?;

    let config = RenderConfig {
        display_mode,
        ..RenderConfig::default()
    };
    let mut mathml = String::new();
    push_mathml(&mut mathml, Parser::new(&latex, &storage), config)
        .expect("a string accepts all writes");
    Ok(mathml)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_are_typeset_but_code_is_not() {
        let page = typeset("$<code>x^2</code>$ and <code>$HOME</code>").unwrap();

        assert!(page.contains("<msup><mi>x</mi><mn>2</mn></msup>"), "{page}");
        assert!(page.ends_with("</math> and <code>$HOME</code>"), "{page}");
    }

    #[test]
    fn misspelled_command_is_an_error() {
        assert!(typeset(r#"<pre><code class="language-math">\tua</code></pre>"#).is_err());
    }
}
