//! A table for each resource of Kubernetes.

use super::columns::{Column, Of};
use super::{Asked, HISTORY, KEYS, Partition, Source, partitioned};
use crate::decode;
use crate::error::Error;
use crate::filter::{self, Interval, Key, Position};
use crate::store::{Entry, Moment, Store, View, Wanted};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use futures::{StreamExt, TryStreamExt};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// How long the list of resources is kept: a question about the catalog needs it for each table.
const LIST_LIFETIME: Duration = Duration::from_secs(5);
/// Built-in resources without namespaces that may have many objects. For the others, a filter by name alone reads all objects.
const WITHOUT_NAMESPACES: [&str; 3] = ["namespaces", "nodes", "persistentvolumes"];

pub(super) const NAMESPACE: &str = "namespace";
const NAME: &str = "name";
/// The columns that need the object itself, and not only its key.
const OF_OBJECTS: [&str; 4] = ["metadata", "spec", "status", "object"];

/// Where the API server stores some resources under another name than theirs (`SpecialDefaultResourcePrefixes` in its code).
const RENAMED: [(&str, &str); 5] = [
    ("controllers", "replicationcontrollers"),
    ("ingress", "ingresses"),
    ("minions", "nodes"),
    ("services/endpoints", "endpoints"),
    ("services/specs", "services"),
];

/// A kind of objects, and where they are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Resource {
    /// Its name in the plural, as kubectl has it.
    pub(super) name: String,
    /// The group of a custom resource, and of the few others that are stored by group.
    group: Option<String>,
    /// What the keys of its objects begin with.
    folder: String,
    /// Whether its objects may be in namespaces.
    is_namespaced: bool,
}

impl Resource {
    /// The resource that an object belongs to, by its key; `None`: it is no object of Kubernetes.
    pub(super) fn of(registry: &str, key: &str) -> Option<Resource> {
        let path: Vec<&str> = key.strip_prefix(registry)?.split('/').collect();
        let first = path.first()?;
        // A group has the name of a domain.
        let depth = if first.contains('.') || *first == "services" {
            2
        } else {
            1
        };
        let (folder, object) = path.split_at_checked(depth)?;
        let name = *folder.last()?;
        let folder = folder.join("/");
        let renamed = RENAMED.iter().find(|(stored, _)| *stored == folder);
        Some(Resource {
            name: renamed.map_or(name, |(_, name)| *name).to_owned(),
            group: first.contains('.').then(|| (*first).to_owned()),
            folder: format!("{registry}{folder}/"),
            is_namespaced: match object {
                [_] => false,
                [_, _] => true,
                _ => return None,
            },
        })
    }

    /// The resource of this name that every Kubernetes has, also without objects.
    fn built_in(registry: &str, name: &str) -> Option<Resource> {
        let renamed = RENAMED.iter().find(|(_, known)| *known == name);
        decode::is_built_in(name).then(|| Resource {
            name: name.to_owned(),
            group: None,
            folder: format!("{registry}{}/", renamed.map_or(name, |(stored, _)| stored)),
            is_namespaced: !WITHOUT_NAMESPACES.contains(&name),
        })
    }

    /// What the keys of its objects in a namespace begin with.
    pub(super) fn folder_of(&self, namespace: &[u8]) -> Key {
        [self.folder.as_bytes(), namespace, b"/"].concat()
    }

    /// The namespace and the name of an object, by its key.
    pub(super) fn names(&self, key: &[u8]) -> (Option<String>, String) {
        let path = decode::text(key.strip_prefix(self.folder.as_bytes()).unwrap_or(key));
        match path.split_once('/') {
            Some((namespace, name)) => (Some(namespace.to_owned()), name.to_owned()),
            None => (None, path),
        }
    }

    /// The keys of the objects that can pass the filters.
    fn ranges(&self, filters: &[Expr]) -> Vec<Interval<Key>> {
        let all = || vec![Interval::beginning_with(&*self.folder)];
        let named = |column| filter::listed(filters, column);
        let below = |folder: &[u8], names: &[Key]| -> Vec<Interval<Key>> {
            let keys = names.iter().map(|name| [folder, &name[..]].concat());
            keys.map(Interval::one).collect()
        };
        let names = named(NAME);
        if !self.is_namespaced {
            return names.map_or_else(all, |names| below(self.folder.as_bytes(), &names));
        }
        let Some(namespaces) = named(NAMESPACE) else {
            return all();
        };
        let folders = namespaces.iter().map(|namespace| self.folder_of(namespace));
        let ranges = folders.flat_map(|folder| match &names {
            Some(names) => below(&folder, names),
            None => vec![Interval::beginning_with(folder)],
        });
        ranges.collect()
    }
}

/// The tables of resources by their names. Of several resources with one name, all but the first have their group in it too.
fn by_name(resources: impl IntoIterator<Item = Resource>) -> BTreeMap<String, Resource> {
    let (mut tables, mut custom) = (BTreeMap::new(), Vec::new());
    for resource in resources {
        if resource.group.is_some() {
            custom.push(resource);
        } else {
            tables.insert(resource.name.clone(), resource);
        }
    }
    for resource in custom {
        let name = &*resource.name;
        let is_taken = tables.contains_key(name) || [KEYS, HISTORY].contains(&name) || decode::is_built_in(name);
        let name = match &resource.group {
            Some(group) if is_taken => format!("{}.{group}", resource.name),
            Some(_) | None => resource.name.clone(),
        };
        tables.insert(name, resource);
    }
    tables
}

/// The resources that have objects, by the names of their tables.
type List = BTreeMap<String, Resource>;

/// The resource of a table. `NAME.GROUP` names it also if the list has it under its short name.
fn resource_of(list: &List, table: &str) -> Option<Resource> {
    let in_full = || {
        let (name, group) = table.split_once('.')?;
        list.values()
            .find(|resource| resource.name == name && resource.group.as_deref() == Some(group))
    };
    list.get(table).or_else(in_full).cloned()
}

/// The resources of a store.
pub(super) struct Resources {
    store: Arc<Store>,
    /// What all keys of the API server begin with.
    pub(super) registry: Arc<str>,
    /// The last list, and when it was made.
    listed: Mutex<Option<(Instant, Arc<List>)>>,
}

impl fmt::Debug for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Resources").field(&self.registry).finish()
    }
}

impl Resources {
    pub(super) fn new(store: Arc<Store>, registry: &str) -> Self {
        Self {
            store,
            registry: registry.into(),
            listed: Mutex::default(),
        }
    }

    pub(super) async fn has(&self, name: &str) -> Result<bool, Error> {
        Ok(decode::is_built_in(name) || resource_of(self.listed().await?.as_ref(), name).is_some())
    }

    /// Those that have objects now.
    pub(super) async fn listed(&self) -> Result<Arc<List>, Error> {
        let mut listed = self.listed.lock().await;
        if let Some((_, list)) = listed.as_ref().filter(|(made, _)| made.elapsed() < LIST_LIFETIME) {
            return Ok(Arc::clone(list));
        }
        let view = View::of(&self.store);
        let revision = view.newest(&[self.keys()]).await?;
        let list = Arc::new(self.find(&view, revision).await?);
        *listed = Some((Instant::now(), Arc::clone(&list)));
        Ok(list)
    }

    fn keys(&self) -> Interval<Key> {
        Interval::beginning_with(&*self.registry)
    }

    /// Those that have objects at a revision.
    pub(super) async fn find(&self, view: &View, revision: i64) -> Result<List, Error> {
        let resource = |key: &Key| Resource::of(&self.registry, &String::from_utf8_lossy(key));
        let behind = |key: &Key| {
            let end = resource(key).and_then(|resource| Interval::beginning_with(resource.folder).end);
            // A key that is no text may lie behind the folder that it is shown in.
            end.unwrap_or_default().max(key.next())
        };
        let keys = view.first_keys(self.keys(), revision, behind).await?;
        Ok(by_name(keys.iter().filter_map(resource)))
    }

    /// The resource of a table. A built-in one is not looked for, so the user needs no permission for other objects.
    async fn named(&self, name: &str, view: &View, at: Option<Moment>) -> Result<Resource, Error> {
        if let Some(resource) = Resource::built_in(&self.registry, name) {
            return Ok(resource);
        }
        // The present comes first: in the past, another group may have had the short name.
        let mut found = resource_of(self.listed().await?.as_ref(), name);
        if found.is_none() && at.is_some() {
            found = resource_of(&self.find(view, view.at(at, &[]).await?).await?, name);
        }
        found.ok_or_else(|| Error::NoResource(name.to_owned()))
    }
}

/// The objects of a resource.
#[derive(Debug)]
pub(super) struct Objects {
    pub(super) resources: Arc<Resources>,
    pub(super) name: String,
    /// `None`: as they are now.
    pub(super) at: Option<Moment>,
}

/// An object, as far as it is asked for.
pub(super) struct Object {
    namespace: Option<String>,
    name: String,
    mod_revision: i64,
    content: Map<String, Value>,
}

impl Object {
    fn of(resource: &Resource, entry: &Entry) -> Object {
        let (namespace, name) = resource.names(&entry.key);
        Object {
            namespace,
            name,
            mod_revision: entry.mod_revision,
            content: entry.value.as_deref().and_then(decode::object).unwrap_or_default(),
        }
    }

    /// A field of the object as JSON.
    fn field(&self, name: &str) -> Option<String> {
        self.content.get(name).map(Value::to_string)
    }
}

impl Source for Objects {
    type Row = Object;

    const COLUMNS: &'static [Column<Object>] = &[
        Column {
            name: NAMESPACE,
            of: Of::Text(|object| object.namespace.clone()),
        },
        Column {
            name: NAME,
            of: Of::Text(|object| Some(object.name.clone())),
        },
        Column {
            name: "metadata",
            of: Of::Text(|object| object.field("metadata")),
        },
        Column {
            name: "spec",
            of: Of::Text(|object| object.field("spec")),
        },
        Column {
            name: "status",
            of: Of::Text(|object| object.field("status")),
        },
        Column {
            name: "object",
            of: Of::Text(|object| serde_json::to_string(&object.content).ok().filter(|text| text != "{}")),
        },
        Column {
            name: "mod_revision",
            of: Of::Number(|object| Some(object.mod_revision)),
        },
    ];

    fn applied(&self, filter: &Expr) -> TableProviderFilterPushDown {
        filter::narrows(filter, &[NAMESPACE, NAME])
    }

    async fn read(&self, asked: &Asked, view: &Arc<View>) -> Result<Vec<Partition<Object>>, Error> {
        let resource = self.resources.named(&self.name, view, self.at).await?;
        let ranges = resource.ranges(&asked.filters);
        let wanted = Wanted {
            revision: view.at(self.at, &ranges).await?,
            values: asked.any(&OF_OBJECTS),
            limit: asked.limit,
        };
        let read = move |view: &Arc<View>, pieces: &[_]| {
            let resource = resource.clone();
            let objects = move |entries: Vec<Entry>| entries.iter().map(|entry| Object::of(&resource, entry)).collect();
            view.entries(pieces, wanted).map_ok(objects).boxed()
        };
        partitioned(view, ranges, read).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::prelude::{col, lit};

    const REGISTRY: &str = "/registry/";

    fn resource(path: &str) -> Option<Resource> {
        Resource::of(REGISTRY, &format!("{REGISTRY}{path}"))
    }

    #[test]
    fn the_key_of_an_object_says_its_resource() {
        for (path, name, group, folder, is_namespaced) in [
            ("pods/default/web-0", "pods", None, "pods/", true),
            ("minions/node-1", "nodes", None, "minions/", false),
            ("services/specs/default/web", "services", None, "services/specs/", true),
            (
                "services/endpoints/default/web",
                "endpoints",
                None,
                "services/endpoints/",
                true,
            ),
            (
                "example.com/foos/default/a",
                "foos",
                Some("example.com"),
                "example.com/foos/",
                true,
            ),
            (
                "example.com/bars/a",
                "bars",
                Some("example.com"),
                "example.com/bars/",
                false,
            ),
        ] {
            let expected = Resource {
                name: name.to_owned(),
                group: group.map(str::to_owned),
                folder: format!("{REGISTRY}{folder}"),
                is_namespaced,
            };
            assert_eq!(resource(path), Some(expected), "{path}");
        }
        assert_eq!(resource("health"), None);
        assert_eq!(Resource::of(REGISTRY, "compact_rev_key"), None);
    }

    #[test]
    fn a_name_that_is_taken_gets_its_group() {
        let paths = [
            "a.example/services/x/y",
            "b.example/foos/x",
            "c.example/foos/x",
            "d.example/keys/x",
            "services/specs/x/y",
        ];
        let tables = by_name(paths.iter().filter_map(|path| resource(path)));
        let names: Vec<&str> = tables.keys().map(String::as_str).collect();
        assert_eq!(
            names,
            [
                "foos",
                "foos.c.example",
                "keys.d.example",
                "services",
                "services.a.example"
            ]
        );
        assert_eq!(tables["services"].group, None);
    }

    #[test]
    fn filters_of_namespace_and_name_become_ranges_of_keys() {
        let (pods, nodes) = (resource("pods/x/y").unwrap(), resource("minions/x").unwrap());
        let (namespace, name) = (col(NAMESPACE).eq(lit("a")), col(NAME).eq(lit("b")));
        let prefix = |folder: &str| vec![Interval::beginning_with(format!("{REGISTRY}{folder}"))];
        let one = |key: &str| vec![Interval::one(format!("{REGISTRY}{key}").into_bytes())];
        for (resource, filters, expected) in [
            (&pods, vec![], prefix("pods/")),
            (&pods, vec![namespace.clone()], prefix("pods/a/")),
            (&pods, vec![namespace, name.clone()], one("pods/a/b")),
            (&pods, vec![name.clone()], prefix("pods/")),
            (&nodes, vec![name], one("minions/b")),
            (&nodes, vec![col(NAME).gt(lit("b"))], prefix("minions/")),
        ] {
            assert_eq!(resource.ranges(&filters), expected, "{filters:?}");
        }
    }

    #[test]
    fn a_resource_can_always_be_named_with_its_group() {
        let [one, other] = ["/r/a.io/clusters/x", "/r/b.io/clusters/x"].map(|key| Resource::of("/r/", key));
        let list = by_name([one.clone(), other.clone()].into_iter().flatten());
        assert_eq!(resource_of(&list, "clusters"), one);
        assert_eq!(resource_of(&list, "clusters.a.io"), one);
        assert_eq!(resource_of(&list, "clusters.b.io"), other);
        assert_eq!(resource_of(&list, "clusters.c.io"), None);
    }
}
