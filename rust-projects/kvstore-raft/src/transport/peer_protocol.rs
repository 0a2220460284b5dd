//! Wraps the messages of replicas for gRPC, and checks the received ones.

use std::time::Duration;

use bytes::Bytes;
use proto::peer as pb;
use raft::NodeId;
use replica::{ClockMessage, EncodedMessage, MESSAGE_FORMAT, Member, PeerMessage};

/// Maximum time in a message. Sums of such times cannot overflow.
const MAX_TIME: Duration = Duration::from_micros(u64::MAX);

/// An error: a field of a message is missing or invalid. Contains the name of the field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a message between nodes has no valid {0}")]
pub(crate) struct InvalidMessage(&'static str);

type Result<T> = std::result::Result<T, InvalidMessage>;

/// Encodes a message from node `from` to node `to`.
pub(crate) fn encode(cluster: &str, from: NodeId, to: NodeId, message: PeerMessage) -> pb::Message {
    let EncodedMessage { head, values } = message.encode();
    pb::Message {
        cluster: cluster.to_owned(),
        from,
        to,
        format: MESSAGE_FORMAT.into(),
        head,
        values,
    }
}

/// Decodes the content of a message.
///
/// # Errors
/// [`InvalidMessage`].
pub(crate) fn decode(message: pb::Message) -> Result<PeerMessage> {
    let encoded = EncodedMessage {
        head: message.head,
        values: message.values,
    };

    match PeerMessage::decode(encoded).map_err(|_| InvalidMessage("body"))? {
        PeerMessage::Raft(raft) if raft.from != message.from || raft.to != message.to => {
            Err(InvalidMessage("sender and receiver"))
        }
        PeerMessage::Delay(delay) if delay > MAX_TIME => Err(InvalidMessage("time")),
        PeerMessage::Clock(ClockMessage::Reply { request, .. }) if request.sent > MAX_TIME => {
            Err(InvalidMessage("time"))
        }
        PeerMessage::Announce(member) => checked_member(member).map(PeerMessage::Announce),
        decoded => Ok(decoded),
    }
}

/// Checks the text fields of a member before they are stored in the replicated state, because they
/// later appear in logs, files and replies to clients.
///
/// # Errors
/// [`InvalidMessage`]: an address or the version is invalid.
pub(crate) fn checked_member(member: Member) -> Result<Member> {
    let is_word =
        |text: &str| text.len() <= 260 && text.bytes().all(|byte| byte.is_ascii_graphic());
    // Only a node itself announces its client address and version. They are empty if an operator
    // adds the node.
    if !is_word(&member.peer_addr) || crate::auth::tls::split_address(&member.peer_addr).is_err() {
        Err(InvalidMessage("peer address"))
    } else if !is_word(&member.client_addr) || !is_word(&member.tikv_addr) {
        Err(InvalidMessage("client address"))
    } else if !is_word(&member.version) {
        Err(InvalidMessage("version"))
    } else {
        Ok(member)
    }
}

/// Encodes a 128-bit random number, such as the id of a data directory, as 16 bytes.
pub(crate) fn number(number: u128) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// Decodes a 128-bit random number, such as the id of a data directory. Returns 0 if `bytes` is
/// empty.
///
/// # Errors
/// [`InvalidMessage`]: the length is wrong.
pub(crate) fn read_number(bytes: &Bytes) -> Result<u128> {
    match bytes.len() {
        0 => Ok(0),
        _ => Ok(u128::from_be_bytes(
            bytes[..].try_into().map_err(|_| InvalidMessage("number"))?,
        )),
    }
}

/// Decodes the version of the format in which a node sends its messages.
///
/// # Errors
/// [`InvalidMessage`]: the number is out of range.
pub(crate) fn format(format: u32) -> Result<u8> {
    u8::try_from(format).map_err(|_| InvalidMessage("format"))
}

#[cfg(test)]
mod tests {
    use raft::{Configuration, Entry, Envelope, LogId, Message, Payload};

    use super::*;

    /// Returns a message from node 1 to node 2 with all kinds of entries.
    fn append(command: Bytes) -> PeerMessage {
        let id = LogId::new(3, 4);
        let payloads = [
            Payload::Noop,
            Payload::Command(command),
            Payload::Configuration(Configuration::from_voters([1, 2])),
            Payload::Command(Bytes::new()),
        ];
        let entries = payloads.map(|payload| Entry { id, payload }).to_vec();
        PeerMessage::Raft(Envelope {
            from: 1,
            to: 2,
            term: 7,
            message: Message::Append {
                session: 1,
                previous: id,
                entries,
                committed: 2,
            },
        })
    }

    #[test]
    fn messages_survive_encoding_and_long_values_are_not_copied() {
        let value = Bytes::from(vec![7; 1 << 20]);
        let forward = PeerMessage::Forward {
            term: 5,
            origin: replica::RequestId {
                node: 1,
                boot: 2,
                sequence: 3,
                oldest: 2,
            },
            attempt: 4,
            request: replica::Request::Execute(value.clone()),
        };
        let used_keys = PeerMessage::UsedKeys(vec![value.clone(), "key".into()]);

        for sent in [append(value.clone()), forward, used_keys] {
            let received = decode(encode("c", 1, 2, sent.clone())).unwrap();
            assert_eq!(received, sent);
            assert_eq!(received.encode().values[0].as_ptr(), value.as_ptr());
        }
    }

    #[test]
    fn message_with_a_missing_field_is_refused() {
        let empty = pb::Message::default();
        assert_eq!(decode(empty), Err(InvalidMessage("body")));

        let mut lacks_value = encode("c", 1, 2, append("x".into()));
        lacks_value.values.pop();
        assert_eq!(decode(lacks_value), Err(InvalidMessage("body")));
    }

    #[test]
    fn message_with_a_false_sender_or_an_endless_time_is_refused() {
        assert!(decode(encode("c", 3, 2, append("x".into()))).is_err());
        assert!(decode(encode("c", 1, 2, PeerMessage::Delay(Duration::MAX))).is_err());
    }

    #[test]
    fn announcement_with_an_invalid_text_is_refused() {
        let is_accepted = |[peer_addr, client_addr, version]: [&str; 3]| {
            let member = Member {
                peer_addr: peer_addr.into(),
                client_addr: client_addr.into(),
                version: version.into(),
                ..Member::default()
            };
            decode(encode("", 1, 2, PeerMessage::Announce(member))).is_ok()
        };
        assert!(is_accepted(["[::1]:1", "0.0.0.0:2", "0.2.0"]));
        for address in ["", "host", "host:0", "host:1/path", "user@host:1"] {
            assert!(!is_accepted([address, "", ""]), "{address}");
        }
        assert!(!is_accepted(["host:1", "a\r\nb", ""]));
        assert!(!is_accepted(["host:1", "", &"9".repeat(1000)]));
    }
}
