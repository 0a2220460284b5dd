//! The replies of the Redis command ATTEST. Each function `from_reply` returns `None` if the reply
//! has another form.

use std::collections::BTreeSet;

use bytes::Bytes;
use resp::Reply;

use crate::{Address, Claim, Committee, Handover, Signature};

impl Claim {
    /// Returns the reply to `ATTEST GET`: epoch, index, time, and value or nil.
    #[must_use]
    pub fn to_reply(&self) -> Reply {
        let numbers = [self.epoch, self.index, self.time_ms].map(integer);
        let value = self.value.clone().map_or(Reply::Null, Reply::Bulk);
        Reply::Array(numbers.into_iter().chain([value]).collect())
    }

    /// Reads the reply to `ATTEST GET key`.
    #[must_use]
    pub fn from_reply(key: Bytes, reply: &Reply) -> Option<Self> {
        let [epoch, index, time_ms, value] = items(reply)? else {
            return None;
        };
        Some(Self {
            epoch: read_integer(epoch)?,
            index: read_integer(index)?,
            time_ms: read_integer(time_ms)?,
            key,
            value: match value {
                Reply::Bulk(value) => Some(value.clone()),
                Reply::Null => None,
                _ => return None,
            },
        })
    }
}

/// The current committee of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitteeStatus {
    /// The id of the cluster.
    pub cluster: u128,
    /// The committee.
    pub committee: Committee,
    /// True if the handover to the next committee still lacks signatures.
    pub is_changing: bool,
}

impl CommitteeStatus {
    /// Returns the reply to `ATTEST COMMITTEE`: the id of the cluster, epoch, members, and 1 if a
    /// handover is pending, else 0.
    #[must_use]
    pub fn to_reply(&self) -> Reply {
        Reply::Array(vec![
            bulk(&self.cluster.to_be_bytes()),
            integer(self.committee.epoch),
            members(&self.committee.members),
            integer(self.is_changing.into()),
        ])
    }

    /// Reads the reply to `ATTEST COMMITTEE`.
    #[must_use]
    pub fn from_reply(reply: &Reply) -> Option<Self> {
        let [cluster, epoch, members, is_changing] = items(reply)? else {
            return None;
        };

        let epoch = read_integer(epoch)?;
        let members = read_members(members)?;
        Some(Self {
            cluster: u128::from_be_bytes(read_bytes(cluster)?),
            committee: Committee { epoch, members },
            is_changing: read_integer(is_changing)? != 0,
        })
    }
}

impl Handover {
    /// Returns the reply to `ATTEST HANDOVER`: the next members, and pairs of a signer and its
    /// signature.
    #[must_use]
    pub fn to_reply(&self) -> Reply {
        let pair = |(signer, signature): &(Address, Signature)| {
            Reply::Array(vec![bulk(signer), signature.to_reply()])
        };
        let signatures = self.signatures.iter().map(pair).collect();
        Reply::Array(vec![members(&self.members), Reply::Array(signatures)])
    }

    /// Reads the reply to `ATTEST HANDOVER`.
    #[must_use]
    pub fn from_reply(reply: &Reply) -> Option<Self> {
        let [members, signatures] = items(reply)? else {
            return None;
        };

        let pair = |pair| match items(pair)? {
            [signer, signature] => Some((read_bytes(signer)?, Signature::from_reply(signature)?)),
            _ => None,
        };
        Some(Self {
            members: read_members(members)?,
            signatures: items(signatures)?.iter().map(pair).collect::<Option<_>>()?,
        })
    }
}

impl Signature {
    /// Returns the reply to `ATTEST SIGN`.
    #[must_use]
    pub fn to_reply(&self) -> Reply {
        bulk(&self.0)
    }

    /// Reads the reply to `ATTEST SIGN`.
    #[must_use]
    pub fn from_reply(reply: &Reply) -> Option<Self> {
        read_bytes(reply).map(Self)
    }
}

fn integer(number: u64) -> Reply {
    Reply::Integer(number.cast_signed())
}

fn bulk(bytes: &[u8]) -> Reply {
    Reply::bulk(bytes.to_vec())
}

fn members(members: &BTreeSet<Address>) -> Reply {
    Reply::Array(members.iter().map(|member| bulk(member)).collect())
}

fn items(reply: &Reply) -> Option<&[Reply]> {
    match reply {
        Reply::Array(items) => Some(items),
        _ => None,
    }
}

fn read_integer(reply: &Reply) -> Option<u64> {
    match reply {
        Reply::Integer(number) => u64::try_from(*number).ok(),
        _ => None,
    }
}

fn read_bytes<const N: usize>(reply: &Reply) -> Option<[u8; N]> {
    match reply {
        Reply::Bulk(bytes) => bytes[..].try_into().ok(),
        _ => None,
    }
}

fn read_members(reply: &Reply) -> Option<BTreeSet<Address>> {
    items(reply)?.iter().map(read_bytes).collect()
}
