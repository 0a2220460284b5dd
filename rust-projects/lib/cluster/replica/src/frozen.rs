//! Freezes the encodings of this crate. `postcard` derives them from the types, so the tests record
//! the types' schemas, which also reveal a new variant or two swapped fields.

use std::ops::Bound;

use attestation::Signature;
use raft::LogId;
use serde::Deserialize;
use serde_reflection::{ContainerFormat, Samples, Tracer, TracerConfig};
use storage::{Direction, Engine, KeyRange, MemoryEngine, Reader};
use test_support::frozen::assert_frozen;

use crate::format::attest::STATE_KEY;
use crate::format::record::{Body, Record, Source};
use crate::state::apply_state::{APPLY_STATE_KEY, ApplyState};
use crate::state::hash::state_hash;
use crate::{
    AttestRequest, Attestation, ClockMessage, Effects, Encoder, Epoch, FORMAT, MESSAGE_FORMAT,
    Member, PeerMessage, Registry, Request,
};

struct Schema {
    tracer: Tracer,
    samples: Samples,
}

impl Schema {
    fn new() -> Self {
        let mut tracer = Tracer::new(TracerConfig::default());
        let mut samples = Samples::new();

        // The tracer cannot guess the length that a signature must have.
        let traced = tracer.trace_value(&mut samples, &Signature([0; 160]));
        traced.expect("a signature can be serialised");
        Self { tracer, samples }
    }

    /// Adds `T` and the structs within it. Each enum needs a call of its own.
    fn with<T: for<'de> Deserialize<'de>>(mut self) -> Self {
        let traced = self.tracer.trace_type::<T>(&self.samples);
        traced.expect("the type accepts any values");
        self
    }

    /// Returns a line for each field and each variant.
    fn lines(self) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, format) in self.tracer.registry().expect("all enums were added") {
            match format {
                ContainerFormat::Struct(fields) => {
                    for field in fields {
                        lines.push(format!("{name}.{}: {:?}", field.name, field.value));
                    }
                }
                ContainerFormat::Enum(variants) => {
                    for variant in variants.values() {
                        lines.push(format!("{name}::{}: {:?}", variant.name, variant.value));
                    }
                }
                other => lines.push(format!("{name}: {other:?}")),
            }
        }
        lines
    }
}

#[test]
fn stored_types_are_unchanged() {
    let schema = Schema::new()
        .with::<AttestRequest>()
        .with::<Source>()
        .with::<Body>()
        .with::<raft::Payload>()
        .with::<Record>()
        .with::<ApplyState>()
        .with::<Attestation>();
    assert_frozen(&format!("node-{FORMAT}/schema.txt"), &schema.lines());
}

#[test]
fn message_types_are_unchanged() {
    let schema = Schema::new()
        .with::<raft::Appended>()
        .with::<raft::ChangeError>()
        .with::<raft::Payload>()
        .with::<raft::Refused>()
        .with::<raft::Message>()
        .with::<AttestRequest>()
        .with::<ClockMessage>()
        .with::<Request>()
        .with::<PeerMessage>();

    let mut lines = schema.lines();
    lines.push(format!("log entries and snapshots: node-{FORMAT}"));
    assert_frozen(&format!("messages-{MESSAGE_FORMAT}/schema.txt"), &lines);
}

#[test]
fn log_entry_state_hash_and_snapshot_are_unchanged() {
    let mut effects = Effects::default();
    let batch = &mut effects.batch;
    batch
        .delete("a")
        .delete_range(KeyRange::half_open("b", "c"));
    batch.delete_range(KeyRange {
        start: Bound::Excluded("d".into()),
        end: Bound::Unbounded,
    });
    batch.put(APPLY_STATE_KEY, ApplyState::default().encode());
    batch.put(STATE_KEY, "attestation");
    Epoch::default().put(batch);
    Registry::default().announce(7, Member::default(), batch);

    let engine = MemoryEngine::new();
    engine.write(batch).unwrap();
    let chunks = Encoder::new(engine.scan(&KeyRange::all(), Direction::Forward), 64);
    let mut lines = Vec::from_iter(chunks.map(|chunk| format!("snapshot: {:x}", chunk.unwrap())));

    let hash = state_hash(1, LogId::new(2, 3), batch.ops());
    lines.push(format!("state hash: {hash:x}"));

    let body = Body::Write(Source::Maintenance, effects);
    let entry = Record {
        stamp_ms: 300,
        body,
    }
    .encode();
    lines.push(format!("log entry: {entry:x}"));
    assert_frozen(&format!("node-{FORMAT}/replication.txt"), &lines);
}
