//! Which calls kube-apiserver makes, and how often. Pure.

use althing_lincheck::rng::Rng;

/// Objects that a client has of each resource.
pub const OBJECTS: u64 = 2;
/// Number of events that share a lease: `defaultLeaseMaxObjectCount` in kube-apiserver's `lease_manager.go`.
pub const OBJECTS_PER_LEASE: u64 = 1_000;
/// What a request writes on average, about.
pub const WRITTEN_BYTES: usize = 1_400;

/// A kind of call. Writes are transactions that compare the object's revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Call {
    /// Reads an object.
    Get,
    /// A consistent list from the apiserver's cache: it reads the present revision, and asks its watch for progress up to there.
    List,
    /// Writes an object again.
    Update,
    /// Writes a new object, with a lease.
    Create,
}

/// A kind of object.
#[derive(Debug)]
pub struct Resource {
    name: &'static str,
    /// Size of an object.
    pub bytes: usize,
    /// Its calls among a hundred. The shares are assumed: those of a quiet cluster, whose nodes and controllers renew their leases.
    calls: &'static [(Call, u64)],
}

const fn resource(name: &'static str, bytes: usize, calls: &'static [(Call, u64)]) -> Resource {
    Resource { name, bytes, calls }
}

/// In the order of their keys.
#[rustfmt::skip]
pub const RESOURCES: [Resource; 6] = [
    resource("configmaps", 3_000, &[(Call::Update, 4), (Call::Get, 2), (Call::List, 1)]),
    resource("endpointslices", 2_000, &[(Call::Update, 4)]),
    resource("events", 800, &[(Call::Create, 8)]),
    resource("leases", 500, &[(Call::Update, 45), (Call::Get, 5)]),
    resource("minions", 5_000, &[(Call::Update, 4), (Call::Get, 2), (Call::List, 1)]),
    resource("pods", 4_000, &[(Call::Update, 15), (Call::Get, 6), (Call::List, 3)]),
];

impl Resource {
    /// The range of its keys: `0` follows `/`.
    pub fn range(&self) -> (String, String) {
        (format!("/registry/{}/", self.name), format!("/registry/{}0", self.name))
    }

    /// The key of an object. No other client changes it.
    pub fn key(&self, client: usize, object: u64) -> String {
        format!("/registry/{}/{client:06}/{object:010}", self.name)
    }

    /// Whether its objects are written again. The others are only created.
    pub fn is_updated(&self) -> bool {
        self.calls.iter().any(|(call, _)| *call == Call::Update)
    }
}

/// The next call, with the position of its resource.
pub fn draw(rng: &mut Rng) -> (usize, Call) {
    let mut ticket = rng.below(100);
    for (at, resource) in RESOURCES.iter().enumerate() {
        for (call, share) in resource.calls {
            if ticket < *share {
                return (at, *call);
            }
            ticket -= share;
        }
    }
    unreachable!("invariant: the shares add up to a hundred")
}

/// Where a keyspace of so many shards is split: between resources, and with more shards than resources also between clients.
pub fn split_keys(shards: usize, clients: usize) -> Vec<String> {
    let count = RESOURCES.len();
    let first_key = |shard: usize| {
        let (resource, rest) = (&RESOURCES[shard * count / shards], shard * count % shards);
        if rest < count {
            resource.range().0
        } else {
            resource.key(clients * rest / shards, shard as u64)
        }
    };
    (1..shards).map(first_key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn four_of_five_calls_write() {
        let mut rng = Rng::new(1);
        let calls = std::iter::repeat_with(|| draw(&mut rng).1).take(10_000);
        let writes = calls.filter(|call| matches!(call, Call::Update | Call::Create)).count();
        assert!((7_800..8_200).contains(&writes), "{writes}");
    }

    #[test]
    fn resources_stay_whole_while_there_are_no_more_shards_than_resources() {
        assert_eq!(split_keys(3, 90), ["/registry/events/", "/registry/minions/"]);
        for shards in 1..=64 {
            assert!(split_keys(shards, 2).is_sorted_by(|one, next| one < next), "{shards}");
        }
    }
}
