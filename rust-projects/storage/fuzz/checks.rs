//! Checks the decoders of segments and hint files with arbitrary bytes. Used by the fuzz targets
//! and by `tests/all/hostile_bytes.rs`.

use storage::kvs::decode_hint_for_fuzzing;
use storage::kvs::format::{FRAME_LEN, Frame, FrameKind, HEADER_LEN, Header, SegmentKind};
use storage::kvs::segment::{AtDamage, scan};

/// Scans `data` as a segment; if `data` has no valid header, adds one first. Also decodes `data` as
/// the records of one frame.
pub fn segment(data: &[u8]) {
    match Header::decode(data) {
        Ok(header) => frames(data, &header),
        Err(_) => {
            let header = Header {
                kind: SegmentKind::Log,
                id: 1,
                salt: 1,
            };
            frames(&[&header.encode()[..], data].concat(), &header);
        }
    }
    for kind in [FrameKind::Batch, FrameKind::Moved] {
        records(data, kind);
    }
}

/// Decodes `payload` as the records of a frame whose header claims `u32::MAX` records.
fn records(payload: &[u8], kind: FrameKind) {
    let frame = Frame {
        kind,
        seq: 1,
        durable: 0,
        count: u32::MAX,
        offset: HEADER_LEN as u64,
        payload,
    };
    let mut end = (HEADER_LEN + FRAME_LEN) as u64;
    for record in frame.records() {
        let Ok(record) = record else { break };
        assert!(
            record.len > 0,
            "a record of length 0 would make the decoder loop forever"
        );
        assert_eq!(record.offset, end);
        end += record.len;
        assert!(record.value_offset <= end);
    }
    assert!(end <= (HEADER_LEN + FRAME_LEN + payload.len()) as u64);
}

fn frames(bytes: &[u8], header: &Header) {
    let mut run = Vec::new();
    let strict = scan(bytes, header, AtDamage::Stop, |frame| {
        run.push(extent(&frame));
    });
    let mut all = Vec::new();
    let salvaged = scan(bytes, header, AtDamage::Continue, |frame| {
        all.push(extent(&frame));
    });
    assert_eq!(
        strict, salvaged,
        "the first damage is at the same place with and without salvage"
    );
    assert!(
        all.starts_with(&run),
        "salvage also returns the frames before the first damage"
    );
    let mut end = HEADER_LEN;
    for &(start, frame_end) in &run {
        assert_eq!(start, end, "there are no gaps before the first damage");
        end = frame_end;
    }
    assert_eq!(strict.end, end as u64);
    for pair in all.windows(2) {
        assert!(pair[0].1 <= pair[1].0, "frames do not overlap");
    }
    assert!(all.last().is_none_or(|&(_, end)| end <= bytes.len()));
    match &strict.damage {
        None => assert_eq!(end, bytes.len().max(HEADER_LEN)),
        Some(damage) => assert_eq!(damage.offset, strict.end),
    }
}

fn extent(frame: &Frame<'_>) -> (usize, usize) {
    let start = frame.offset as usize;
    (start, start + frame.frame_len())
}

/// Gives `data` a valid checksum and decodes it as a hint file.
pub fn hint(data: &[u8]) {
    if let Some((records, ranges)) = decode_hint_for_fuzzing(data.to_vec()) {
        // Each record takes at least four bytes, each range deletion at least five.
        assert!(records * 4 + ranges * 5 <= data.len());
    }
}
