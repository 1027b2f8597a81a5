//! A mix of calls on a single resource. No benchmark uses it; programs written against release 50847b46 may.
#![allow(deprecated, reason = "its items use each other")]

use std::collections::BTreeMap;

use althing_lincheck::rng::Rng;

/// Number of objects that a client has on average, and most objects in a page of a list. As in the tests that `SHARES` are
/// from.
const OBJECTS: usize = 10;
/// Begins the keys of all objects.
#[deprecated(since = "0.1.1", note = "the benchmark has several resources: see `Resource::range`")]
pub const PREFIX: &str = "/registry/pods/";
/// The end of their range: `0` follows `/`.
#[deprecated(since = "0.1.1", note = "the benchmark has several resources: see `Resource::range`")]
pub const PREFIX_END: &str = "/registry/pods0";
/// Digits of a client's number and of an object's number in a key, which is then as long as those of etcd's `benchmark`.
const CLIENT_DIGITS: usize = 6;
const OBJECT_DIGITS: usize = 10;

/// A kind of call. All writes are transactions that compare the object's revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Call {
    Get,
    List,
    Update,
    Create,
    Delete,
}

/// Calls of each kind among two hundred: how etcd 3.7.0 imitates Kubernetes in its robustness tests
/// (`tests/robustness/traffic/kubernetes.go`), where as many loops read as write.
const SHARES: [(Call, u64); 5] = [
    (Call::Get, 15),
    (Call::List, 85),
    (Call::Update, 90),
    (Call::Create, 5),
    (Call::Delete, 5),
];

/// The next request of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[deprecated(since = "0.1.1", note = "the benchmark has several resources: see `Call`")]
pub enum Request {
    /// Reads an object.
    Get {
        /// The object.
        object: u64,
    },
    /// Reads a page of all objects of the client.
    List {
        /// Where it begins.
        page: Page,
    },
    /// Writes a new object.
    Create {
        /// The object.
        object: u64,
    },
    /// Writes an object that nothing has changed since this revision.
    Update {
        /// The object.
        object: u64,
        /// Revision of its last change.
        revision: i64,
    },
    /// Deletes an object that nothing has changed since this revision.
    Delete {
        /// The object.
        object: u64,
        /// Revision of its last change.
        revision: i64,
    },
}

/// Where a page of a list begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[deprecated(since = "0.1.1", note = "the benchmark has several resources: see `Call::List`")]
pub struct Page {
    /// Its first object, or the next one that there is.
    pub first: u64,
    /// The revision of the whole list; 0 for the newest.
    pub revision: i64,
}

/// What a client knows of its objects. No other client changes them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[deprecated(since = "0.1.1", note = "the benchmark has several resources: see `draw`")]
pub struct Objects {
    /// The revision of the last change of each.
    known: BTreeMap<u64, i64>,
    /// The number of the next new object.
    next: u64,
    /// The rest of a list.
    page: Option<Page>,
}

impl Objects {
    /// Takes in that an object was changed at this revision.
    pub fn learn(&mut self, object: u64, revision: i64) {
        self.known.insert(object, revision);
        self.next = self.next.max(object + 1);
    }

    /// Whether there are so few that every write creates one.
    pub fn are_few(&self) -> bool {
        self.known.len() < OBJECTS / 2
    }

    /// Creates an object.
    pub fn create(&self) -> Request {
        Request::Create { object: self.next }
    }

    /// The next request. The answer to the one before must be known ([`Objects::answered`]).
    pub fn next_request(&mut self, rng: &mut Rng) -> Request {
        if let Some(page) = self.page.take() {
            return Request::List { page };
        }
        let drawn = draw(rng);
        let call = match drawn {
            Call::Get | Call::List => drawn,
            Call::Update | Call::Create | Call::Delete if self.are_few() => Call::Create,
            Call::Update | Call::Create | Call::Delete if self.known.len() > OBJECTS * 3 / 2 => Call::Delete,
            Call::Update | Call::Create | Call::Delete => drawn,
        };
        let any = rng.below(self.known.len() as u64) as usize;
        let any = self
            .known
            .iter()
            .nth(any)
            .map(|(object, revision)| (*object, *revision));
        match (call, any) {
            (Call::List, _) => Request::List { page: Page::default() },
            (Call::Create, _) | (_, None) => self.create(),
            (Call::Get, Some((object, _))) => Request::Get { object },
            (Call::Update, Some((object, revision))) => Request::Update { object, revision },
            (Call::Delete, Some((object, revision))) => Request::Delete { object, revision },
        }
    }

    /// Takes in the answer to a request: its revision, and of a page the object that the next page begins with.
    pub fn answered(&mut self, request: Request, revision: i64, next_page: Option<u64>) {
        match request {
            Request::Get { .. } => {}
            Request::List { page } => {
                self.page = next_page.map(|first| Page {
                    first,
                    revision: if page.revision == 0 { revision } else { page.revision },
                });
            }
            Request::Create { object } | Request::Update { object, .. } => self.learn(object, revision),
            Request::Delete { object, .. } => {
                self.known.remove(&object);
            }
        }
    }
}

fn draw(rng: &mut Rng) -> Call {
    let mut ticket = rng.below(SHARES.iter().map(|(_, share)| share).sum());
    for (call, share) in SHARES {
        if ticket < share {
            return call;
        }
        ticket -= share;
    }
    unreachable!("invariant: a ticket is below the sum of all shares")
}

/// The key of an object.
#[deprecated(since = "0.1.1", note = "the benchmark has several resources: see `Resource::key`")]
pub fn key(client: usize, object: u64) -> String {
    format!("{PREFIX}{client:0CLIENT_DIGITS$}/{object:0OBJECT_DIGITS$}")
}

/// The end of the range of a client's keys.
#[deprecated(since = "0.1.1", note = "the benchmark has several resources: see `Resource::range`")]
pub fn end(client: usize) -> String {
    format!("{PREFIX}{client:0CLIENT_DIGITS$}0")
}

/// The client and the object of a key.
#[deprecated(since = "0.1.1", note = "the benchmark has several resources: see `Resource::key`")]
pub fn parse(key: &[u8]) -> Option<(usize, u64)> {
    let (client, object) = std::str::from_utf8(key).ok()?.strip_prefix(PREFIX)?.split_once('/')?;
    Some((client.parse().ok()?, object.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::KEY_BYTES;

    #[test]
    fn keys_are_as_long_as_those_of_other_cases_and_lie_in_their_ranges() {
        let key = key(7, 42);
        assert_eq!((key.len(), parse(key.as_bytes())), (KEY_BYTES, Some((7, 42))));
        assert!(key.as_str() > PREFIX && key < end(7) && end(7).as_str() < PREFIX_END);
        assert_eq!(parse(b"/registry/pods/other"), None);
    }

    #[test]
    fn a_client_keeps_about_ten_objects_and_mostly_updates_and_lists() {
        let (mut objects, mut rng) = (Objects::default(), Rng::new(1));
        let [mut updates, mut lists] = [0, 0];
        for revision in 1..=10_000 {
            let request = objects.next_request(&mut rng);
            match request {
                Request::Update { object, revision } => {
                    updates += 1;
                    assert_eq!(objects.known.get(&object), Some(&revision));
                }
                Request::List { .. } => lists += 1,
                Request::Get { .. } | Request::Create { .. } | Request::Delete { .. } => {}
            }
            objects.answered(request, revision, None);
            assert!(objects.known.len() <= OBJECTS * 3 / 2 + 1, "{objects:?}");
        }
        assert!(!objects.are_few());
        assert!(updates > 4_000 && lists > 4_000, "{updates} updates, {lists} lists");
    }

    #[test]
    fn all_pages_of_a_list_have_the_revision_of_the_first() {
        let (mut objects, mut rng) = (Objects::default(), Rng::new(1));
        let first = Request::List { page: Page::default() };
        objects.answered(first, 7, Some(10));
        let second = objects.next_request(&mut rng);
        let page = |first| Request::List {
            page: Page { first, revision: 7 },
        };
        assert_eq!(second, page(10));
        objects.answered(second, 9, Some(20));
        let third = objects.next_request(&mut rng);
        assert_eq!(third, page(20));
        objects.answered(third, 9, None);
        assert_eq!(objects.page, None);
    }
}
