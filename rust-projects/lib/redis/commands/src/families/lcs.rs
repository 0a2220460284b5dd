//! LCS: the longest common subsequence of two strings.

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::Context;
use crate::error::{CommandResult, SYNTAX, refuse};
use crate::families::replies::count;
use crate::keyspace::Metadata;
use crate::parse::arguments::integer;
use crate::parse::options::upper;

/// Maximum product of the two lengths. It limits the time, and the memory to 64 MiB. It also keeps
/// the length of the result within a `u16`.
const MAX_CELLS: usize = 1 << 25;

/// The positions of a common byte in both strings.
type Pair = [usize; 2];

/// `LCS key key [LEN] [IDX] ...`: returns the subsequence, its length, or its positions.
pub(crate) fn lcs(args: &[Bytes], context: &Context<'_>, _: &mut Batch) -> CommandResult {
    let values = [context.use_key(&args[1])?, context.use_key(&args[2])?];
    if values
        .iter()
        .flatten()
        .any(|value| value.collection().is_some())
    {
        return refuse("ERR The specified keys must contain string values");
    }

    let mut wants_len = false;
    let mut wants_matches = false;
    let mut with_len = false;
    let mut min_len = 0;
    let mut rest = &args[3..];
    while let Some(name) = rest.split_off_first() {
        match (&upper(name)[..], rest) {
            (b"LEN", _) => wants_len = true,
            (b"IDX", _) => wants_matches = true,
            (b"WITHMATCHLEN", _) => with_len = true,
            (b"MINMATCHLEN", [len, after @ ..]) => {
                min_len = integer(len)?;
                rest = after;
            }
            _ => return refuse(SYNTAX),
        }
    }

    let [rows, columns] = values
        .each_ref()
        .map(|value| value.as_ref().map_or(0, Metadata::len) + 1);
    if wants_len && wants_matches {
        return refuse("ERR If you want both the length and indexes, please just use IDX.");
    }
    if rows.saturating_mul(columns) > MAX_CELLS {
        return refuse(
            "ERR the strings are too long: the product of their lengths must be below 2^25",
        );
    }

    // The table counts as memory of the reply. So a short budget also limits the time.
    let max_bytes = context.max_reply_bytes;
    if rows * columns * size_of::<u16>() > max_bytes {
        let reason = format!("LCS would need more than {max_bytes} bytes; compare shorter strings");
        return Err(crate::Error::OverBudget(reason).into());
    }

    let read = |value: Option<Metadata>, key: &[u8]| {
        value.map_or(Ok(Bytes::new()), |value| {
            value.into_payload(context.reader, key)
        })
    };
    let [a, b] = values;
    let a = read(a, &args[1])?;
    let b = read(b, &args[2])?;
    let pairs = common_bytes(&a, &b);

    Ok(if wants_matches {
        let runs = pairs.chunk_by(|later, earlier| *later == earlier.map(|at| at + 1));
        let runs = runs.filter(|run| run.len() as i64 >= min_len);
        let matches = runs.map(|run| describe(run, with_len)).collect();
        Reply::Map(vec![
            (Reply::bulk("matches"), Reply::Array(matches)),
            (Reply::bulk("len"), count(pairs.len())),
        ])
    } else if wants_len {
        count(pairs.len())
    } else {
        Reply::bulk(Vec::from_iter(pairs.iter().rev().map(|&[at, _]| a[at])))
    })
}

/// Returns a longest common subsequence, the last byte first (Wagner and Fischer, 1974).
fn common_bytes(a: &[u8], b: &[u8]) -> Vec<Pair> {
    // The cell (i, j) holds the length of the result for the first i and j bytes.
    let cell = |i: usize, j: usize| i * (b.len() + 1) + j;
    let mut lengths = vec![0_u16; cell(a.len(), b.len()) + 1];
    for (i, x) in a.iter().enumerate() {
        for (j, y) in b.iter().enumerate() {
            lengths[cell(i + 1, j + 1)] = if x == y {
                lengths[cell(i, j)] + 1
            } else {
                lengths[cell(i, j + 1)].max(lengths[cell(i + 1, j)])
            };
        }
    }

    // Walk back from the last cell along the choices that gave its length.
    let mut i = a.len();
    let mut j = b.len();
    let mut pairs = Vec::new();
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            i -= 1;
            j -= 1;
            pairs.push([i, j]);
        } else if lengths[cell(i - 1, j)] > lengths[cell(i, j - 1)] {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    pairs
}

/// Returns the first and the last position of a run of adjacent bytes, in each string.
fn describe(run: &[Pair], with_len: bool) -> Reply {
    let range = |last: usize| Reply::Array(vec![count(last + 1 - run.len()), count(last)]);
    let parts = run[0].map(range).into_iter();
    Reply::Array(parts.chain(with_len.then(|| count(run.len()))).collect())
}
