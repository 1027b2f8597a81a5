use super::*;
use althing_routing::replicas::member_info::MemberInfo;
use std::collections::BTreeSet;

/// Members m0, m1 and so on.
fn initial(count: usize) -> InitialCluster {
    let members = (0..count).map(|number| (name(number), format!("{}:2380", name(number))));
    InitialCluster {
        members: members.collect(),
        token: "etcd-cluster".to_owned(),
    }
}

fn name(number: usize) -> String {
    format!("m{number}")
}

/// m0, as member 1.
const OWN: Own<'static> = Own {
    name: "m0",
    member: MemberId(1),
    holds: None,
    listened: true,
    is_pledged: false,
    stops_waiting: false,
    listed_ids: &BTreeMap::new(),
};

/// A member that founds a cluster and holds no first log yet.
const FREE: Place = Place::Founds(None);

fn seen(standings: &[(usize, u64, Place)]) -> Seen {
    let standings = standings.iter().map(|(number, member, place)| {
        let standing = Standing {
            member: MemberId(*member),
            place: *place,
        };
        (name(*number), standing)
    });
    standings.collect()
}

/// What m0 is to hold.
fn planned(initial: &InitialCluster, seen: &Seen) -> Plan {
    let decision = decide(initial, OWN, seen);
    let Decision::Hold(plan) = decision else {
        panic!("{decision:?}");
    };
    plan
}

#[test]
fn all_founders_hold_the_same_first_log() {
    let initial = initial(3);
    let plan = planned(&initial, &seen(&[(1, 2, FREE), (2, 3, FREE)]));
    let second = Own {
        name: "m1",
        member: MemberId(2),
        ..OWN
    };
    let same = decide(&initial, second, &seen(&[(0, 1, FREE), (2, 3, FREE)]));
    assert_eq!(same, Decision::Hold(plan.clone()));
    let infos = plan.founders.iter().map(|(_, context)| MemberInfo::decode(context));
    let expected = (0..3).map(|number| MemberInfo {
        name: name(number),
        peer_address: format!("{}:2380", name(number)),
        ..MemberInfo::default()
    });
    assert!(infos.eq(expected), "{plan:?}");
    let token = InitialCluster {
        token: "another".to_owned(),
        ..initial
    };
    let other = planned(&token, &seen(&[(1, 2, FREE), (2, 3, FREE)]));
    assert_ne!(other.cluster, plan.cluster);
}

#[test]
fn a_node_waits_until_all_listed_members_have_answered() {
    let holds = Own { holds: Some(5), ..OWN };
    let table = [
        (OWN, seen(&[]), vec!["m1", "m2"]),
        (OWN, seen(&[(1, 2, FREE)]), vec!["m2"]),
        // m1 may have begun the cluster whose first log is here.
        (holds, seen(&[(2, 3, Place::Cluster(7))]), vec!["m1"]),
    ];
    for (own, seen, missing) in table {
        let missing = missing.into_iter().map(str::to_owned).collect();
        assert_eq!(decide(&initial(3), own, &seen), Decision::Wait(missing));
    }
}

#[test]
fn a_founder_begins_once_all_hold_the_same_first_log_and_follows_one_that_has_begun() {
    let three = initial(3);
    let cluster = planned(&three, &seen(&[(1, 2, FREE), (2, 3, FREE)])).cluster;
    let own = Own {
        holds: Some(cluster),
        ..OWN
    };
    let (same, other, begun) = (
        Place::Founds(Some(cluster)),
        Place::Founds(Some(7)),
        Place::Cluster(cluster),
    );
    let agree = |others: &[usize]| Decision::Agree(others.iter().map(|other| name(*other)).collect());
    let table = [
        (seen(&[(1, 2, same), (2, 3, FREE)]), agree(&[2])),
        (seen(&[(1, 2, other), (2, 3, Place::Waits)]), agree(&[1, 2])),
        (seen(&[(1, 2, same), (2, 3, same)]), Decision::Found(cluster)),
        (seen(&[(1, 2, same), (2, 3, begun)]), Decision::Found(cluster)),
        // Whether the third one is away, or has another volume.
        (seen(&[(2, 3, begun)]), Decision::Found(cluster)),
        (seen(&[(1, 9, FREE), (2, 3, begun)]), Decision::Found(cluster)),
    ];
    for (seen, decision) in table {
        assert_eq!(decide(&three, own, &seen), decision, "{seen:?}");
    }
}

#[test]
fn a_new_volume_founds_nothing_beside_a_cluster_that_is_there() {
    let late = Decision::Late {
        name: name(1),
        cluster: 7,
    };
    let there = (1, 2, Place::Cluster(7));
    for others in [seen(&[there, (2, 3, FREE)]), seen(&[there])] {
        assert_eq!(decide(&initial(3), OWN, &others), late);
    }
}

#[test]
fn a_node_listens_before_it_does_anything_but_follow() {
    let own = Own {
        holds: Some(7),
        listened: false,
        ..OWN
    };
    for place in [FREE, Place::Founds(Some(7)), Place::Cluster(8)] {
        let others = seen(&[(1, 2, place), (2, 3, place)]);
        assert_eq!(decide(&initial(3), own, &others), Decision::Listen);
    }
    let begun = seen(&[(1, 2, Place::Cluster(7))]);
    assert_eq!(decide(&initial(3), own, &begun), Decision::Found(7));
}

#[test]
fn two_names_for_one_member_are_a_mistake_in_the_list() {
    let twice = decide(&initial(3), OWN, &seen(&[(1, 2, FREE), (2, 1, FREE)]));
    assert_eq!(twice, Decision::Twice(name(0), name(2)));
}

/// Random lives of each kind. The proofs hold for any number; this one takes no time that a person notices.
fn seeds() -> std::ops::Range<u64> {
    0..althing_search::cases(300).into()
}

/// What is at an address of the list.
struct Machine {
    /// Its list.
    initial: InitialCluster,
    /// Its volume: the member, the cluster whose first log it holds, and the one that it names.
    member: MemberId,
    holds: Option<u64>,
    cluster: Option<u64>,
    is_pledged: bool,
    proposal: Option<u64>,
    runs: bool,
    /// What the process has heard since it began.
    seen: Seen,
}

/// Members that start, crash and lose their volumes in any order.
struct World {
    machines: Vec<Machine>,
    /// The founders that each first log names.
    plans: BTreeMap<u64, BTreeSet<MemberId>>,
    /// Clusters that a volume names, or named.
    founded: BTreeSet<u64>,
    lost: BTreeSet<MemberId>,
    /// Clusters that have acknowledged a write, each time with the members that have it.
    served: BTreeSet<(u64, BTreeSet<MemberId>)>,
    /// Where members that run elsewhere look for a member of their cluster.
    sought: Option<usize>,
    /// A rule is broken: every member counts as a founder that agrees.
    careless: bool,
    /// A majority does not wait for the others.
    stops_waiting: bool,
    random: u64,
}

impl World {
    fn new(count: usize, seed: u64) -> Self {
        let machines = (0..count).map(|number| Machine {
            initial: initial(count),
            member: MemberId(number as u64 + 1),
            holds: None,
            cluster: None,
            is_pledged: false,
            proposal: None,
            runs: false,
            seen: Seen::new(),
        });
        Self {
            machines: machines.collect(),
            plans: BTreeMap::new(),
            founded: BTreeSet::new(),
            lost: BTreeSet::new(),
            served: BTreeSet::new(),
            sought: None,
            careless: false,
            stops_waiting: false,
            random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
        }
    }

    /// A number below `end` (xorshift).
    fn draw(&mut self, end: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random >> 33) as usize % end
    }

    fn start(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        // A process that hears that its volume is a new one ends before others count on it.
        let ends = machine.cluster.is_none() && self.sought == Some(at);
        if !machine.runs && !ends {
            machine.runs = true;
            machine.seen.clear();
        }
    }

    fn restart(&mut self, at: usize, initial: &InitialCluster) {
        let machine = &mut self.machines[at];
        machine.runs = false;
        machine.initial = initial.clone();
        self.start(at);
    }

    fn lose(&mut self, at: usize) {
        let new = MemberId((self.machines.len() + self.lost.len() + 1) as u64);
        let machine = &mut self.machines[at];
        machine.runs = false;
        (machine.holds, machine.cluster) = (None, None);
        self.lost.insert(std::mem::replace(&mut machine.member, new));
    }

    fn ask(&mut self, from: usize, to: usize) {
        let (asks, asked) = (&self.machines[from], &self.machines[to]);
        if from != to && asks.runs && asked.runs {
            let standing = Standing {
                member: asked.member,
                place: asked
                    .cluster
                    .map_or(Place::Founds(asked.holds.or(asked.proposal)), Place::Cluster),
            };
            self.machines[from].seen.insert(name(to), standing);
        }
    }

    /// A member calls the others of its cluster, also those that it cannot be reached from.
    fn call(&mut self, from: usize, to: usize) {
        let caller = &self.machines[from];
        let cluster = caller.cluster.filter(|_| caller.runs);
        let called = &mut self.machines[to];
        if called.runs && called.cluster.is_none() && cluster.is_some() && called.holds == cluster {
            called.cluster = cluster;
        }
    }

    fn decide(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        if !machine.runs || machine.cluster.is_some() {
            return;
        }
        let mut seen = machine.seen.clone();
        if self.careless {
            seen.values_mut()
                .for_each(|standing| standing.place = Place::Founds(machine.holds));
        }
        let own = Own {
            name: &name(at),
            member: machine.member,
            holds: machine.holds,
            is_pledged: machine.is_pledged,
            stops_waiting: self.stops_waiting,
            ..OWN
        };
        machine.proposal = None;
        match decide(&machine.initial, own, &seen) {
            Decision::Propose(proposal) => machine.proposal = Some(proposal),
            Decision::Hold(plan) => {
                machine.is_pledged = !plan.absent.is_empty();
                machine.holds = Some(plan.cluster);
                let founders = plan.founders.iter().map(|(member, _)| *member).collect();
                self.plans.insert(plan.cluster, founders);
            }
            Decision::Found(cluster) => {
                assert_eq!(machine.holds, Some(cluster), "the first log is there");
                machine.cluster = Some(cluster);
                self.founded.insert(cluster);
            }
            Decision::Wait(_)
            | Decision::KeepPledge
            | Decision::Listen
            | Decision::Agree(_)
            | Decision::Late { .. }
            | Decision::Twice(..) => {}
        }
    }

    /// Asks all others in one moment, and decides.
    fn round(&mut self, at: usize) {
        self.machines[at].seen.clear();
        (0..self.machines.len()).for_each(|other| self.ask(at, other));
        self.decide(at);
    }

    /// These run for a while: long enough to hold a first log, to begin, and to follow.
    fn settle(&mut self, machines: &[usize]) {
        for _ in 0..3 {
            machines.iter().for_each(|at| self.start(*at));
            machines.iter().for_each(|at| self.round(*at));
        }
    }

    /// Every cluster with a majority of its founders acknowledges a write. Returns whether one does although another has data that is not
    /// lost.
    fn serve(&mut self) -> bool {
        let mut second = false;
        for cluster in &self.founded {
            let founders = &self.plans[cluster];
            let here = self
                .machines
                .iter()
                .filter(|machine| machine.runs && machine.cluster == Some(*cluster));
            let here: BTreeSet<MemberId> = here.map(|machine| machine.member).collect();
            assert!(here.is_subset(founders), "a member founds what it is part of");
            if here.len() * 2 > founders.len() {
                let mut others = self.served.iter().filter(|(other, _)| other != cluster);
                second |= others.any(|(_, members)| !members.is_subset(&self.lost));
                self.served.insert((*cluster, here));
            }
        }
        second
    }

    /// Lives through many events, with answers as old as the process that asked for them; says whether a second cluster has served beside the
    /// first.
    fn live(&mut self, loses: bool) -> bool {
        let count = self.machines.len();
        (0..600).any(|_| {
            let (event, at, other) = (self.draw(100), self.draw(count), self.draw(count));
            match event {
                0..12 => self.start(at),
                12..14 => self.machines[at].runs = false,
                14 if loses => self.lose(at),
                15..70 => self.ask(at, other),
                70..88 => self.decide(at),
                88..90 => self.call(at, other),
                _ => return self.serve(),
            }
            false
        })
    }

    /// How many volumes name a cluster.
    fn begun(&self) -> usize {
        let begun = self.machines.iter().filter(|machine| machine.cluster.is_some());
        begun.count()
    }

    /// All clusters that volumes name now; `None` stands for those that name none.
    fn clusters(&self) -> BTreeSet<Option<u64>> {
        self.machines.iter().map(|machine| machine.cluster).collect()
    }
}

#[test]
fn no_order_of_starts_crashes_and_lost_volumes_makes_two_clusters_that_serve() {
    for count in [1, 2, 3, 5] {
        for seed in seeds() {
            let mut world = World::new(count, seed);
            assert!(!world.live(true), "{count} members, seed {seed}");
        }
    }
    for careless in [false, true] {
        let mut world = World::new(3, 0);
        world.settle(&[0, 1, 2]);
        assert!(!world.serve());
        world.lose(0);
        world.lose(1);
        world.careless = careless;
        world.settle(&[0, 1]);
        assert_eq!(
            world.serve(),
            careless,
            "the model notices a broken rule, and only that"
        );
    }
}

#[test]
fn members_that_keep_their_volumes_form_one_cluster_however_they_start() {
    for seed in seeds() {
        let mut world = World::new(3, seed);
        world.live(false);
        world.settle(&[0, 1, 2]);
        assert_eq!((world.founded.len(), world.clusters().len()), (1, 1), "seed {seed}");
        assert!(!world.clusters().contains(&None), "seed {seed}");
    }
}

#[test]
fn a_cluster_that_has_changed_its_members_gets_no_second_one_while_it_calls_a_listed_address() {
    for seed in seeds() {
        let mut world = World::new(3, seed);
        world.settle(&[0, 1, 2]);
        // Clients have added members elsewhere, and removed all listed ones but this. The volumes of those were emptied.
        let kept = world.draw(3);
        world.sought = Some(kept);
        (0..3).filter(|at| *at != kept).for_each(|at| world.lose(at));
        world.live(true);
        assert_eq!(world.founded.len(), 1, "seed {seed}");
    }
    let mut world = World::new(3, 0);
    world.settle(&[0, 1, 2]);
    (0..3).for_each(|at| world.lose(at));
    world.settle(&[0, 1, 2]);
    assert_eq!(world.founded.len(), 2, "without calls there is a second one");
}

#[test]
fn members_with_different_lists_found_nothing_that_the_right_list_does_not_mend() {
    let token = InitialCluster {
        token: "another".to_owned(),
        ..initial(3)
    };
    let mut spelling = initial(3);
    spelling.members.insert(name(1), "10.0.0.2:2380".to_owned());
    let lists = [initial(3), token, spelling, initial(4)];
    for seed in seeds() {
        let mut world = World::new(3, seed);
        for _ in 0..60 {
            let (event, at, list) = (world.draw(10), world.draw(3), world.draw(lists.len()));
            match event {
                0..2 => world.restart(at, &lists[list]),
                2 => world.machines[at].runs = false,
                _ => world.round(at),
            }
        }
        (0..3).for_each(|at| world.restart(at, &initial(3)));
        world.settle(&[0, 1, 2]);
        assert_eq!((world.founded.len(), world.clusters().len()), (1, 1), "seed {seed}");
        assert!(!world.clusters().contains(&None), "seed {seed}");
    }
}

#[test]
fn two_of_three_serve_whichever_volume_is_lost_once_two_have_begun() {
    for seed in seeds() {
        for (lost, left) in [(0, [1, 2]), (1, [0, 2]), (2, [0, 1])] {
            for comes_back in [false, true] {
                let mut world = World::new(3, seed);
                (0..3).for_each(|at| world.start(at));
                while world.begun() < 2 {
                    let at = world.draw(3);
                    world.round(at);
                }
                world.lose(lost);
                let run: &[usize] = if comes_back { &[0, 1, 2] } else { &left };
                world.settle(run);
                let clusters = left.map(|at| world.machines[at].cluster);
                assert!(
                    clusters[0].is_some() && clusters[0] == clusters[1],
                    "seed {seed}, {lost} is lost"
                );
                assert_eq!((world.founded.len(), world.machines[lost].cluster), (1, None));
            }
        }
    }
}

#[test]
fn the_context_of_a_founder_has_the_bytes_that_earlier_releases_write() {
    let plan = planned(&initial(2), &seen(&[(1, 2, FREE)]));
    assert_eq!(
        plan.founders[0].1,
        r#"{"clientUrls":[],"name":"m0","peerAddress":"m0:2380","token":"etcd-cluster"}"#
    );
}

#[test]
fn only_a_majority_with_one_list_begins_without_the_others() {
    for (listed, present, other_list, begun) in [
        (3, 2, false, 2),
        (5, 3, false, 3),
        (3, 1, false, 0),
        (4, 2, false, 0),
        (3, 2, true, 0),
    ] {
        let mut world = World::new(listed, 0);
        world.stops_waiting = true;
        if other_list {
            world.machines[0]
                .initial
                .members
                .insert(name(2), "elsewhere:2380".to_owned());
        }
        world.settle(&Vec::from_iter(0..present));
        let pledged = world.machines.iter().filter(|machine| machine.is_pledged).count();
        assert_eq!((pledged, world.begun()), (begun, begun), "{present} of {listed}");
    }
}

#[test]
fn a_pledge_is_followed_although_the_absent_member_has_just_come() {
    let mut world = World::new(3, 0);
    world.stops_waiting = true;
    (0..2).for_each(|at| world.start(at));
    (0..2).for_each(|at| world.round(at));
    assert!(world.machines[1].is_pledged && !world.machines[0].is_pledged);
    world.settle(&[2, 1, 0]);
    assert_eq!(
        (world.founded.len(), world.begun(), world.machines[2].cluster),
        (1, 2, None)
    );
}

#[test]
fn no_partitions_make_two_majorities_serve() {
    let splits = |count: usize, seed| {
        let mut world = World::new(count, seed);
        world.stops_waiting = true;
        (0..count).for_each(|at| world.start(at));
        let mut sides = world.draw(1 << count);
        (0..300).any(|_| {
            let (event, at) = (world.draw(20), world.draw(count));
            if event == 0 {
                sides = world.draw(1 << count);
            }
            // By the answers of its last turn.
            world.decide(at);
            world.machines[at].seen.clear();
            for other in (0..count).filter(|other| (sides >> other) & 1 == (sides >> at) & 1) {
                world.ask(at, other);
            }
            world.serve()
        })
    };
    for seed in seeds() {
        assert!(!splits(3, seed) && !splits(5, seed), "seed {seed}");
    }
}

#[test]
fn a_pledge_keeps_a_founder_out_of_a_second_majority() {
    for keeps_pledge in [true, false] {
        let mut world = World::new(5, 0);
        world.stops_waiting = true;
        (0..3).for_each(|at| world.start(at));
        (0..3).for_each(|at| world.round(at));
        // m2 has pledged, and does not hear that the two others begin.
        world.settle(&[0, 1]);
        assert!(!world.serve() && world.begun() == 2);
        (0..2).for_each(|at| world.machines[at].runs = false);
        if !keeps_pledge {
            (world.machines[2].holds, world.machines[2].is_pledged) = (None, false);
        }
        world.settle(&[2, 3, 4]);
        assert_eq!(world.serve(), !keeps_pledge);
    }
}
