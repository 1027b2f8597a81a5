//! Runs the commands of docs/operate/disaster-recovery.md, "Without Kubernetes", as they are written. Needs bash, curl and jq.

use crate::lost_quorum::ended;
use crate::support::{CLUSTER, Node, cluster_of, eventually, lay_out};
use althing_admin::{KeyspaceRequest, Partitioning};
use std::process::Command;

const PAGE: &str = include_str!("../../docs/operate/disaster-recovery.md");
const SURVEY: &str = "Survey the cluster";
/// What the page's commands set, and later ones use.
const VARIABLES: &str = "SURVIVORS LOST_NAMES NEWEST CLUSTER LOST CHOSEN LEADER NEW";

/// A reader's shell, which keeps its variables and functions between steps.
struct Shell(tempfile::TempDir);

/// The commands of a section, counted from 1.
fn block(section: &str, number: usize) -> &'static str {
    let (_, text) = PAGE.split_once(&format!("### {section}\n")).unwrap();
    let text = text.split("\n### ").next().unwrap();
    text.split("```sh\n").nth(number).unwrap().split_once("```").unwrap().0
}

fn urls<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> String {
    Vec::from_iter(nodes.into_iter().map(Node::admin_url)).join(" ")
}

impl Shell {
    fn run(&self, commands: &str) -> Result<String, String> {
        let script = format!(
            "set -e -o pipefail; touch state; source state\n{commands}\n{{ declare -f; declare -p {VARIABLES} 2>/dev/null || true; }} > state"
        );
        let mut bash = Command::new("bash");
        bash.args(["-c", &script])
            .current_dir(self.0.path())
            .env_clear()
            .env("PATH", "/usr/bin:/bin");
        let output = tokio::task::block_in_place(|| bash.output().unwrap());
        let [out, err] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
        if output.status.success() {
            Ok(out)
        } else {
            Err(format!("{commands}{out}{err}"))
        }
    }

    fn step(&self, section: &str, number: usize) -> String {
        self.run(block(section, number)).unwrap()
    }

    /// For steps that the page says to repeat, or that wait for a member.
    async fn until(&self, commands: &str, is_right: impl Fn(&str) -> bool) -> String {
        eventually(commands, || async {
            self.run(commands)
                .and_then(|out| if is_right(&out) { Ok(out) } else { Err(out) })
        })
        .await
    }

    /// Ends when the survivors know of no lost leader. Returns what step 5 prints.
    async fn survey(survivors: &[Node], lost: &[Node]) -> (Self, String) {
        let shell = Self(tempfile::tempdir().unwrap());
        let names = serde_json::to_string(&Vec::from_iter(lost.iter().map(|node| &node.name))).unwrap();
        let own = block(SURVEY, 1).replace("http://10.0.0.1:2381 http://10.0.0.2:2381", &urls(survivors));
        shell
            .run(&own.replace(r#"["orders-2", "orders-3", "orders-4"]"#, &names))
            .unwrap();
        shell.step(SURVEY, 2);
        let ids = shell.step(SURVEY, 3);
        assert!(
            ids.contains(CLUSTER) && ids.matches('"').count() == 2 * lost.len(),
            "{ids}"
        );
        eventually("no lost member is taken for a leader", || async {
            let statuses = futures::future::join_all(survivors.iter().map(Node::status)).await;
            let mut replicas = statuses.iter().flat_map(|status| &status.shards);
            let waits = replicas.any(|replica| {
                let lost_voters = replica.voters.iter().filter(|voter| ids.contains(*voter)).count();
                replica
                    .leader
                    .as_ref()
                    .map_or(2 * lost_voters < replica.voters.len(), |leader| {
                        ids.contains(leader) || 2 * lost_voters >= replica.voters.len()
                    })
            });
            (!waits).then_some(()).ok_or(format!("{statuses:?}"))
        })
        .await;
        assert!(shell.step(SURVEY, 4).contains(r#""name":"default""#));
        let chosen = shell.step(SURVEY, 5);
        (shell, chosen.trim().to_owned())
    }

    /// Returns how many members it has restarted.
    async fn recover_single_shards(&self, survivors: &mut [Node]) -> usize {
        const SECTION: &str = "Single shards";
        self.until(block(SECTION, 1), |out| out == "null").await;
        let lines = self.step(SECTION, 2);
        for (line, number) in lines.lines().zip(1..) {
            self.until(&block(SECTION, 3).replace("1p", &format!("{number}p")), |out| {
                out == "null"
            })
            .await;
            let node = survivors
                .iter_mut()
                .find(|node| line.contains(&node.admin_url()))
                .unwrap();
            ended(node).await;
            let check = self.run(&format!("set +e +o pipefail\n{}", block(SECTION, 4)));
            assert_eq!(check.unwrap(), "", "the check must not pass without a survivor");
            node.run();
            self.until("replicas | jq 'any(.id == 0 and .role == \"Leader\")'", |out| {
                out.trim() == "true"
            })
            .await;
        }
        self.until(block(SECTION, 4), |out| out.trim() == "[]").await;
        lines.lines().count()
    }

    /// Returns the new member, which has all keys.
    async fn finish(&self, members: usize) -> Node {
        const SECTION: &str = "Finish the recovery";
        let new = Node::start("orders-9");
        new.status().await;
        let add = block(SECTION, 1).replace("http://10.0.0.6:2381", &new.admin_url());
        self.until(&add, |out| out.contains("orders-9")).await;
        self.until(block(SECTION, 2), |out| out.contains("orders-9")).await;
        let cluster = new.ready().await.cluster_id.unwrap();
        let is_whole = |out: &str| {
            out.lines()
                .filter(|line| line.ends_with(&format!("{cluster}\ttrue")))
                .count()
                == members
        };
        // The step adds to the list each time.
        let survivors = self.run("echo $SURVIVORS").unwrap();
        self.until(
            &format!("SURVIVORS='{}'\n{}", survivors.trim(), block(SECTION, 3)),
            is_whole,
        )
        .await;
        for key in ["a", "z"] {
            let read = eventually("a read", || async {
                new.get(key).await.map_err(|status| status.to_string())
            })
            .await;
            assert_eq!(read.as_deref(), Some("acknowledged"));
        }
        new
    }
}

/// Two shards of three replicas. The survivors come first, and one of them is the last of the first shard's voters.
async fn lose(members: usize, count: usize) -> (Vec<Node>, Vec<Node>) {
    let nodes = cluster_of(members).await;
    for key in ["a", "z"] {
        nodes[0].fill(key, "acknowledged").await;
    }
    let wish = KeyspaceRequest {
        shards: 2,
        replicas: Some(3),
        partitioning: Some(Partitioning::Range {
            split_keys: vec!["m".to_owned()],
        }),
        ..KeyspaceRequest::default()
    };
    let groups = eventually("all groups have three replicas", || async {
        let placed = lay_out(&Vec::from_iter(&nodes), wish.clone()).await;
        let groups: Vec<Vec<String>> = placed
            .shards
            .into_iter()
            .chain(placed.sequencer)
            .map(|shard| shard.voters)
            .collect();
        groups
            .iter()
            .all(|voters| voters.len() == 3)
            .then_some(groups)
            .ok_or("not yet".to_owned())
    })
    .await;
    let mut ids = Vec::new();
    for node in &nodes {
        ids.push(node.status().await.member_id);
    }
    let lost_of = |voters: &[String], set: u32| {
        ids.iter()
            .zip(0..)
            .filter(|(id, at)| set >> at & 1 == 1 && voters.contains(id))
            .count()
    };
    let fits = |set: &u32| {
        set.count_ones() as usize == count
            && lost_of(&groups[0], *set) == 2
            && groups.iter().all(|voters| lost_of(voters, *set) < 3)
    };
    let set = (0..1 << members).find(fits).unwrap();
    let (mut survivors, mut lost) = (Vec::new(), Vec::new());
    for (mut node, at) in nodes.into_iter().zip(0..) {
        if set >> at & 1 == 1 {
            node.kill();
            lost.push(node);
        } else {
            survivors.push(node);
        }
    }
    (survivors, lost)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs curl and jq"]
async fn long_the_recovery_from_one_survivor_and_its_undoing_work_as_written() {
    const SECTION: &str = "One survivor";
    let (mut survivors, mut lost) = lose(3, 2).await;
    let (shell, chosen) = Shell::survey(&survivors, &lost).await;
    assert_eq!(chosen, survivors[0].admin_url());
    shell.step(SECTION, 1);
    assert_eq!(shell.step(SECTION, 2), "");
    assert!(shell.step(SECTION, 3).contains("GoesOn"));
    ended(&mut survivors[0]).await;
    survivors[0].run();
    let next = shell.run("jq -r .nextClusterId recovery.json").unwrap();
    shell
        .until(block(SECTION, 4), |out| {
            out.contains(next.trim()) && out.contains("true")
        })
        .await;
    let new = shell.finish(2).await;

    lost.iter_mut().for_each(Node::run);
    for node in &lost {
        let has_mark = format!("ls {}/superseded-*", node.data_dir().display());
        shell.until(&has_mark, |_| true).await;
    }
    drop((survivors, new));
    lost.iter_mut().for_each(Node::kill);
    for node in &mut lost {
        shell
            .run(&block("Undo a recovery", 1).replace("/var/lib/althing", node.data_dir().to_str().unwrap()))
            .unwrap();
        node.run();
    }
    let check = block("Undo a recovery", 2).replace("http://10.0.0.3:2381 http://10.0.0.4:2381", &urls(&lost));
    shell
        .until(&check, |out| out.matches(&format!("{CLUSTER}\ttrue")).count() == 2)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs curl and jq"]
async fn long_the_recovery_with_all_survivors_works_as_written() {
    const SECTION: &str = "All survivors";
    let (mut survivors, lost) = lose(5, 3).await;
    let (shell, _) = Shell::survey(&survivors, &lost).await;
    shell.step(SECTION, 1);
    assert_eq!(shell.step(SECTION, 2).matches("GoesOn").count(), 2);
    for node in &mut survivors {
        ended(node).await;
        node.run();
    }
    shell
        .until(block(SECTION, 3), |out| {
            out.lines().count() == 2 && !out.contains(CLUSTER)
        })
        .await;
    shell.until(block(SECTION, 4), |out| out.contains("WentOn")).await;
    shell.step(SECTION, 5);
    assert!(shell.recover_single_shards(&mut survivors).await > 0);
    shell.finish(3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs curl and jq"]
async fn long_the_recovery_of_single_shards_works_as_written() {
    let (mut survivors, lost) = lose(5, 2).await;
    let (shell, _) = Shell::survey(&survivors, &lost).await;
    assert!(shell.recover_single_shards(&mut survivors).await > 0);
    let new = shell.finish(4).await;
    assert_eq!(new.status().await.cluster_id.unwrap(), CLUSTER);
}
