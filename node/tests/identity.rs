//! The identity of a volume: drawn once, kept, locked, and restored without a guess.

use althing_admin::volume::{IDENTITY_COPY, IDENTITY_FILE, LOCK_FILE};
use althing_node::storage::identity::{Claim, Given, Identity, IdentityError, restore};
use althing_raft::ids::MemberId;
use expect_test::expect;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

fn open(dir: &Path, name: &str) -> Result<Identity, IdentityError> {
    Claim::take(dir, name)?.identity()
}

/// Waits until a lock that was dropped has ended: a process that another test starts has a copy of every open file until it runs its program.
fn unlocked(dir: &Path) -> &Path {
    let lock = fs::File::open(dir.join(LOCK_FILE)).unwrap();
    let end = Instant::now() + Duration::from_secs(60);
    while lock.try_lock().is_err() {
        assert!(Instant::now() < end, "the volume stays locked");
        std::thread::sleep(Duration::from_millis(20));
    }
    // Unlike closing the file, this holds for its copies too.
    lock.unlock().unwrap();
    dir
}

#[test]
fn a_volume_keeps_its_member_and_cluster_and_refuses_another_name() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = open(dir.path(), "a-0").unwrap();
    let member = first.member();
    first.join(7).unwrap();
    drop(first);
    let again = open(unlocked(dir.path()), "a-0").unwrap();
    assert_eq!((again.member(), again.cluster()), (member, Some(7)));
    drop(again);
    let error = open(unlocked(dir.path()), "a-1").unwrap_err();
    assert!(matches!(error, IdentityError::OtherName { .. }), "{error}");
}

#[test]
fn two_processes_cannot_share_a_volume() {
    let dir = tempfile::tempdir().unwrap();
    let _held = open(dir.path(), "a-0").unwrap();
    let error = open(dir.path(), "a-0").unwrap_err();
    assert!(matches!(error, IdentityError::Locked(_)), "{error}");
}

#[test]
fn a_damaged_or_newer_identity_is_never_replaced_by_a_start() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(IDENTITY_FILE);
    fs::write(&path, "{").unwrap();
    assert!(matches!(
        open(dir.path(), "a-0").unwrap_err(),
        IdentityError::Unreadable { .. }
    ));
    // Its fields may be others.
    fs::write(&path, r#"{"formatVersion":3,"owner":{"name":"a-0"}}"#).unwrap();
    assert!(matches!(
        open(unlocked(dir.path()), "a-0").unwrap_err(),
        IdentityError::Version { found: 3, .. }
    ));
}

#[test]
fn a_field_that_a_later_release_has_added_to_the_identity_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let later = r#"{"formatVersion":1,"name":"a-0","memberId":"1","clusterId":"7","since":"2027"}"#;
    fs::write(dir.path().join(IDENTITY_FILE), later).unwrap();
    let identity = open(dir.path(), "a-0").unwrap();
    assert_eq!((identity.member(), identity.cluster()), (MemberId(1), Some(7)));
}

#[test]
fn a_lost_identity_is_restored_from_the_copy_that_lies_with_the_log() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("wal")).unwrap();
    let mut identity = open(dir.path(), "a-0").unwrap();
    identity.join(7).unwrap();
    let before = fs::read(dir.path().join(IDENTITY_FILE)).unwrap();
    let locked = restore(dir.path(), &Given::default(), &[]).unwrap_err();
    assert!(matches!(locked, IdentityError::Locked(_)), "{locked}");
    drop(identity);
    let present = restore(unlocked(dir.path()), &Given::default(), &[]).unwrap_err();
    assert!(matches!(present, IdentityError::Present { .. }), "{present}");
    for damage in [None, Some("")] {
        fs::remove_file(dir.path().join(IDENTITY_FILE)).unwrap();
        if let Some(text) = damage {
            fs::write(dir.path().join(IDENTITY_FILE), text).unwrap();
        }
        restore(unlocked(dir.path()), &Given::default(), &[]).unwrap();
        assert_eq!(fs::read(dir.path().join(IDENTITY_FILE)).unwrap(), before);
    }
}

#[test]
fn whose_volume_it_is_is_never_guessed() {
    let member = |number: u64| (MemberId(number), format!("a-{}", number - 1));
    let (one, three) = (vec![member(1)], vec![member(1), member(2), member(3)]);
    let given = |name: Option<&str>, member: Option<u64>, cluster: Option<u64>| Given {
        name: name.map(str::to_owned),
        member: member.map(MemberId),
        cluster,
    };
    let copy = r#"{"formatVersion":1,"name":"a-1","memberId":"2","clusterId":"7"}"#;
    let told = [
        (Some(copy), given(None, None, None), &three),
        (Some(copy), given(Some("a-0"), None, None), &three),
        (Some(copy), given(None, Some(1), None), &three),
        (Some(copy), given(None, None, Some(8)), &three),
        (None, given(None, None, Some(7)), &one),
        (None, given(None, None, None), &one),
        (None, given(Some("a-1"), None, Some(7)), &three),
        (None, given(None, Some(2), Some(7)), &three),
        (None, given(None, Some(9), Some(7)), &three),
        (None, given(None, None, Some(7)), &Vec::new()),
    ]
    .map(|(copy, given, members)| {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("wal")).unwrap();
        if let Some(copy) = copy {
            fs::write(dir.path().join(IDENTITY_COPY), copy).unwrap();
        }
        match restore(dir.path(), &given, members) {
            Ok(found) => format!(
                "{} {} {}\n",
                found.name,
                found.member_id,
                found.cluster_id.unwrap_or_default()
            ),
            Err(error) => format!("{error}\n"),
        }
    });
    expect![[r#"
        a-1 0000000000000002 0000000000000007
        the identity cannot be restored: the name a-0 was given, and the volume is of a-1
        the identity cannot be restored: member 0000000000000001 was given, and the volume is of 0000000000000002
        the identity cannot be restored: cluster 0000000000000008 was given, and the volume is of 0000000000000007
        a-0 0000000000000001 0000000000000007
        the identity cannot be restored: it is the volume of a-0 (0000000000000001), and nothing in it names the cluster; say it with --cluster-id: another member's /v1/status and the status of its RaftCluster have it
        the identity cannot be restored: the volume is of one of a-0 (0000000000000001), a-1 (0000000000000002), a-2 (0000000000000003); say which with --member-id. If another member has the data, an empty volume is the safer way
        a-1 0000000000000002 0000000000000007
        the identity cannot be restored: the volume knows of no member 0000000000000009; its members are a-0 (0000000000000001), a-1 (0000000000000002), a-2 (0000000000000003)
        the identity cannot be restored: the volume names no member
    "#]].assert_eq(&told.concat());
}

#[test]
fn no_flipped_bit_gives_a_volume_another_member_or_cluster() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("wal")).unwrap();
    let [file, copy] = [IDENTITY_FILE, IDENTITY_COPY].map(|name| dir.path().join(name));
    let each_flip = |path: &Path| {
        let whole = fs::read(path).unwrap();
        let flipped = (0..whole.len() * 8).map(|bit| {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::remove_file(path).unwrap();
            fs::write(path, bytes).unwrap();
            Identity::peek(dir.path()).map(Option::unwrap)
        });
        let found: Vec<_> = flipped.collect();
        fs::write(path, whole).unwrap();
        found
    };
    let released = r#"{"formatVersion":1,"name":"a-0","memberId":"12","clusterId":"7"}"#;
    fs::write(&file, released).unwrap();
    fs::write(&copy, released).unwrap();
    // A start refuses another name, and a log without a cluster.
    for (_, member, cluster) in each_flip(&file).into_iter().flatten() {
        assert!(member == MemberId(0x12) && cluster.is_none_or(|cluster| cluster == 7));
    }

    // This adds the checksums.
    open(dir.path(), "a-0").unwrap();
    let expected = ("a-0".to_owned(), MemberId(0x12), Some(7));
    for found in each_flip(&copy) {
        assert_eq!(found.unwrap(), expected);
    }
    fs::remove_file(copy).unwrap();
    for found in each_flip(&file) {
        match found {
            Ok(found) => assert_eq!(found, expected),
            Err(error) => assert!(matches!(error, IdentityError::Unreadable { .. }), "{error}"),
        }
    }
}
