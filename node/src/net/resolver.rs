//! Where the names of peers lead.
//!
//! A name is looked up at each connect, because a pod comes back under the same name with another address. Lookups hold up nothing: each
//! has a thread of its own, one at a time for each name, and while a name server does not answer, the addresses that are known from
//! before are tried. The system's resolver cannot be told to give up: it takes up to 40 s with a search list.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::watch;

/// How long a connect waits for a lookup before it tries what is known from before. A name server within a site needs milliseconds.
const PATIENCE: Duration = Duration::from_millis(300);
/// Names that are remembered: more than a cluster has members, with the strangers that call. Beyond it all are forgotten but those
/// whose lookup is under way.
const NAMES_MAX: usize = 1_024;
/// Addresses of one name that are tried: two families, a few interfaces.
const ADDRESSES_MAX: usize = 8;

type Found = Result<Vec<SocketAddr>, String>;

/// What is known of a name.
#[derive(Debug, Default)]
struct Known {
    /// Where the member last answered.
    answered: Option<SocketAddr>,
    /// From where it last called, with the port that it names.
    called: Option<SocketAddr>,
    /// What the last lookup found.
    found: Vec<SocketAddr>,
    /// The latest lookup; its value comes when it ends.
    lookup: Option<watch::Receiver<Option<Found>>>,
}

impl Known {
    fn under_way(&self) -> bool {
        let lookup = self.lookup.as_ref();
        lookup.is_some_and(|lookup| lookup.has_changed().is_ok() && lookup.borrow().is_none())
    }

    /// A lookup may end after the connect that began it gave up.
    fn take_late_answer(&mut self) {
        let answer = self.lookup.as_ref().and_then(|lookup| lookup.borrow().clone());
        if let Some(Ok(found)) = answer {
            self.found = found;
        }
    }

    /// What is worth a try, the likeliest first.
    fn candidates(&self, fresh: &[SocketAddr]) -> Vec<SocketAddr> {
        let known = self.called.iter().chain(&self.answered).chain(&self.found);
        let mut candidates = Vec::new();
        for addr in fresh.iter().chain(known) {
            if !candidates.contains(addr) && candidates.len() < ADDRESSES_MAX {
                candidates.push(*addr);
            }
        }
        candidates
    }
}

/// The names of peers.
#[derive(Debug)]
pub(crate) struct Resolver {
    known: Mutex<BTreeMap<String, Known>>,
    resolve: fn(&str) -> io::Result<Vec<SocketAddr>>,
}

impl Default for Resolver {
    fn default() -> Self {
        Self {
            known: Mutex::default(),
            resolve: althing_admin::dns::resolve,
        }
    }
}

impl Resolver {
    fn known(&self) -> MutexGuard<'_, BTreeMap<String, Known>> {
        self.known.lock()
    }

    /// Addresses of `HOST:PORT`, the likeliest first; at least one.
    ///
    /// # Errors
    /// If the lookup fails, or takes longer than `timeout`, and nothing is known from before.
    pub(crate) async fn addresses(&self, name: &str, timeout: Duration) -> io::Result<Vec<SocketAddr>> {
        if let Ok(addr) = name.parse() {
            return Ok(vec![addr]);
        }
        let (mut lookup, nothing_known) = {
            let mut known = self.known();
            if known.len() >= NAMES_MAX && !known.contains_key(name) {
                known.retain(|_, known| known.under_way());
            }
            let known = known.entry(name.to_owned()).or_default();
            known.take_late_answer();
            let lookup = match &known.lookup {
                Some(lookup) if known.under_way() => lookup.clone(),
                Some(_) | None => known.lookup.insert(self.look_up(name)?).clone(),
            };
            (lookup, known.candidates(&[]).is_empty())
        };
        let patience = if nothing_known { timeout } else { PATIENCE.min(timeout) };
        let fresh = match tokio::time::timeout(patience, lookup.wait_for(Option::is_some)).await {
            Ok(Ok(found)) => found.clone().unwrap_or_else(|| Ok(Vec::new())),
            Ok(Err(_)) => Err("its thread ended early".to_owned()),
            Err(_) => Err("the name server does not answer".to_owned()),
        };
        let mut known = self.known();
        let known = known.entry(name.to_owned()).or_default();
        let candidates = match &fresh {
            Ok(found) => {
                known.found.clone_from(found);
                known.candidates(found)
            }
            Err(_) => known.candidates(&[]),
        };
        match fresh {
            Err(error) if candidates.is_empty() => Err(io::Error::other(format!("cannot look up {name}: {error}"))),
            Ok(_) if candidates.is_empty() => Err(io::Error::other(format!("{name} has no address"))),
            Ok(_) | Err(_) => Ok(candidates),
        }
    }

    /// Threads do not hold up the end of the process, as a runtime's blocking tasks do.
    fn look_up(&self, name: &str) -> io::Result<watch::Receiver<Option<Found>>> {
        let (tell, lookup) = watch::channel(None);
        let (resolve, name) = (self.resolve, name.to_owned());
        std::thread::Builder::new().name("lookup".to_owned()).spawn(move || {
            let found = resolve(&name).map_err(|error| error.to_string());
            // The connect that asked may have given up; the next one finds it.
            tell.send_replace(Some(found));
        })?;
        Ok(lookup)
    }

    /// The member answered there.
    pub(crate) fn answered(&self, name: &str, addr: SocketAddr) {
        if let Some(known) = self.known().get_mut(name) {
            known.answered = Some(addr);
        }
    }

    /// The member that is reached by this name called from `from`. Behind a proxy that leads elsewhere; the handshake tells.
    pub(crate) fn called(&self, name: &str, from: SocketAddr) {
        let port = name.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        let mut known = self.known();
        if let Some(port) = port
            && name.parse::<SocketAddr>().is_err()
            && (known.len() < NAMES_MAX || known.contains_key(name))
        {
            known.entry(name.to_owned()).or_default().called = Some(SocketAddr::new(from.ip(), port));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    const SOON: Duration = Duration::from_secs(10);

    fn addr(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    fn by(resolve: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Resolver {
        Resolver {
            resolve,
            ..Resolver::default()
        }
    }

    #[tokio::test]
    async fn a_fresh_address_comes_first_and_those_known_from_before_follow() {
        let names = by(|_| Ok(vec![addr("10.0.0.1:2380")]));
        names.called("a-1.a:2380", addr("10.0.0.2:41234"));
        let found = names.addresses("a-1.a:2380", SOON).await.unwrap();
        assert_eq!(found, [addr("10.0.0.1:2380"), addr("10.0.0.2:2380")]);
        names.answered("a-1.a:2380", addr("10.0.0.3:2380"));
        let found = names.addresses("a-1.a:2380", SOON).await.unwrap();
        assert_eq!(
            found,
            [addr("10.0.0.1:2380"), addr("10.0.0.2:2380"), addr("10.0.0.3:2380")]
        );
        // An address is what it is.
        assert_eq!(names.addresses("[::1]:5", SOON).await.unwrap(), [addr("[::1]:5")]);
    }

    #[tokio::test]
    async fn a_name_server_that_does_not_answer_is_asked_once_at_a_time_and_known_addresses_go_on() {
        static ASKED: AtomicUsize = AtomicUsize::new(0);
        let names = by(|_| {
            ASKED.fetch_add(1, Ordering::Relaxed);
            loop {
                std::thread::park();
            }
        });
        let moment = Duration::from_millis(10);
        let unknown = names.addresses("a-1.a:2380", moment).await.unwrap_err();
        assert!(unknown.to_string().contains("does not answer"), "{unknown}");
        // On a busy machine the thread that asks may not have run yet.
        let asked = tokio::time::timeout(SOON, async {
            while ASKED.load(Ordering::Relaxed) == 0 {
                tokio::task::yield_now().await;
            }
        });
        asked.await.unwrap();
        names.called("a-1.a:2380", addr("10.0.0.2:41234"));
        for _ in 0..20 {
            let found = names.addresses("a-1.a:2380", moment).await.unwrap();
            assert_eq!(found, [addr("10.0.0.2:2380")]);
        }
        assert_eq!(ASKED.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn strangers_do_not_fill_memory() {
        let names = by(|_| Ok(Vec::new()));
        for number in 0..2 * NAMES_MAX {
            names.called(&format!("x-{number}:1"), addr("10.0.0.2:41234"));
        }
        assert_eq!(names.known().len(), NAMES_MAX);
        assert!(names.addresses("a-1.a:2380", SOON).await.is_err());
        assert!(names.known().len() <= 1);
    }
}
