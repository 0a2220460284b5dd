//! Requests about raw keys, which have a single version and an optional time to live.
//!
//! The leader's clock decides when a value has expired. Expired values are not returned, and
//! [`super::gc_worker`] removes them later.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::tikv::kvrpcpb as pb;
use proto::tikv::tikvpb::tikv_client::TikvClient;
use replica::Epoch;
use storage::{Batch, Direction, KeyRange, Reader};
use tokio::time::{Instant, timeout};

use super::convert::{ascending, direction};
use super::failure::Failure;
use super::forward::LeaderLocation;
use super::limits::MAX_REPLY_BYTES;
use super::regions;
use super::route::{Admission, Mode, check_count, check_value};
use super::store::{REQUEST_TIMEOUT, Store};
use super::values::{Swap, Write, column, decode_unexpired, value_of};
use super::work::Class;

type Result<T> = std::result::Result<T, Failure>;

/// Maximum time for which a node waits for the leader's reply to a forwarded scan.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);
/// The checksum that TiKV calls `Crc64_Xor`.
static CRC_64: crc::Crc<u64> = crc::Crc::<u64>::new(&crc::CRC_64_XZ);

/// Refuses other column families, because their keys would overwrite those of the default one.
fn check_family(name: &str) -> Result<()> {
    match name {
        "" | "default" => Ok(()),
        _ => Err(Failure::Invalid(
            "only the column family `default` exists: separate your keys with a prefix".into(),
        )),
    }
}

fn admit<'a>(
    store: &Store,
    context: Option<&pb::Context>,
    family: &str,
    keys: impl IntoIterator<Item = &'a Bytes>,
) -> Result<Epoch> {
    check_family(family)?;
    Ok(Admission::of_keys(store, Mode::Raw, context, keys)?.epoch())
}

fn expiry(now_ms: u64, ttl_s: u64) -> Option<u64> {
    (ttl_s > 0).then(|| now_ms.saturating_add(ttl_s.saturating_mul(1000)))
}

/// Writes keys in one entry of the log. Each change has a key, a value or `None`, and a time to
/// live in seconds.
async fn write(
    store: &Arc<Store>,
    epoch: Epoch,
    changes: impl IntoIterator<Item = (Bytes, Option<Bytes>, u64)>,
) -> Result<()> {
    let now_ms = store.leader_now_ms().await?;
    let changes = changes.into_iter().map(|(key, value, ttl_s)| {
        check_value(value.as_deref().unwrap_or_default())?;
        Ok((key, value, expiry(now_ms, ttl_s)))
    });
    let changes = changes.collect::<Result<_>>()?;
    store.change(Write { changes }, epoch).await
}

pub(super) async fn get(
    store: &Arc<Store>,
    request: pb::RawGetRequest,
) -> Result<pb::RawGetResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.cf, [&request.key])?;
    let view = store.view(epoch).await?;
    let value = value_of(&*view, &request.key, store.now_ms())?;
    Ok(pb::RawGetResponse {
        not_found: value.is_none(),
        value: value.unwrap_or_default().payload,
        ..pb::RawGetResponse::default()
    })
}

pub(super) async fn ttl(
    store: &Arc<Store>,
    request: pb::RawGetKeyTtlRequest,
) -> Result<pb::RawGetKeyTtlResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.cf, [&request.key])?;
    let view = store.view(epoch).await?;
    let now_ms = store.now_ms();
    let value = value_of(&*view, &request.key, now_ms)?;

    let expires_at_ms = value.as_ref().and_then(|value| value.expires_at_ms);
    let left_ms = expires_at_ms.map_or(0, |at| at.saturating_sub(now_ms));
    Ok(pb::RawGetKeyTtlResponse {
        not_found: value.is_none(),
        ttl: left_ms.div_ceil(1000),
        ..pb::RawGetKeyTtlResponse::default()
    })
}

pub(super) async fn batch_get(
    store: &Arc<Store>,
    request: pb::RawBatchGetRequest,
) -> Result<pb::RawBatchGetResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.cf, &request.keys)?;
    let view = store.view(epoch).await?;
    let now_ms = store.now_ms();

    let pairs = store
        .readers
        .run(Class::Client, &*view, |view| {
            let mut pairs = Pairs::default();
            for key in &request.keys {
                if let Some(value) = value_of(view, key, now_ms)? {
                    pairs.add(key.clone(), value.payload)?;
                }
            }
            Ok(pairs)
        })
        .await?;
    Ok(pb::RawBatchGetResponse {
        pairs: pairs.found,
        ..pb::RawBatchGetResponse::default()
    })
}

pub(super) async fn put(
    store: &Arc<Store>,
    request: pb::RawPutRequest,
) -> Result<pb::RawPutResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.cf, [&request.key])?;
    let change = (request.key, Some(request.value), request.ttl);
    write(store, epoch, [change]).await?;
    Ok(pb::RawPutResponse::default())
}

pub(super) async fn batch_put(
    store: &Arc<Store>,
    request: pb::RawBatchPutRequest,
) -> Result<pb::RawBatchPutResponse> {
    let named = request.pairs.iter().map(|pair| &pair.key);
    let epoch = admit(store, request.context.as_ref(), &request.cf, named)?;

    // The request has one time to live for all pairs, or one for each.
    let ttls = request.ttls;
    let pairs = request.pairs;
    if ttls.len() != pairs.len() && ttls.iter().any(|&ttl| ttl != ttls[0]) {
        let why = "expected one time to live for all pairs, or one for each pair".into();
        return Err(Failure::Invalid(why));
    }

    let common_ttl = ttls.first().copied().unwrap_or(request.ttl);
    let ttls = ttls.into_iter().chain(std::iter::repeat(common_ttl));
    let change = |(pair, ttl_s): (pb::KvPair, u64)| (pair.key, Some(pair.value), ttl_s);
    write(store, epoch, pairs.into_iter().zip(ttls).map(change)).await?;
    Ok(pb::RawBatchPutResponse::default())
}

pub(super) async fn delete(
    store: &Arc<Store>,
    request: pb::RawDeleteRequest,
) -> Result<pb::RawDeleteResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.cf, [&request.key])?;
    write(store, epoch, [(request.key, None, 0)]).await?;
    Ok(pb::RawDeleteResponse::default())
}

pub(super) async fn batch_delete(
    store: &Arc<Store>,
    request: pb::RawBatchDeleteRequest,
) -> Result<pb::RawBatchDeleteResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.cf, &request.keys)?;
    let changes = request.keys.into_iter().map(|key| (key, None, 0));
    write(store, epoch, changes).await?;
    Ok(pb::RawBatchDeleteResponse::default())
}

pub(super) async fn delete_range(
    store: &Arc<Store>,
    request: pb::RawDeleteRangeRequest,
) -> Result<pb::RawDeleteRangeResponse> {
    check_family(&request.cf)?;
    let admission = Admission::new(store, Mode::Raw, request.context.as_ref())?;
    let range = admission.whole_range(request.start_key, request.end_key)?;
    let mut changes = Batch::new();
    changes.delete_range(column(&range));
    store
        .delete_ranges(Some(admission.epoch()), changes)
        .await?;
    Ok(pb::RawDeleteRangeResponse::default())
}

pub(super) async fn compare_and_swap(
    store: &Arc<Store>,
    request: pb::RawCasRequest,
) -> Result<pb::RawCasResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.cf, [&request.key])?;
    check_value(&request.value)?;

    let now_ms = store.leader_now_ms().await?;
    let swap = Swap {
        key: request.key,
        expected: (!request.previous_not_exist).then_some(request.previous_value),
        value: request.value,
        expires_at_ms: expiry(now_ms, request.ttl),
        now_ms,
    };

    let swapped = store.change(swap, epoch).await;
    // The client must not repeat a swap whose outcome is unknown: the second attempt could find the
    // value that the first one wrote, and report a failure. So return an error after which
    // clients do not retry.
    let swapped = swapped.map_err(|failure| match failure {
        Failure::Unknown => Failure::Invalid(
            "undetermined: the swap may have been applied, or may be applied later; read the key before you retry".into(),
        ),
        other => other,
    })?;
    Ok(pb::RawCasResponse {
        succeed: swapped.is_written,
        previous_not_exist: swapped.previous.is_none(),
        previous_value: swapped.previous.unwrap_or_default(),
        ..pb::RawCasResponse::default()
    })
}

/// The pairs of a reply, up to a total size of [`MAX_REPLY_BYTES`].
#[derive(Default)]
struct Pairs {
    found: Vec<pb::KvPair>,
    bytes: usize,
}

impl Pairs {
    fn add(&mut self, key: Bytes, value: Bytes) -> Result<()> {
        let pair = pb::KvPair {
            key,
            value,
            ..pb::KvPair::default()
        };
        self.bytes += prost::Message::encoded_len(&pair);
        if self.bytes > MAX_REPLY_BYTES {
            return Err(Failure::ReplyTooLong);
        }
        self.found.push(pair);
        Ok(())
    }

    /// Adds up to `limit` pairs of a range to the reply.
    fn scan(
        &mut self,
        view: &dyn Reader,
        range: &KeyRange,
        direction: Direction,
        limit: u32,
        key_only: bool,
        now_ms: u64,
    ) -> Result<()> {
        let mut left = limit;
        for entry in view.scan(&column(range), direction) {
            if left == 0 {
                break;
            }
            let (key, envelope) = entry?;
            let key = key.slice(1..);
            if let Some(value) = decode_unexpired(&key, &envelope, now_ms)? {
                let value = if key_only {
                    Bytes::new()
                } else {
                    value.payload
                };
                self.add(key, value)?;
                left -= 1;
            }
        }
        Ok(())
    }
}

/// Scans raw keys. A node that does not lead forwards the request once, because tikv-client 0.4.0
/// does not repeat a raw scan at the new leader.
pub(super) async fn scan(
    store: &Arc<Store>,
    mut request: pb::RawScanRequest,
) -> Result<pb::RawScanResponse> {
    let result = scan_here(store, request.clone()).await;
    let context = request
        .context
        .as_mut()
        .filter(|context| !context.is_retry_request);
    let (Err(Failure::NotLeader), Some(context)) = (&result, context) else {
        return result;
    };

    let LeaderLocation::There(channel) =
        store.locate_leader(Instant::now() + REQUEST_TIMEOUT).await
    else {
        return scan_here(store, request).await;
    };

    context.is_retry_request = true;
    context.peer = store.leadership().leader.map(regions::peer);
    match timeout(FORWARD_TIMEOUT, TikvClient::new(channel).raw_scan(request)).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        _ => result,
    }
}

async fn scan_here(store: &Arc<Store>, request: pb::RawScanRequest) -> Result<pb::RawScanResponse> {
    let direction = direction(request.reverse);
    let range = ascending(request.start_key, request.end_key, request.reverse);
    check_family(&request.cf)?;
    let admission = Admission::new(store, Mode::Raw, request.context.as_ref())?;
    let range = admission.scan(range, direction)?;

    let view = store.view(admission.epoch()).await?;
    let limit = request.limit;
    let key_only = request.key_only;
    let pairs = store
        .readers
        .run(Class::Client, &*view, |view| {
            let mut pairs = Pairs::default();
            pairs.scan(view, &range, direction, limit, key_only, store.now_ms())?;
            Ok(pairs)
        })
        .await?;
    Ok(pb::RawScanResponse {
        kvs: pairs.found,
        ..pb::RawScanResponse::default()
    })
}

pub(super) async fn batch_scan(
    store: &Arc<Store>,
    request: pb::RawBatchScanRequest,
) -> Result<pb::RawBatchScanResponse> {
    let direction = direction(request.reverse);
    check_family(&request.cf)?;
    let admission = Admission::new(store, Mode::Raw, request.context.as_ref())?;
    check_count(request.ranges.len())?;
    let ranges = request.ranges.into_iter().map(|range| {
        let range = ascending(range.start_key, range.end_key, request.reverse);
        admission.scan(range, direction)
    });
    let ranges = ranges.collect::<Result<Vec<_>>>()?;

    let view = store.view(admission.epoch()).await?;
    let limit = request.each_limit;
    let key_only = request.key_only;
    let pairs = store
        .readers
        .run(Class::Client, &*view, |view| {
            let mut pairs = Pairs::default();
            for range in &ranges {
                pairs.scan(view, range, direction, limit, key_only, store.now_ms())?;
            }
            Ok(pairs)
        })
        .await?;
    Ok(pb::RawBatchScanResponse {
        kvs: pairs.found,
        ..pb::RawBatchScanResponse::default()
    })
}

/// Returns the number and size of the pairs in some ranges, and the XOR of their checksums.
pub(super) async fn checksum(
    store: &Arc<Store>,
    request: pb::RawChecksumRequest,
) -> Result<pb::RawChecksumResponse> {
    let admission = Admission::new(store, Mode::Raw, request.context.as_ref())?;
    check_count(request.ranges.len())?;
    let ranges = request.ranges.into_iter();
    let ranges =
        ranges.map(|range| admission.scan((range.start_key, range.end_key), Direction::Forward));
    let ranges = ranges.collect::<Result<Vec<_>>>()?;

    let view = store.view(admission.epoch()).await?;
    let now_ms = store.now_ms();
    let response = store
        .readers
        .run(Class::Client, &*view, |view| {
            let mut response = pb::RawChecksumResponse::default();
            for entry in ranges
                .iter()
                .flat_map(|range| view.scan(&column(range), Direction::Forward))
            {
                let (key, envelope) = entry?;
                let key = key.slice(1..);
                if let Some(value) = decode_unexpired(&key, &envelope, now_ms)? {
                    let mut digest = CRC_64.digest();
                    digest.update(&key);
                    digest.update(&value.payload);
                    response.checksum ^= digest.finalize();
                    response.total_kvs += 1;
                    response.total_bytes += (key.len() + value.payload.len()) as u64;
                }
            }
            Ok(response)
        })
        .await?;
    Ok(response)
}
