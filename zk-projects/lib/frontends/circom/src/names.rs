//! The names of a witness generator's functions, of a circuit's templates and of its main signals.

use std::collections::BTreeMap;

use wasmparser::{KnownCustom, Name, Parser, Payload};

/// Returns the index and the name of each function, from the custom section `name`. Returns `None`
/// if `wasm` is malformed or has no names.
pub(super) fn function_names(wasm: &[u8]) -> Option<Vec<(u32, &str)>> {
    for payload in Parser::new(0).parse_all(wasm) {
        if let Payload::CustomSection(section) = payload.ok()?
            && let KnownCustom::Name(parts) = section.as_known()
        {
            for part in parts {
                if let Name::Function(names) = part.ok()? {
                    let names = names.into_iter().map(Result::ok);
                    return names.map(|one| Some((one?.index, one?.name))).collect();
                }
            }
        }
    }
    None
}

/// Returns the name of each instance of a template, by the number that the third column of the
/// `.sym` file contains. The result is empty if the witness generator `wasm` contains no names.
#[must_use]
pub fn template_names(wasm: &[u8]) -> BTreeMap<u32, String> {
    // The function that computes instance 7 of the template `Num2Bits` is called `Num2Bits_7_run`.
    let template = |(_, name): (u32, &str)| {
        let name = name.strip_suffix("_run")?;
        let (template, number) = name.rsplit_once('_')?;
        Some((number.parse().ok()?, template.escape_debug().to_string()))
    };
    let names = function_names(wasm).unwrap_or_default();
    names.into_iter().filter_map(template).collect()
}

/// Returns the names of the main component's signals as `input.json` spells them. They are the
/// first lines of the `.sym` file.
pub(super) fn main_signals(sym: &[u8]) -> Vec<String> {
    // Take the template and the name from each line `label,wire,template,name`.
    let lines = sym.split(|byte| *byte == b'\n').map_while(|line| {
        let mut fields = str::from_utf8(line).ok()?.trim_end().splitn(4, ',');
        Some((fields.nth(2)?, fields.next()?.strip_prefix("main.")?))
    });

    let mut main = None;
    let mut names: Vec<String> = Vec::new();
    for (_, mut name) in lines.take_while(|(template, _)| main.get_or_insert(*template) == template)
    {
        // Remove the indexes at the end: `a[0][1]` becomes `a`.
        while let Some((array, _)) = name
            .strip_suffix(']')
            .and_then(|rest| rest.rsplit_once('['))
        {
            name = array;
        }
        if names.last().is_none_or(|last| last != name) {
            names.push(name.to_owned());
        }
    }
    names
}
