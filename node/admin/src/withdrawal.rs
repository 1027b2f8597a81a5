//! The order by which a member leaves the Services, and then sends its clients away, before it stops or is removed.
//!
//! It fails `/readyz`, so Kubernetes keeps its pod in the EndpointSlices as not ready. Cilium resets the connections of a pod that
//! they do not list at all. The order is kept in memory and expires, so no member stays out when its operator is gone.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `PUT`, at the member itself: gives or renews a [`WithdrawalOrder`]. `DELETE` ends it. Both respond with the [`WithdrawalPhase`].
pub const PATH: &str = "/v1/withdrawal";
/// Longest time of one order.
pub const SECONDS_MAX: u64 = 300;

/// Has a member fail `/readyz`. It keeps its votes and replicas, and its status stays `ready`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct WithdrawalOrder {
    /// Its id: another member may have got the address.
    pub member_id: String,
    /// When the order expires, unless it is renewed.
    pub seconds: u64,
    /// Whether it also has its clients finish their requests and leave, and closes new connections.
    #[serde(default)]
    pub dismiss_clients: bool,
}

/// How far a member has followed its order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub enum WithdrawalPhase {
    /// It has none.
    #[default]
    InService,
    /// It fails `/readyz`, and serves all clients that it has or gets.
    Unready,
    /// It sends its clients away.
    Dismissing,
    /// They have left, or have had their time.
    Dismissed,
}
