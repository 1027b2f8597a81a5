use super::*;
use crate::manifest::{Encryption, FORMAT};
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Seconds between two revisions: each has a time of its own.
const SECONDS: u64 = 10;
/// Past the newest revision that a test makes.
const REVISIONS: i64 = 50;

fn manifest(cluster: &str, content: Content) -> Manifest {
    let revisions: Vec<i64> = match content {
        Content::Full { revision } => vec![revision],
        // Not every revision has a mark, and the last one has.
        Content::Changes { after, through } => (after + 1..through).step_by(3).chain([through]).collect(),
    };
    let mark = |revision: i64| Mark {
        time: revision.unsigned_abs() * SECONDS,
        revision,
    };
    Manifest {
        format: FORMAT,
        keyspace: "orders".to_owned(),
        cluster: cluster.to_owned(),
        keyspace_id: None,
        content,
        marks: revisions.into_iter().map(mark).collect(),
        encryption: None,
        objects: Vec::new(),
        users: None,
        needs_login: false,
    }
}

fn full(revision: i64) -> Manifest {
    manifest("a1", Content::Full { revision })
}

fn changes(after: i64, through: i64) -> Manifest {
    manifest("a1", Content::Changes { after, through })
}

/// The same backup, with users that were saved at a time.
fn with_users(mut manifest: Manifest, name: &str, time: u64) -> Manifest {
    manifest.marks[0].time = time;
    manifest.users = Some(ObjectRecord {
        name: name.to_owned(),
        bytes: 1,
        content_bytes: None,
        sha256: String::new(),
        changes: 0,
    });
    manifest
}

/// Backups of two clusters, with gaps and overlaps, each at most once.
fn backups() -> impl Strategy<Value = Vec<Manifest>> {
    let backup = (any::<bool>(), any::<bool>(), 1..REVISIONS - 12, 0..12_i64);
    proptest::collection::btree_set(backup, 0..10).prop_map(|backups| {
        let mut folders = BTreeSet::new();
        let manifests = backups.into_iter().map(|(first, is_full, begin, length)| {
            let content = if is_full {
                Content::Full { revision: begin }
            } else {
                Content::Changes {
                    after: begin,
                    through: begin + length,
                }
            };
            manifest(if first { "a1" } else { "b2" }, content)
        });
        let once = manifests.filter(|manifest| folders.insert((manifest.cluster.clone(), manifest.folder())));
        once.collect::<Vec<_>>()
    })
}

fn of_cluster(backups: &[Manifest], cluster: &str) -> Vec<Manifest> {
    let ours = backups.iter().filter(|manifest| manifest.cluster == cluster);
    ours.cloned().collect()
}

/// Whether a segment has a revision's changes.
fn has(segment: &Manifest, revision: i64) -> bool {
    match segment.content {
        Content::Full { .. } => false,
        Content::Changes { after, through } => after < revision && revision <= through,
    }
}

/// Whether a cluster's backups have all keys at some revision, and each change from there to another one.
fn can_restore(backups: &[Manifest], revision: i64) -> bool {
    backups.iter().any(|base| match base.content {
        Content::Changes { .. } => false,
        Content::Full { revision: base } => {
            base <= revision && (base + 1..=revision).all(|change| backups.iter().any(|segment| has(segment, change)))
        }
    })
}

proptest! {
    #[test]
    fn a_revision_can_be_restored_if_its_backups_have_no_gap(backups in backups(), revision in 0..REVISIONS) {
        let possible = ["a1", "b2"].iter().any(|cluster| can_restore(&of_cluster(&backups, cluster), revision));
        let plan = plan_restore(&backups, Point::Revision(Revision(revision)));
        prop_assert_eq!(plan.is_ok(), possible);
        if let Ok(plan) = plan {
            prop_assert_eq!(plan.through, Revision(revision));
            let mut reached = plan.full.content.through().0;
            for segment in &plan.segments {
                prop_assert_eq!(&segment.cluster, &plan.full.cluster);
                // No segment is there in vain, and none leaves a gap.
                prop_assert!(reached < revision && has(segment, reached + 1));
                reached = segment.content.through().0;
            }
            prop_assert!(reached >= revision);
        }
    }

    #[test]
    fn the_latest_point_is_the_newest_revision_that_can_be_restored(backups in backups()) {
        let backups = of_cluster(&backups, "a1");
        let newest = (0..REVISIONS).rfind(|revision| can_restore(&backups, *revision));
        let plan = plan_restore(&backups, Point::Latest);
        prop_assert_eq!(plan.ok().map(|plan| plan.through.0), newest);
    }

    #[test]
    fn retention_leaves_what_restores_each_point_that_is_young_enough(
        backups in backups(),
        fulls in 0..4_u32,
        seconds in 0..600_u64,
        since_last in 0..100_u64,
    ) {
        let now = REVISIONS.unsigned_abs() * SECONDS + since_last;
        let retention = Retention { fulls, seconds: Some(seconds) };
        let mut left = backups.clone();
        for gone in expired(&backups, retention, now) {
            left.retain(|manifest| manifest != gone);
        }
        // At marks, and between them.
        for time in (now.saturating_sub(seconds)..=now).filter(|time| time % 5 == 0) {
            if let Ok(plan) = plan_restore(&backups, Point::Time(time)) {
                let after = plan_restore(&left, Point::Time(time)).map(|plan| plan.through);
                prop_assert_eq!(after, Ok(plan.through), "at {}", time);
            }
        }
        prop_assert_eq!(expired(&left, retention, now), Vec::<&Manifest>::new());
    }

    #[test]
    fn retention_leaves_the_newest_full_backups_and_all_changes_since(backups in backups(), fulls in 0..4_u32) {
        let gone = expired(&backups, Retention { fulls, seconds: None }, u64::MAX);
        let all = backups.iter().filter(|manifest| matches!(manifest.content, Content::Full { .. }));
        let mut all: Vec<&Manifest> = all.collect();
        all.sort_by_key(|manifest| Reverse(manifest.content.through()));
        for kept in all.into_iter().take(fulls.max(1) as usize) {
            prop_assert!(!gone.contains(&kept));
            let later = backups.iter().filter(|manifest| manifest.cluster == kept.cluster);
            let mut later = later.filter(|manifest| manifest.content.through() > kept.content.through());
            prop_assert!(later.all(|manifest| !gone.contains(&manifest)));
        }
    }

    #[test]
    fn whatever_is_left_after_each_deletion_can_be_restored(backups in backups(), fulls in 0..4_u32) {
        let could = |manifest: &Manifest, backups: &[Manifest]| {
            can_restore(&of_cluster(backups, &manifest.cluster), manifest.content.through().0)
        };
        let mut left = backups.clone();
        for gone in expired(&backups, Retention { fulls, seconds: None }, u64::MAX) {
            left.retain(|manifest| manifest != gone);
            for manifest in &left {
                prop_assert!(could(manifest, &left) || !could(manifest, &backups), "without {}", gone.folder());
            }
        }
    }
}

#[test]
fn a_point_between_two_full_backups_takes_the_first_and_the_segments_after_it() {
    let backups = [changes(14, 22), full(20), full(10), changes(10, 14)];
    let plan = plan_restore(&backups, Point::Revision(Revision(16))).unwrap();
    assert_eq!(plan.full, &full(10));
    assert_eq!(plan.segments, [&changes(10, 14), &changes(14, 22)]);
    assert_eq!(plan.through, Revision(16));

    // The segment that was being written when the second full backup was made is needed after it, too.
    let plan = plan_restore(&backups, Point::Latest).unwrap();
    assert_eq!((plan.full, plan.segments), (&full(20), vec![&changes(14, 22)]));
}

#[test]
fn a_time_is_restored_only_if_the_changes_around_it_are_there() {
    let backups = [full(10), changes(10, 14), full(20)];
    let at = |time| plan_restore(&backups, Point::Time(time)).map(|plan| plan.through);
    assert_eq!(at(100), Ok(Revision(10)));
    assert_eq!(at(140), Ok(Revision(14)));
    assert_eq!(at(200), Ok(Revision(20)));
    // Before the first backup, between marks that are far apart, between revisions 14 and 20, and after the last one.
    for unknown in [99, 109, 150, 201] {
        assert!(at(unknown).is_err(), "{unknown}");
    }
    let nearest = "the nearest times are 1970-01-01T00:01:40Z (revision 10) and 1970-01-01T00:01:50Z (revision 11)";
    assert!(at(109).unwrap_err().to_string().contains(nearest));
    let mut near = backups.clone();
    near[1].marks[0].time = 100 + MARK_GAP_SECONDS_MAX;
    assert_eq!(plan_restore(&near, Point::Time(104)).unwrap().through, Revision(10));
}

#[test]
fn a_point_has_the_users_that_were_saved_last_before_it() {
    let backups = [
        with_users(full(10), "first", 100),
        changes(10, 14),
        with_users(changes(14, 14), "second", 150),
        changes(14, 20),
        with_users(changes(20, 20), "third", 250),
    ];
    let found = |backups: &[Manifest], point| {
        let plan = plan_restore(backups, point).unwrap();
        plan.users.map(|(_, users)| users.name.clone())
    };
    for (point, expected) in [
        (Point::Revision(Revision(13)), "first"),
        (Point::Revision(Revision(14)), "second"),
        (Point::Revision(Revision(19)), "second"),
        (Point::Latest, "third"),
        // Revision 14 was there already, and the change of users was not.
        (Point::Time(145), "first"),
        (Point::Time(150), "second"),
        (Point::Time(200), "second"),
    ] {
        assert_eq!(found(&backups, point).as_deref(), Some(expected), "{point:?}");
    }
    assert_eq!(found(&[full(10)], Point::Latest), None, "it is older than this part");
}

#[test]
fn of_the_users_that_were_saved_at_one_revision_those_stay_that_a_time_may_need() {
    let users = |time| with_users(changes(14, 14), "users", time);
    let backups = [full(10), changes(10, 14), users(150), users(160), users(170)];
    for (seconds, gone) in [(None, 2), (Some(15), 1), (Some(100), 0)] {
        let found = expired(&backups, Retention { fulls: 1, seconds }, 180);
        let expected: Vec<&Manifest> = backups[2..2 + gone].iter().collect();
        assert_eq!(found, expected, "{seconds:?}");
    }
}

#[test]
fn small_segments_without_a_gap_are_merged_for_a_day_at_most() {
    let merges = |backups: &[Manifest]| mergeable(backups, None).iter().map(Vec::len).collect::<Vec<_>>();
    let small: Vec<Manifest> = (10..30).map(|after| changes(after, after + 1)).collect();
    assert_eq!(merges(&small), [20]);
    assert!(merges(&small[..7]).is_empty(), "they are few");
    assert_eq!(merges(&[&small[..8], &small[9..]].concat()), [8, 11]);

    let mut large = small.clone();
    large[9].objects.push(ObjectRecord {
        name: "rows".to_owned(),
        bytes: 2 << 20,
        content_bytes: None,
        sha256: String::new(),
        changes: 1,
    });
    let mut sealed = small.clone();
    sealed[9].encryption = Some(Encryption {
        key_id: "another".to_owned(),
    });
    for other in [large, sealed] {
        assert_eq!(merges(&other), [9, 10]);
    }
    // An hour each.
    let long: Vec<Manifest> = (0..30).map(|hour| changes(hour * 360, (hour + 1) * 360)).collect();
    assert_eq!(merges(&long), [24]);
}

#[test]
fn a_merged_segment_restores_each_time_as_its_parts_did_before_it_replaces_them() {
    let mut backups: Vec<Manifest> = (10..30).step_by(2).map(|after| changes(after, after + 2)).collect();
    backups.push(full(10));
    let before = backups.clone();
    let merged = merged(&mergeable(&backups, None)[0], FORMAT).unwrap();
    let after = [full(10), merged.clone()];
    for time in 90..320 {
        let through = |backups: &[Manifest]| plan_restore(backups, Point::Time(time)).ok().map(|plan| plan.through);
        assert_eq!(through(&after), through(&before), "{time}");
    }
    // One of another program, which knows another time.
    let mut other = changes(12, 16);
    other.marks[0].time += 1;
    backups.extend([merged.clone(), other]);
    let parts: Vec<&Manifest> = before[..10].iter().collect();
    assert_eq!(replaced(&backups), [(&merged, parts)]);
}

#[test]
fn a_segment_does_not_replace_one_with_another_key() {
    let mut backups = [changes(10, 14), changes(10, 11)];
    assert_eq!(replaced(&backups).len(), 1);
    backups[1].encryption = Some(Encryption {
        key_id: "another".to_owned(),
    });
    assert!(replaced(&backups).is_empty());
}

#[test]
fn an_error_lists_what_can_be_restored() {
    let error = |backups: &[Manifest], point| plan_restore(backups, point).unwrap_err().to_string();
    assert_eq!(
        error(&[full(10), changes(10, 14), full(20)], Point::Revision(Revision(17))),
        "no backup has revision 17; restore one of these revisions of keyspace \"orders\": \
         revision 20 (1970-01-01T00:03:20Z), revisions 10 to 14 (1970-01-01T00:01:40Z to 1970-01-01T00:02:20Z)"
    );
    assert!(
        error(&[full(10)], Point::Time(u64::MAX)).starts_with("no backup has 18446744073709551615 seconds after 1970")
    );
    assert!(error(&[changes(10, 14)], Point::Latest).starts_with("there is no full backup"));
}

#[test]
fn changes_are_kept_while_the_first_full_backup_is_under_way() {
    let retention = Retention {
        fulls: 1,
        seconds: None,
    };
    assert_eq!(
        expired(&[changes(10, 14)], retention, u64::MAX),
        Vec::<&Manifest>::new()
    );
}

#[test]
fn a_clock_that_was_wrong_for_one_backup_deletes_no_other() {
    let retention = Retention {
        fulls: 1,
        seconds: Some(150),
    };
    for (changed, wrong) in [(0, 0), (1, 0), (2, 0), (0, u64::MAX), (1, u64::MAX), (2, u64::MAX)] {
        let mut backups = [full(10), full(20), full(30)];
        backups[changed].marks[0].time = wrong;
        let gone = expired(&backups, retention, 310);
        // The last two are young enough. The newest stays in any case.
        assert!(changed == 1 || !gone.contains(&&backups[1]), "{changed} {wrong}");
        assert!(!gone.contains(&&backups[2]), "{changed} {wrong}");
    }
}
