//! What may pass. All else must be refused.

use Credential::*;
use Keyspace::*;

/// What a caller shows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Credential {
    PlainText,
    NoCertificate,
    /// `NAME-client`, which the quickstart gives to applications. It and the next two are of the cluster that is called.
    ClusterClient,
    Member,
    Operator,
    /// Any of those three, of another cluster below the same trust root.
    OfOtherCluster,
    /// For scrapes, the plugin and the admin page.
    AdminReader,
    /// `LAYOUT-keyspace`.
    OwnOf(Keyspace),
    /// As delivered to a present recipient of [`Blue`].
    Recipient,
    /// The copy that a recipient has kept after its removal.
    FormerRecipient,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Keyspace {
    Default,
    /// Has a Service and recipients.
    Blue,
    /// The next tenant of that name.
    NextBlue,
    /// Has only a port.
    Green,
    /// Admits the cluster's clients.
    Shared,
}

pub(super) const KEYSPACES: [Keyspace; 5] = [Default, Blue, NextBlue, Green, Shared];

impl Keyspace {
    pub(super) fn name(self) -> &'static str {
        match self {
            Default => "default",
            Blue | NextBlue => "blue",
            Green => "green",
            Shared => "shared",
        }
    }

    pub(super) fn port(self) -> u16 {
        match self {
            Default => 2379,
            Blue | NextBlue => 2479,
            Green => 2579,
            Shared => 2679,
        }
    }
}

impl Credential {
    /// Whether it may read and write these keys.
    pub(super) fn opens(self, keyspace: Keyspace) -> bool {
        match self {
            Member | Operator => true,
            ClusterClient => [Default, Shared].contains(&keyspace),
            OwnOf(own) => own == keyspace,
            Recipient => keyspace == Blue,
            PlainText | NoCertificate | OfOtherCluster | AdminReader | FormerRecipient => false,
        }
    }

    pub(super) fn opens_peer_port(self) -> bool {
        [Member, Operator].contains(&self)
    }

    pub(super) fn may_call(self, route: RouteKind) -> bool {
        match route {
            // Others end the handshake.
            RouteKind::Probe => [NoCertificate, Member, Operator, AdminReader].contains(&self),
            RouteKind::Read => [Member, Operator, AdminReader].contains(&self),
            RouteKind::Change => [Member, Operator].contains(&self),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RouteKind {
    Probe,
    Read,
    Change,
}

/// Every route of the admin port.
pub(super) const ROUTES: [(RouteKind, &[&str]); 3] = [
    (RouteKind::Probe, &["GET /healthz", "GET /readyz"]),
    (
        RouteKind::Read,
        &[
            "GET /",
            "GET /metrics",
            "GET /openapi.json",
            "GET /v1/activity",
            "GET /v1/conditions",
            "GET /v1/history",
            "GET /v1/host-names",
            "GET /v1/keyspaces",
            "GET /v1/keyspaces/{name}/migration",
            "GET /v1/keyspaces/{name}/revision",
            "GET /v1/layout",
            "GET /v1/members",
            "GET /v1/members/{id}/disruption",
            "GET /v1/memory",
            "GET /v1/overview",
            "GET /v1/shards",
            "GET /v1/status",
            "GET /v1/tenants",
            "GET /v1/why",
        ],
    ),
    (
        RouteKind::Change,
        &[
            "POST /v1/bootstrap",
            "POST /v1/bootstrap/loading",
            "PUT /v1/keyspaces/{name}",
            "DELETE /v1/keyspaces/{name}",
            "POST /v1/keyspaces/{name}/closure",
            "POST /v1/keyspaces/{name}/departure",
            "DELETE /v1/keyspaces/{name}/freeze",
            "POST /v1/keyspaces/{name}/loaded",
            "PUT /v1/keyspaces/{name}/migration/progress",
            "PUT /v1/keyspaces/{name}/migration/switch",
            "POST /v1/keyspaces/{name}/preparation",
            "POST /v1/keyspaces/{name}/revocation",
            "POST /v1/keyspaces/{name}/rows",
            "POST /v1/keyspaces/{name}/token",
            "POST /v1/keyspaces/{name}/users",
            "POST /v1/loads",
            "PUT /v1/loads/{id}",
            "DELETE /v1/loads/{id}",
            "POST /v1/loads/{id}/checkpoint",
            "POST /v1/loads/{id}/compact",
            "POST /v1/loads/{id}/end",
            "POST /v1/loads/{id}/freeze",
            "POST /v1/loads/{id}/page",
            "POST /v1/loads/{id}/swap",
            "POST /v1/members",
            "PUT /v1/members/{id}",
            "DELETE /v1/members/{id}",
            "POST /v1/members/{id}/drain",
            "DELETE /v1/members/{id}/drain",
            "PUT /v1/members/{id}/labels",
            "POST /v1/members/{id}/promote",
            "DELETE /v1/operations/{id}",
            "PUT /v1/orders",
            "POST /v1/platform-token",
            "POST /v1/recovery",
            "POST /v1/recovery/fence",
            "POST /v1/recovery/meta",
            "POST /v1/recovery/shards",
            "PUT /v1/shards/{id}/reads",
            "POST /v1/shards/{id}/retry",
            "POST /v1/shards/{id}/transfer-leader",
            "PUT /v1/tenants/{uid}/deletion",
            "DELETE /v1/tenants/{uid}/deletion",
            "PUT /v1/withdrawal",
            "DELETE /v1/withdrawal",
        ],
    ),
];

pub(super) const TRUST_ROOT: &str = "trust-root.althing.dev";
/// Ends of the names of Secrets with keys that only sign. Whoever has one can make any credential of its kind.
pub(super) const AUTHORITY_SUFFIXES: [&str; 2] = ["-ca", TRUST_ROOT];
