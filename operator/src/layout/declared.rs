//! What the operator keeps of every layout, from its watch.

use althing_crds::names;
use althing_plan::Reason;
use althing_plan::layout::ownership::LayoutClaim;
use kube::ResourceExt;
use kube::api::DynamicObject;

use crate::runtime::watch_store::Summary;

/// Only these few fields are read, so that a layout written for a newer operator keeps its keyspace and port, and never stops the
/// work on its cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeclaredLayout {
    pub(crate) claim: LayoutClaim,
    pub(crate) has_service: bool,
    /// Whether its own reconciliation writes its Secret, and not that of its cluster.
    pub(crate) keeps_secret: bool,
    /// Its keyspace is, or was, another layout's.
    pub(crate) is_refused: bool,
    /// From its status.
    pub(crate) tenant_uid: Option<String>,
    /// The reason of its condition `Ready`, if that is one of [`UNBOUND`] or [`NOT_CREATED`].
    pub(crate) obstacle: Option<Reason>,
}

/// The keyspace of its name, if there is one, is not its tenant's.
const UNBOUND: [Reason; 3] = [Reason::TenantDeleted, Reason::TenantNotFound, Reason::TenantDiffers];
/// If its keyspace is absent, it stays so.
const NOT_CREATED: [Reason; 7] = [
    Reason::Restoring,
    Reason::RestoreFailed,
    Reason::Refused,
    Reason::ClientCARefused,
    Reason::PortTaken,
    Reason::NameTaken,
    Reason::Invalid,
];

impl DeclaredLayout {
    pub(crate) fn is_unbound(&self) -> bool {
        self.obstacle.is_some_and(|reason| UNBOUND.contains(&reason))
    }
}

impl Summary for DeclaredLayout {
    type Object = DynamicObject;

    fn of(layout: &DynamicObject) -> Option<(String, Self)> {
        let (spec, status) = (&layout.data["spec"], &layout.data["status"]);
        let is_refused = status["refusedTenant"].is_string() && spec["tenantUID"].is_null();
        let born = layout.metadata.creation_timestamp.as_ref();
        let claim = LayoutClaim {
            layout: layout.name_any(),
            uid: layout.uid().unwrap_or_default(),
            // It does not become the oldest when the owner is recreated.
            born: if is_refused {
                i64::MAX
            } else {
                born.map_or(0, |born| born.0.as_second())
            },
            keyspace: spec["keyspace"].as_str().unwrap_or(names::DEFAULT_KEYSPACE).to_owned(),
            port: spec["port"].as_u64().and_then(|port| u16::try_from(port).ok()),
        };
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let ready = conditions.find(|condition| condition["type"] == "Ready");
        let summary = Self {
            claim,
            is_refused,
            has_service: spec["service"].is_object(),
            keeps_secret: spec["service"].is_object() || status["admitsClusterClients"].is_boolean(),
            tenant_uid: status["tenantUID"].as_str().map(str::to_owned),
            obstacle: ready.and_then(|ready| {
                UNBOUND
                    .into_iter()
                    .chain(NOT_CREATED)
                    .find(|reason| ready["reason"] == reason.word())
            }),
        };
        Some((
            status["movedTo"]
                .as_str()
                .or(spec["clusterRef"]["name"].as_str())?
                .to_owned(),
            summary,
        ))
    }
}
