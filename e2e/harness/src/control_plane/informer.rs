//! A client that keeps a cache of objects, by the rules of client-go's reflector: it lists once, and goes on from the last
//! resource version that it has seen. It lists again only if the server says that this version is gone.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::sleep;

use super::cache::{Cache, Event, List, Trouble};
use crate::apiserver::client::{Answer, Client};

/// Pause before a list or a watch: the apiserver is away for seconds, and the processors are needed to start it.
const PAUSE: Duration = Duration::from_millis(100);
/// The HTTP status of a resource version that is compacted.
const GONE: &str = "410 Gone";
/// What the apiserver says of a resource version that it does not have yet.
const TOO_NEW: &str = "Too large resource version";

/// What an informer knows, and how it has come to know that.
#[derive(Default)]
pub(super) struct Known {
    pub(super) cache: Cache,
    /// How often it has listed all objects.
    pub(super) lists: usize,
    /// The last refusal or broken connection, for the text of an error.
    pub(super) refusal: String,
    /// What did not fit. The informer has ended then.
    pub(super) misled: Option<String>,
}

/// What an informer does next.
enum Next {
    List,
    Watch,
    Nothing,
}

/// An informer for the objects below one path.
pub(super) struct Informer {
    client: Client,
    path: String,
    known: Mutex<Known>,
}

/// Lists all objects. `version`: the oldest resource version that will do; empty: what a quorum of the store has.
pub(super) async fn list(client: &Client, path: &str, version: &str) -> Answer<List> {
    client.get(&format!("{path}?resourceVersion={version}")).await
}

impl Informer {
    pub(super) fn new(client: Client, path: String) -> Self {
        Self {
            client,
            path,
            known: Mutex::default(),
        }
    }

    pub(super) fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    /// Lists and watches until something does not fit.
    pub(super) async fn run(self: Arc<Self>) {
        let mut next = Next::List;
        loop {
            next = match next {
                Next::List => self.list().await,
                Next::Watch => self.watch().await,
                Next::Nothing => return,
            };
            sleep(PAUSE).await;
        }
    }

    /// Lists again what it knows, at least as new as that.
    async fn list(&self) -> Next {
        let version = self.known().cache.version().to_string();
        let mut answer = list(&self.client, &self.path, &version).await;
        if answer
            .as_ref()
            .is_err_and(|why| why.contains(GONE) || why.contains(TOO_NEW))
        {
            answer = list(&self.client, &self.path, "").await;
        }
        let mut known = self.known();
        let replaced = match answer {
            Ok(list) => known.cache.replace(list),
            Err(why) => {
                known.refusal = why;
                return Next::List;
            }
        };
        known.lists += 1;
        known.misled = replaced.err();
        if known.misled.is_some() {
            Next::Nothing
        } else {
            Next::Watch
        }
    }

    /// Follows what changes. A watch that breaks off goes on where it was, also with another apiserver.
    async fn watch(&self) -> Next {
        let version = self.known().cache.version();
        let path = format!(
            "{}?watch=true&allowWatchBookmarks=true&resourceVersion={version}",
            self.path
        );
        let mut events = match self.client.events(&path).await {
            Ok(events) => events,
            Err(why) => {
                let is_gone = why.contains(GONE);
                self.known().refusal = why;
                return if is_gone { Next::List } else { Next::Watch };
            }
        };
        loop {
            let event = events.next_as::<Event>().await;
            let mut known = self.known();
            let taken = match event {
                Ok(event) => known.cache.apply(event),
                Err(why) => {
                    known.refusal = why;
                    return Next::Watch;
                }
            };
            match taken {
                Ok(()) => {}
                Err(Trouble::Ended(why)) => {
                    known.refusal = why;
                    return Next::List;
                }
                Err(Trouble::Misled(why)) => {
                    known.misled = Some(why);
                    return Next::Nothing;
                }
            }
        }
    }
}
