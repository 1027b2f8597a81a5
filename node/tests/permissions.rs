//! Other users of the machine cannot read a member's files.

use crate::support::Node;
use std::path::Path;
use std::process::Command;

/// What others have any right to.
fn open_files(dir: &Path) -> String {
    let found = Command::new("find")
        .arg(dir)
        .args(["-mindepth", "1", "-perm", "/o=rwx"])
        .output();
    String::from_utf8(found.unwrap().stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn new_files_are_closed_to_others_and_those_of_an_earlier_release_at_the_next_start() {
    let mut node = Node::prepare("p-0", tempfile::tempdir().unwrap(), &[]);
    node.with_ulimit("-c 0 && umask 0");
    node.run();
    node.bootstrap().await;
    node.put("k", "v").await.unwrap();
    assert!(node.terminate().success());
    let dir = node.data_dir();
    assert_eq!(open_files(&dir), "");
    assert!(
        Command::new("chmod")
            .args(["-R", "o=rX"])
            .arg(&dir)
            .status()
            .unwrap()
            .success()
    );
    assert!(open_files(&dir).contains("wal"));
    node.run();
    node.ready().await;
    assert_eq!(open_files(&dir), "");
}
