//! Walks through every order in which the operator, members, clients and people can act while certificates, authorities
//! and their source change, end or get lost: no member and no client ever meets a certificate that it refuses, and every
//! cluster ends with certificates of one authority.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Debug, Formatter};
use std::time::Duration;

use althing_plan::certificates::{
    Authority, AuthorityId, Certificates, Holder, Leaf, Next, Question, Source, Step, Validity, next,
};
use althing_plan::model::Ordinal;

const DAY: Duration = Duration::from_secs(86400);
/// Nothing is due in this world.
const FRESH: Validity = Validity {
    begins: DAY,
    ends: Duration::from_secs(86400 * 3650),
};
const ENDED: Validity = Validity {
    begins: Duration::ZERO,
    ends: DAY,
};
/// People interfere no more when the world has had so many authorities: two in use, and some that come before they have
/// settled.
const AUTHORITIES: u8 = 4;
/// A rotation has five steps, and one may follow another. A world that does not rest after so many never does.
const PATIENCE: usize = 60;

/// Some authorities, one bit each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Set(u8);

impl Set {
    fn of(authorities: impl IntoIterator<Item = u8>) -> Self {
        let bits = authorities.into_iter().map(|authority| 1_u8 << authority);
        Self(bits.fold(0, |all, bit| all | bit))
    }

    fn has(self, authority: u8) -> bool {
        self.0 & (1 << authority) != 0
    }

    fn with(self, authority: u8) -> Self {
        Self(self.0 | (1 << authority))
    }

    fn all(self) -> impl Iterator<Item = u8> {
        (0..8).filter(move |authority| self.has(*authority))
    }
}

impl Debug for Set {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.all()).finish()
    }
}

/// What the files of a member or client hold: the authorities that it accepts, and the one that has signed its own
/// certificate.
type Files = (Set, u8);

/// A member's pod.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Pod {
    Absent,
    /// It has its files, and its process does not run yet.
    Starts(Files),
    Runs(Files),
}

impl Pod {
    fn files(self) -> Option<Files> {
        match self {
            Self::Absent => None,
            Self::Starts(files) | Self::Runs(files) => Some(files),
        }
    }
}

/// What clients use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Clients {
    /// There are none yet.
    Absent,
    /// The operator's Secret for clients.
    Ours(Files),
    /// What a person or cert-manager gives them.
    Others(Files),
}

/// All that have certificates, in the order of [`World::signed`].
static HOLDERS: [Holder; 4] = [
    Holder::Operator,
    Holder::Member(Ordinal(0)),
    Holder::Member(Ordinal(1)),
    Holder::Clients,
];
/// The place of the first member in it.
const MEMBER: usize = 1;
/// The place of clients.
const CLIENTS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct World {
    /// The operator's authorities. Their Secret stays while certificates come from elsewhere.
    current: Option<u8>,
    next: Option<u8>,
    is_asked: bool,
    /// The authority of the certificate from elsewhere; `None`: the operator signs.
    provided: Option<u8>,
    /// The bundle in the Secrets of members and clients.
    trusted: Set,
    /// The authority that has signed each holder's certificate.
    signed: [Option<u8>; 4],
    pods: [Pod; 2],
    clients: Clients,
    /// Authorities that there were so far.
    made: u8,
    /// The certificates of so many of them have ended, and their own.
    ended: u8,
    /// So much was lost at once that some refuse others until all have new files, in whatever order they get them.
    is_harmed: bool,
    /// How often people will interfere.
    interferences: u8,
}

/// What people do, and time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Change {
    /// They ask for another authority.
    Ask,
    /// They delete the Secret with the operator's authorities, ...
    LoseKeys,
    /// ... that of members, ...
    LoseMembers,
    /// ... or that of clients.
    LoseClients,
    /// All certificates end while the operator is away. The next provided one is of another authority.
    End,
    /// They provide a certificate of another authority, or let the operator sign again.
    Provide,
    SignAgain,
}

const ALL: [Change; 7] = [
    Change::Ask,
    Change::LoseKeys,
    Change::LoseMembers,
    Change::LoseClients,
    Change::End,
    Change::Provide,
    Change::SignAgain,
];

fn id(authority: u8) -> AuthorityId {
    AuthorityId(authority.to_string())
}

fn number(id: &AuthorityId) -> u8 {
    id.0.parse().expect("made by `id`")
}

impl World {
    fn new(interferences: u8) -> Self {
        Self {
            current: None,
            next: None,
            is_asked: false,
            provided: None,
            trusted: Set(0),
            signed: [None; 4],
            pods: [Pod::Absent; 2],
            clients: Clients::Absent,
            made: 0,
            ended: 0,
            is_harmed: false,
            interferences,
        }
    }

    /// What a holder reads now.
    fn files(&self, holder: usize) -> Option<Files> {
        Some((self.trusted, self.signed[holder]?))
    }

    /// Whether the members' Secret has certificates of this authority alone.
    fn is_given_out(&self, authority: u8) -> bool {
        let members = &self.signed[MEMBER..CLIENTS];
        members.iter().all(|signer| *signer == Some(authority))
    }

    /// Whether clients use what they can have by now. Time passes only when they do, or when there is nothing for them.
    fn have_clients_followed(&self) -> bool {
        let news = self.files(CLIENTS);
        match (self.clients, self.provided) {
            (Clients::Absent, _) => true,
            (Clients::Ours(files), None) => news.is_none_or(|news| news == files),
            (Clients::Others(_), None) => news.is_none(),
            (Clients::Ours(files), Some(provided)) => {
                !self.is_given_out(provided) && news.is_none_or(|news| news == files)
            }
            (Clients::Others((_, signer)), Some(provided)) => signer == provided || !self.is_given_out(provided),
        }
    }

    fn observe(&self) -> Certificates {
        let valid = |authority: u8| if authority < self.ended { ENDED } else { FRESH };
        let authority = |authority: u8| Authority {
            id: id(authority),
            valid: valid(authority),
        };
        let leaf = |signer: u8| Leaf {
            signer: self.trusted.has(signer).then(|| id(signer)),
            valid: valid(signer),
            is_outdated: self.provided.is_some_and(|provided| provided != signer),
        };
        let week = DAY * 7;
        let (source, holders, clients_follow) = match self.provided {
            None => {
                let source = Source::Operator {
                    current: self.current.map(authority),
                    next: self.next.map(authority),
                    is_asked: self.is_asked,
                };
                (source, &HOLDERS[..], week)
            }
            Some(provided) => {
                let source = Source::Elsewhere {
                    signer: id(provided),
                    also: BTreeSet::new(),
                };
                // As the operator has it: clients of others may have new files already.
                let has_ours = self.signed[CLIENTS].is_some_and(|signer| self.trusted.has(signer));
                let is_known = has_ours || self.is_given_out(provided);
                (
                    source,
                    &HOLDERS[..CLIENTS],
                    if is_known { week } else { Duration::ZERO },
                )
            }
        };
        let holders = holders.iter().zip(self.signed);
        Certificates {
            now: if self.have_clients_followed() { DAY * 9 } else { DAY * 2 },
            source,
            trusted: self.trusted.all().map(id).collect(),
            since: DAY,
            clients_follow,
            holders: holders.map(|(holder, signer)| (*holder, signer.map(leaf))).collect(),
            answers: BTreeMap::new(),
        }
    }

    /// The members that do not say yes.
    fn answer(&self, question: &Question) -> BTreeSet<Ordinal> {
        let says_yes = |pod: &Pod| match pod {
            Pod::Absent => true,
            Pod::Starts(_) => false,
            Pod::Runs((trusted, signer)) => {
                // The operator refuses members as others do.
                let is_accepted = self.trusted.has(*signer) && *signer >= self.ended;
                is_accepted
                    && match question {
                        Question::Accepts(authority) => trusted.has(number(authority)),
                        Question::Shows(authority) => *signer == number(authority),
                    }
            }
        };
        let pods = (0..).map(Ordinal).zip(&self.pods);
        pods.filter(|(_, pod)| !says_yes(pod))
            .map(|(ordinal, _)| ordinal)
            .collect()
    }

    /// The world after the operator's next step; `None` if it waits or is done.
    fn operate(&self) -> Option<Self> {
        let mut state = self.observe();
        let step = loop {
            match next(&state) {
                Next::Take(step) => break step,
                Next::Ask(question) => {
                    let missing = self.answer(&question);
                    assert_eq!(state.answers.insert(question, missing), None, "it was asked before");
                }
                Next::Wait(_) | Next::Done => return None,
            }
        };
        let mut after = *self;
        match step {
            Step::Trust(trusted) | Step::Forget(trusted) => after.trusted = Set::of(trusted.iter().map(number)),
            Step::Sign { signer, holders, .. } => {
                for (holder, signed) in HOLDERS.iter().zip(&mut after.signed) {
                    if holders.contains(holder) {
                        *signed = Some(number(&signer));
                    }
                }
            }
            Step::CreateAuthority => {
                (after.current, after.next, after.is_asked) = (Some(self.made), None, false);
                after.made += 1;
            }
            Step::PrepareAuthority => {
                (after.next, after.is_asked) = (Some(self.made), false);
                after.made += 1;
            }
            Step::SwitchAuthority => after.current = after.next.take(),
        }
        Some(after)
    }

    fn with_pod(&self, at: usize, pod: Pod) -> Self {
        let mut after = *self;
        after.pods[at] = pod;
        after
    }

    /// What clients can use next, as docs/operate/tls.md tells them.
    fn client_files(&self) -> Vec<Clients> {
        let news = self.files(CLIENTS);
        let pods: Vec<Files> = self.pods.iter().filter_map(|pod| pod.files()).collect();
        let uses_ours = matches!(self.clients, Clients::Ours(_));
        match self.provided {
            None => {
                let is_accepted =
                    |signer| self.trusted.has(signer) && pods.iter().all(|(trusted, _)| trusted.has(signer));
                let news = news.filter(|(_, signer)| uses_ours || is_accepted(*signer));
                news.map(Clients::Ours).into_iter().collect()
            }
            Some(provided) => {
                let news = news.filter(|_| uses_ours);
                let is_shown = self.is_given_out(provided) && pods.iter().all(|(_, signer)| *signer == provided);
                let others = is_shown.then(|| Clients::Others((Set::of([provided]), provided)));
                news.map(Clients::Ours).into_iter().chain(others).collect()
            }
        }
    }

    /// What the members' machines and the clients can do next.
    fn lives_on(&self) -> Vec<Self> {
        let mut worlds = Vec::new();
        for (at, pod) in self.pods.into_iter().enumerate() {
            let files = self.files(MEMBER + at);
            let news = files.filter(|files| Some(*files) != pod.files());
            match pod {
                Pod::Absent => worlds.extend(files.map(|files| self.with_pod(at, Pod::Starts(files)))),
                Pod::Starts(old) => {
                    worlds.push(self.with_pod(at, Pod::Runs(old)));
                    worlds.extend(news.map(|files| self.with_pod(at, Pod::Starts(files))));
                }
                Pod::Runs(_) => {
                    worlds.push(self.with_pod(at, Pod::Absent));
                    worlds.extend(news.map(|files| self.with_pod(at, Pod::Runs(files))));
                }
            }
        }
        let clients = self.client_files().into_iter();
        worlds.extend(clients.map(|clients| Self { clients, ..*self }));
        worlds
    }

    /// The world after a change; `None` if there is nothing to change.
    fn changed(&self, change: Change) -> Option<Self> {
        let mut after = *self;
        after.interferences = self.interferences.checked_sub(1)?;
        let is_ours = self.provided.is_none();
        match change {
            Change::Ask if is_ours && !self.is_asked => after.is_asked = true,
            Change::LoseKeys if is_ours && self.current.is_some() => {
                (after.current, after.next, after.is_asked) = (None, None, false);
            }
            Change::LoseMembers if self.signed[MEMBER].is_some() => after.signed[..CLIENTS].fill(None),
            Change::LoseClients if self.signed[CLIENTS].is_some() => after.signed[CLIENTS] = None,
            Change::End if self.made > 0 => {
                (after.ended, after.is_harmed) = (self.made, true);
                if !is_ours {
                    after.provide();
                }
            }
            Change::Provide => after.provide(),
            Change::SignAgain if !is_ours => after.provided = None,
            Change::Ask
            | Change::LoseKeys
            | Change::LoseMembers
            | Change::LoseClients
            | Change::End
            | Change::SignAgain => return None,
        }
        // The operator knows authorities from these two Secrets alone.
        if after.signed.iter().all(Option::is_none) && self.signed != after.signed {
            after.trusted = Set(0);
        }
        after.is_harmed |= after.is_beyond_help();
        Some(after)
    }

    /// A certificate comes from elsewhere, of another authority.
    fn provide(&mut self) {
        self.provided = Some(self.made);
        // Clients have got both authorities first.
        if let Clients::Others((trusted, _)) = &mut self.clients {
            *trusted = trusted.with(self.made);
        }
        self.made += 1;
    }

    /// Whether the Secrets that are left say too little.
    fn is_beyond_help(&self) -> bool {
        let uses_ours = matches!(self.clients, Clients::Ours(_));
        if uses_ours && self.provided.is_some() && self.signed[CLIENTS].is_none() {
            return true;
        }
        let are_new = self.trusted == Set(0) && self.clients == Clients::Absent && self.pods == [Pod::Absent; 2];
        if self.signed[MEMBER].is_some() || are_new {
            return false;
        }
        // The clients' certificate still tells which authority members accept. Its key must be there.
        let signer = self.signed[CLIENTS].filter(|signer| *signer >= self.ended && self.provided.is_none());
        let can_sign = signer.is_some() && [self.current, self.next].contains(&signer);
        !can_sign || matches!(self.clients, Clients::Others(_))
    }

    /// The members and clients that refuse each other now.
    fn refusal(&self) -> Option<(Files, Files)> {
        let members = self.pods.iter().filter_map(|pod| match pod {
            Pod::Runs(files) => Some(*files),
            Pod::Absent | Pod::Starts(_) => None,
        });
        let clients = match self.clients {
            Clients::Absent => None,
            Clients::Ours(files) | Clients::Others(files) => Some(files),
        };
        let accepts = |(trusted, _): Files, (_, signer): Files| trusted.has(signer) && signer >= self.ended;
        let mut met = members.clone().flat_map(|one| {
            let others = members.clone().chain(clients);
            others.flat_map(move |other| [(one, other), (other, one)])
        });
        met.find(|(one, other)| !accepts(*one, *other))
    }

    /// The world a while later, if people do not interfere.
    fn later(&self) -> Self {
        let mut after = self.operate().unwrap_or(*self);
        for at in 0..after.pods.len() {
            if let Some(files) = after.files(MEMBER + at) {
                after.pods[at] = Pod::Runs(files);
            }
        }
        if after.clients != Clients::Absent {
            after.clients = after.client_files().pop().unwrap_or(after.clients);
        }
        after
    }

    /// Whether all holders have certificates of one authority, and accept no other.
    fn is_well(&self) -> bool {
        let holders = if self.provided.is_some() {
            CLIENTS
        } else {
            HOLDERS.len()
        };
        let signer = self.provided.or(self.current.filter(|_| self.next.is_none()));
        signer.is_some_and(|signer| {
            self.trusted == Set::of([signer])
                && signer >= self.ended
                && self.signed[..holders].iter().all(|one| *one == Some(signer))
        }) && self.pods.iter().all(|pod| matches!(pod, Pod::Runs(_)))
            && self.refusal().is_none()
    }
}

/// Every world that can follow from this one, while people make such changes. Each of them ends well.
fn explore(start: World, changes: &[Change]) -> usize {
    let mut seen = BTreeSet::from([start]);
    let mut open = vec![start];
    while let Some(world) = open.pop() {
        let changes = changes.iter().filter(|_| world.made < AUTHORITIES);
        let changed = changes.filter_map(|change| world.changed(*change));
        for after in world.operate().into_iter().chain(world.lives_on()).chain(changed) {
            let refusal = after.refusal().filter(|_| !after.is_harmed);
            assert_eq!(refusal, None, "{world:#?}\nis followed by\n{after:#?}");
            if seen.insert(after) {
                open.push(after);
            }
        }
    }
    // Many lead to the same ones, and none is followed twice.
    let mut well = BTreeSet::new();
    for world in &seen {
        let (mut path, mut now) = (Vec::new(), *world);
        while !well.contains(&now) {
            path.push(now);
            let later = now.later();
            if later == now {
                assert!(now.is_well(), "{world:#?}\nends as\n{now:#?}");
                break;
            }
            assert!(path.len() < PATIENCE, "{world:#?}\nnever rests:\n{now:#?}");
            now = later;
        }
        well.extend(path);
    }
    seen.len()
}

#[test]
fn members_and_clients_never_meet_a_certificate_that_they_refuse() {
    let rotations = [Change::Ask, Change::LoseKeys, Change::LoseMembers];
    let worlds = explore(World::new(3), &rotations);
    assert!(worlds > 10_000, "only {worlds} worlds: most orders are missing");
}

#[test]
fn whatever_ends_or_is_lost_or_comes_from_elsewhere_a_cluster_gets_over_it() {
    let worlds = explore(World::new(2), &ALL);
    assert!(worlds > 10_000, "only {worlds} worlds: most orders are missing");
}

#[test]
fn a_certificate_from_elsewhere_is_shown_when_every_member_accepts_it() {
    let start = World {
        provided: Some(0),
        made: 1,
        ..World::new(2)
    };
    let worlds = explore(start, &ALL);
    assert!(worlds > 5000, "only {worlds} worlds: most orders are missing");
}
