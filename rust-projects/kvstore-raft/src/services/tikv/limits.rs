//! The size limits of requests and replies, in bytes.

/// Maximum size of a request, slightly above TiKV's own limit.
pub(super) const MAX_REQUEST_BYTES: usize = 16 << 20;
/// Maximum size of a message that clients accept.
pub(super) const MAX_CLIENT_MESSAGE_BYTES: usize = 4 << 20;
/// Maximum size of the pairs in a reply.
pub(super) const MAX_REPLY_BYTES: usize = MAX_CLIENT_MESSAGE_BYTES - (64 << 10);
/// Maximum length of a key, the same as in TiKV (`storage.max-key-size`). The engine allows longer
/// keys, but each lock repeats the primary key, and each version repeats its key.
pub(super) const MAX_KEY_BYTES: usize = 8 << 10;
/// Approximate maximum size of a request's changes. A larger entry would delay the other clients.
pub(super) const MAX_CHANGE_BYTES: usize = 48 << 20;
/// Maximum size of a request's changes with `--imitate-tikv`: TiKV's
/// `raftstore.raft-entry-max-size`.
pub(super) const MAX_TIKV_ENTRY_BYTES: usize = 8 << 20;
