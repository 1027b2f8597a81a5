//! `althing recover`: makes a `RaftRecovery`, shows what may be lost, and gives the consent that it needs.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::Duration;

use althing_crds::{RaftCluster, RaftRecovery, RaftRecoverySpec, RecoveryPhase};
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::args::Recover;
use super::object_name;
use super::wait::{Progress, until};
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::show::{print, print_lines};

/// How long the operator may take to judge. While it refuses, it looks again every five seconds, and a member that was asked may
/// have been slow.
const JUDGE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a recovery may take: the survivor restarts, and reads its log. A volume of a terabyte needs minutes.
const RECOVERY_MAX: Duration = Duration::from_secs(3600);
/// What a person types to agree.
const YES: &str = "yes";

/// What the operator waits for, or has done.
#[derive(PartialEq, Eq, Debug)]
enum Standing {
    /// It has not looked at the newest object yet.
    Unseen,
    /// It does nothing, with the reason.
    Refused(String),
    /// It needs these words, after a person has read what may be lost.
    Asks { may_be_lost: Vec<String>, consent: String },
    /// It works, and says on what.
    Works(String),
    /// The survivor serves, or the quorum has come back by itself.
    Done(String),
}

/// Reads the standing of a recovery. Pure.
fn standing(recovery: &RaftRecovery) -> Standing {
    let status = recovery.status.clone().unwrap_or_default();
    match status.phase {
        RecoveryPhase::Refused if status.message.is_empty() => Standing::Unseen,
        RecoveryPhase::Refused | RecoveryPhase::Failed => Standing::Refused(status.message),
        RecoveryPhase::AwaitsConsent => match status.consent {
            Some(consent) if recovery.spec.consent.as_ref() != Some(&consent) => Standing::Asks {
                may_be_lost: status.may_be_lost,
                consent,
            },
            Some(_) | None => Standing::Unseen,
        },
        RecoveryPhase::Recovering => Standing::Works(status.message),
        RecoveryPhase::Recovered | RecoveryPhase::NotNeeded => Standing::Done(status.message),
    }
}

/// Whether a recovery is about the same loss, and goes on.
fn is_same(recovery: &RaftRecovery, cluster: &str, lost: &[String]) -> bool {
    let names = |list: &[String]| list.iter().cloned().collect::<BTreeSet<String>>();
    let is_over = recovery.status.as_ref().is_some_and(|status| status.phase.is_final());
    !is_over && recovery.spec.cluster_name() == cluster && names(&recovery.spec.lost) == names(lost)
}

/// What to write if no lost member is named. Members that are only down must not be declared lost.
fn which(cluster: &RaftCluster) -> String {
    let members = cluster.status.iter().flat_map(|status| &status.members);
    let silent: Vec<&str> = members
        .filter(|member| !member.ready)
        .map(|member| member.name.as_str())
        .collect();
    let silent = match silent.as_slice() {
        [] => "all members serve".to_owned(),
        silent => format!("these do not serve now: {}", silent.join(", ")),
    };
    format!(
        "name the members that are gone for good, with their volumes: --lost {0}-1,{0}-2\n  {silent}\n  \
         those that can come back must not be named: bring them back, and nothing is lost (docs/operate/disaster-recovery.md)",
        cluster.name_any()
    )
}

/// What a person agrees to.
fn question(may_be_lost: &[String], consent: &str) -> String {
    let lost: String = may_be_lost.iter().map(|what| format!("  - {what}\n")).collect();
    format!("this may be lost:\n{lost}you agree that {consent}\n")
}

/// Asks the person in front of the terminal.
fn agrees() -> Result<bool, Error> {
    if !std::io::stdin().is_terminal() {
        return Ok(false);
    }
    eprint!("type {YES} to agree: ");
    let mut answer = String::new();
    std::io::stdin()
        .read_line(&mut answer)
        .map_err(Error::file("read", "-"))?;
    Ok(answer.trim() == YES)
}

pub(super) async fn run(args: &Recover, kubernetes: &Kubernetes) -> Result<(), Error> {
    let (cluster, _) = kubernetes.cluster(&args.cluster).await?;
    if args.lost.is_empty() {
        return Err(Error::Maintenance(which(&cluster)));
    }
    let name = find_or_make(args, kubernetes, &cluster.name_any()).await?;
    let mut refused = None;
    let judged = until(kubernetes, &name, JUDGE_TIMEOUT, |recovery: &RaftRecovery| {
        match standing(recovery) {
            Standing::Unseen => None,
            // It may be about what was a moment ago.
            Standing::Refused(why) => {
                refused = Some(why);
                None
            }
            found @ (Standing::Asks { .. } | Standing::Works(_) | Standing::Done(_)) => Some(found),
        }
    });
    match judged.await? {
        None => {
            return Err(Error::Maintenance(match refused {
                Some(why) => format!("nothing is done: {why}\n  run it again when that has changed"),
                None => {
                    format!(
                        "the operator has not judged raftrecovery/{name}\n  \
                         look whether it runs: kubectl get pods -A -l app.kubernetes.io/name=althing-operator"
                    )
                }
            }));
        }
        Some(Standing::Asks { may_be_lost, consent }) => {
            print(&question(&may_be_lost, &consent))?;
            if !args.yes && !agrees()? {
                return Err(Error::Maintenance(
                    "without your consent nothing is done\n  run it again to agree; scripts add --yes".to_owned(),
                ));
            }
            agree(kubernetes, &name, &consent).await?;
        }
        Some(_) => {}
    }
    if !args.wait {
        return print_lines(&[format!(
            "{}: raftrecovery/{name} is agreed to; `kubectl get raftrecoveries -w` shows how far it is",
            kubernetes.place()
        )]);
    }
    follow(kubernetes, &name).await
}

/// The name of the recovery. One that was begun before goes on.
async fn find_or_make(args: &Recover, kubernetes: &Kubernetes, cluster: &str) -> Result<String, Error> {
    let recoveries: Api<RaftRecovery> = kubernetes.api();
    let all = recoveries.list(&ListParams::default()).await;
    let all = all.map_err(|error| kubernetes.failed("cannot list raftrecoveries", error))?;
    if let Some(found) = all.items.iter().find(|one| is_same(one, cluster, &args.lost)) {
        return Ok(found.name_any());
    }
    let name = object_name(cluster);
    let spec = RaftRecoverySpec {
        cluster: cluster.to_owned(),
        cluster_ref: None,
        lost: args.lost.clone(),
        consent: None,
    };
    kubernetes
        .create("raftrecovery", &RaftRecovery::new(&name, spec))
        .await?;
    Ok(name)
}

async fn agree(kubernetes: &Kubernetes, name: &str, consent: &str) -> Result<(), Error> {
    let recoveries: Api<RaftRecovery> = kubernetes.api();
    let patch = Patch::Merge(json!({"spec": {"consent": consent}}));
    let agreed = recoveries.patch(name, &PatchParams::default(), &patch).await;
    agreed
        .map(drop)
        .map_err(|error| kubernetes.failed(&format!("cannot write the consent into raftrecovery/{name}"), error))
}

/// Shows what the operator does until the survivor serves.
async fn follow(kubernetes: &Kubernetes, name: &str) -> Result<(), Error> {
    let mut progress = Progress::default();
    let ended = until(
        kubernetes,
        name,
        RECOVERY_MAX,
        |recovery: &RaftRecovery| match standing(recovery) {
            Standing::Unseen => None,
            Standing::Works(message) => {
                progress.tell(&message);
                None
            }
            Standing::Refused(why) => Some(Err(format!("nothing is done: {why}"))),
            Standing::Asks { .. } => Some(Err(
                "what may be lost has changed meanwhile\n  run it again, and read it again".to_owned(),
            )),
            Standing::Done(message) => Some(Ok(message)),
        },
    );
    match ended.await? {
        Some(Ok(message)) => print_lines(&[format!("{}: {message}", kubernetes.place())]),
        Some(Err(why)) => Err(Error::Maintenance(why)),
        None => Err(Error::Maintenance(format!(
            "the survivor does not serve yet\n  its log says why; `kubectl describe raftrecovery {name}` says how far it is"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn recovery(consent: Option<&str>, status: Value) -> RaftRecovery {
        let lost = vec!["orders-1".to_owned(), "orders-2".to_owned()];
        let spec = RaftRecoverySpec {
            cluster: "orders".to_owned(),
            cluster_ref: None,
            lost,
            consent: consent.map(str::to_owned),
        };
        let mut recovery = RaftRecovery::new("orders-1", spec);
        recovery.status = serde_json::from_value(status).unwrap();
        recovery
    }

    #[test]
    fn consent_is_asked_for_until_it_has_the_present_words() {
        let asks =
            json!({"phase": "AwaitsConsent", "message": "read", "mayBeLost": ["writes"], "consent": "a goes on"});
        let asked = Standing::Asks {
            may_be_lost: vec!["writes".to_owned()],
            consent: "a goes on".to_owned(),
        };
        assert_eq!(standing(&recovery(None, asks.clone())), asked);
        assert_eq!(standing(&recovery(Some("b goes on"), asks.clone())), asked);
        assert_eq!(standing(&recovery(Some("a goes on"), asks)), Standing::Unseen);
    }

    #[test]
    fn the_phases_of_the_operator_are_told_apart() {
        let status = |phase: &str, message: &str| recovery(None, json!({"phase": phase, "message": message}));
        for (recovery, expected) in [
            (recovery(None, Value::Null), Standing::Unseen),
            (status("Refused", "it lives"), Standing::Refused("it lives".to_owned())),
            (
                status("Recovering", "it restarts"),
                Standing::Works("it restarts".to_owned()),
            ),
            (status("Recovered", "it serves"), Standing::Done("it serves".to_owned())),
        ] {
            assert_eq!(standing(&recovery), expected);
        }
    }

    #[test]
    fn a_recovery_that_was_begun_goes_on_unless_it_is_over_or_about_others() {
        let lost = |names: [&str; 2]| names.map(str::to_owned);
        let begun = recovery(None, Value::Null);
        assert!(is_same(&begun, "orders", &lost(["orders-2", "orders-1"])));
        assert!(!is_same(&begun, "orders", &lost(["orders-0", "orders-1"])));
        assert!(!is_same(&begun, "others", &lost(["orders-2", "orders-1"])));
        for phase in ["Recovered", "NotNeeded"] {
            let over = recovery(None, json!({"phase": phase}));
            assert!(!is_same(&over, "orders", &lost(["orders-2", "orders-1"])), "{phase}");
        }
    }

    #[test]
    fn a_person_reads_each_loss_and_the_words_of_the_consent() {
        let text = question(&["the newest writes".to_owned()], "orders-0 goes on");
        assert_eq!(
            text,
            "this may be lost:\n  - the newest writes\nyou agree that orders-0 goes on\n"
        );
    }
}
