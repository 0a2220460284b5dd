//! The only HTTP page of TiKV's placement driver that this node supports: the list of regions.

use std::sync::Arc;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde_json::json;

use super::regions;
use super::store::Store;

/// Returns the route of the page with the list of regions.
pub(super) fn pages(store: Arc<Store>) -> axum::Router {
    axum::Router::new()
        .route("/pd/api/v1/regions", get(list_regions))
        .with_state(store)
}

async fn list_regions(State(store): State<Arc<Store>>) -> Response {
    let view = store.shared().read();
    let peer = |node| json!({"id": node, "store_id": node});
    let describe = |region: regions::Region| {
        json!({
            "id": region.id,
            "start_key": hex::encode_upper(&region.start),
            "end_key": hex::encode_upper(&region.end),
            "epoch": {"conf_ver": region.epoch.conf_ver, "version": region.epoch.version},
            "peers": view.registry.members().map(|(node, _)| peer(node)).collect::<Vec<_>>(),
            "leader": view.leadership.leader.map(peer),
        })
    };

    let regions: Vec<_> = regions::all(&view).map(describe).collect();
    let page = json!({"count": regions.len(), "regions": regions});
    ([(CONTENT_TYPE, "application/json")], format!("{page}\n")).into_response()
}
