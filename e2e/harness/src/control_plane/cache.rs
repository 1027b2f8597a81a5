//! What an informer knows, and whether what it hears fits that. Pure.
//!
//! An informer is misled if a change is missing, comes twice, or is older than what it has. Real ones do not notice: they go on
//! with a wrong cache.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::apiserver::client::Answer;

/// What is read of an object.
#[derive(Clone, PartialEq, Debug, Deserialize)]
pub(super) struct Object {
    metadata: Metadata,
    #[serde(default)]
    data: Value,
}

#[derive(Clone, PartialEq, Debug, Deserialize)]
struct Metadata {
    /// Empty in bookmarks, which have nothing but a resource version.
    #[serde(default)]
    name: String,
    #[serde(default)]
    uid: String,
    #[serde(rename = "resourceVersion", deserialize_with = "number")]
    version: u64,
}

/// Reads a resource version. Clients should not, but these ones have to see whether it goes back.
fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
}

impl Object {
    pub(super) fn version(&self) -> u64 {
        self.metadata.version
    }
}

/// An event of a watch.
#[derive(Debug, Deserialize)]
#[serde(tag = "type", content = "object", rename_all = "UPPERCASE")]
pub(super) enum Event {
    Added(Object),
    Modified(Object),
    Deleted(Object),
    Bookmark(Object),
    Error(Value),
}

/// All objects.
#[derive(Deserialize)]
pub(super) struct List {
    metadata: ListMetadata,
    items: Vec<Object>,
}

#[derive(Deserialize)]
struct ListMetadata {
    #[serde(rename = "resourceVersion", deserialize_with = "number")]
    version: u64,
}

/// Why an informer does not go on with its watch.
#[derive(PartialEq, Debug)]
pub(super) enum Trouble {
    /// The server has ended it, such as because its history is compacted. The informer lists again.
    Ended(String),
    /// The event does not fit what the informer knows.
    Misled(String),
}

/// Objects by name, as of a resource version.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Cache {
    objects: BTreeMap<String, Object>,
    version: u64,
}

impl From<List> for Cache {
    fn from(list: List) -> Self {
        let objects = list.items.into_iter();
        Self {
            objects: objects.map(|object| (object.metadata.name.clone(), object)).collect(),
            version: list.metadata.version,
        }
    }
}

impl Cache {
    /// The resource version that it has everything of.
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// The resource version of each object.
    pub(super) fn versions(&self) -> BTreeMap<String, u64> {
        let objects = self.objects.iter();
        objects.map(|(name, object)| (name.clone(), object.version())).collect()
    }

    /// Whether both have the same objects. The resource version of a list is often a later one than that of its last object.
    pub(super) fn has_objects_of(&self, other: &Self) -> bool {
        self.objects == other.objects
    }

    /// Takes a later list in place of all objects. An error says what has gone back.
    pub(super) fn replace(&mut self, list: List) -> Answer<()> {
        let later = Self::from(list);
        if later.version < self.version {
            return Err(format!(
                "a list has resource version {}, and the informer has seen {}",
                later.version, self.version
            ));
        }
        for (name, object) in &later.objects {
            let before = self.objects.get(name).map_or(0, Object::version);
            if object.version() < before {
                return Err(format!("{name} is listed at {}, and was at {before}", object.version()));
            }
        }
        *self = later;
        Ok(())
    }

    /// Takes the next event of a watch that began at the cache's resource version.
    pub(super) fn apply(&mut self, event: Event) -> Result<(), Trouble> {
        match event {
            Event::Error(status) => return Err(Trouble::Ended(status.to_string())),
            Event::Bookmark(object) => {
                if object.version() < self.version {
                    return Err(self.misled("a bookmark", &object));
                }
                self.version = object.version();
            }
            Event::Added(object) => {
                self.admit("added", &object, false)?;
                self.objects.insert(object.metadata.name.clone(), object);
            }
            Event::Modified(object) => {
                self.admit("modified", &object, true)?;
                self.objects.insert(object.metadata.name.clone(), object);
            }
            Event::Deleted(object) => {
                self.admit("deleted", &object, true)?;
                self.objects.remove(&object.metadata.name);
            }
        }
        Ok(())
    }

    /// Checks a change, which brings the cache to its resource version. `is_known`: whether the object was there before.
    fn admit(&mut self, what: &str, object: &Object, is_known: bool) -> Result<(), Trouble> {
        if object.version() <= self.version || self.objects.contains_key(&object.metadata.name) != is_known {
            return Err(self.misled(what, object));
        }
        self.version = object.version();
        Ok(())
    }

    fn misled(&self, what: &str, Object { metadata, .. }: &Object) -> Trouble {
        let before = self.objects.get(&metadata.name).map(Object::version);
        Trouble::Misled(format!(
            "{:?} is {what} at {}, and the informer has everything up to {}, with the object at {before:?}",
            metadata.name, metadata.version, self.version
        ))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(name: &str, version: u64) -> Value {
        json!({"metadata": {"name": name, "uid": name, "resourceVersion": version.to_string()}, "data": {"value": "v"}})
    }

    fn list(version: u64, items: &[Value]) -> List {
        let list = json!({"metadata": {"resourceVersion": version.to_string()}, "items": items});
        serde_json::from_value(list).unwrap()
    }

    fn event(kind: &str, object: Value) -> Event {
        serde_json::from_value(json!({"type": kind, "object": object})).unwrap()
    }

    #[test]
    fn a_list_and_the_changes_after_it_are_what_a_later_list_shows() {
        let mut cache = Cache::default();
        cache.replace(list(5, &[object("a", 3), object("b", 5)])).unwrap();
        for (kind, object) in [
            ("ADDED", object("c", 6)),
            ("MODIFIED", object("a", 8)),
            ("DELETED", object("b", 9)),
            ("BOOKMARK", json!({"metadata": {"resourceVersion": "12"}})),
        ] {
            cache.apply(event(kind, object)).unwrap();
        }
        assert_eq!(cache, Cache::from(list(12, &[object("a", 8), object("c", 6)])));
    }

    #[test]
    fn what_is_missing_comes_twice_or_goes_back_misleads() {
        let mut cache = Cache::default();
        cache.replace(list(5, &[object("a", 5)])).unwrap();
        for (kind, object) in [
            ("ADDED", object("a", 6)),
            ("MODIFIED", object("b", 6)),
            ("DELETED", object("b", 6)),
            ("MODIFIED", object("a", 5)),
            ("BOOKMARK", json!({"metadata": {"resourceVersion": "4"}})),
        ] {
            let trouble = cache.apply(event(kind, object)).unwrap_err();
            assert!(matches!(trouble, Trouble::Misled(_)), "{trouble:?}");
        }
        assert!(cache.replace(list(4, &[])).is_err());
        assert!(cache.replace(list(6, &[object("a", 4)])).is_err());
        let ended = cache.apply(event("ERROR", json!({"code": 410})));
        assert_eq!(ended, Err(Trouble::Ended(r#"{"code":410}"#.to_owned())));
        cache.replace(list(6, &[])).unwrap();
    }
}
