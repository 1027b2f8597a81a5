//! What the operator keeps of every layout, from its watch.

use althing_crds::names;
use althing_plan::layout::ownership::LayoutClaim;
use kube::ResourceExt;
use kube::api::DynamicObject;

use crate::watch_store::Summary;

/// Only these few fields are read, so that a layout written for a newer operator keeps its keyspace and port, and never stops the
/// work on its cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeclaredLayout {
    pub(crate) claim: LayoutClaim,
    pub(crate) has_service: bool,
}

impl Summary for DeclaredLayout {
    type Object = DynamicObject;

    fn of(layout: &DynamicObject) -> Option<(String, Self)> {
        let spec = &layout.data["spec"];
        let born = layout.metadata.creation_timestamp.as_ref();
        let claim = LayoutClaim {
            layout: layout.name_any(),
            uid: layout.uid().unwrap_or_default(),
            born: born.map_or(0, |born| born.0.as_second()),
            keyspace: spec["keyspace"].as_str().unwrap_or(names::DEFAULT_KEYSPACE).to_owned(),
            port: spec["port"].as_u64().and_then(|port| u16::try_from(port).ok()),
        };
        let has_service = spec["service"].is_object();
        Some((
            spec["clusterRef"]["name"].as_str()?.to_owned(),
            Self { claim, has_service },
        ))
    }
}
