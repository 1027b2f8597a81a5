//! What takes this member's memory.

use super::Context;
use althing_admin::memory::Memory;
use althing_admin::paths;
use axum::Json;
use axum::extract::State;

/// The memory of this node, and about how much each part takes
#[utoipa::path(get, path = paths::MEMORY, responses((status = 200, description = "the memory by parts", body = Memory)))]
pub(super) async fn memory(State(context): State<Context>) -> Json<Memory> {
    let views = context.member.replicas.views().await;
    Json(context.member.memory.look(&views))
}
