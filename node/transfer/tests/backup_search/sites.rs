//! A seeded search with several sites: a tenant serves its newest saved state, or is closed with a reason.
//!
//! Members, agents and continuous backups are real, and so is the S3 server. A few lines stand in for the operator. Each tenant has a
//! client that reads and writes wherever the tenant answers, also at a home that it has lost.

mod client;
mod lineage;
mod sequence;
mod site;
mod step;

use std::path::PathBuf;

use self::sequence::SiteSequence;
use self::step::{Scope, Step};
use crate::gateway::Gateway;
use crate::{SEQUENCE_LIMIT, block_on, search, setting, steps};

const FULL_SEQUENCES: u64 = 100;

/// What a whole search must see, beside each step.
#[derive(Clone, Copy, Debug)]
enum Outcome {
    HandedOver,
    FailedBack,
    ForcedWithoutLoss,
    ForcedWithLoss,
    TwoHomesAfterForce,
    ReportedSaveKept,
    ClosedWithReason,
    Expired,
}

#[test]
#[ignore = "run by the search"]
fn helper_sequence() {
    let seed = setting("SEQUENCE_SEED").unwrap();
    block_on(async {
        let [gateway, server] = ["SEQUENCE_GATEWAY", "SEQUENCE_SERVER"].map(|name| setting(name).unwrap());
        let (folder, gateway) = (
            setting::<PathBuf>("SEQUENCE_FOLDER").unwrap(),
            Gateway::start(gateway, server).await,
        );
        let (clusters, steps) = step::draw(seed, steps());
        let sequence = SiteSequence::run(seed, folder, Some(gateway), clusters, steps);
        let ended = tokio::time::timeout(SEQUENCE_LIMIT, Box::pin(sequence)).await;
        ended.expect("the sequence ends");
    });
}

#[test]
#[ignore = "needs MinIO, curl and a C compiler: cargo xtask long sites"]
fn long_a_tenant_serves_its_newest_saved_state_or_is_closed_with_a_reason() {
    use Outcome::*;
    let outcomes = [
        HandedOver,
        FailedBack,
        ForcedWithoutLoss,
        ForcedWithLoss,
        TwoHomesAfterForce,
        ReportedSaveKept,
        ClosedWithReason,
        Expired,
    ];
    let kinds = step::KINDS.iter().map(|(kind, _)| (*kind).to_owned());
    let kinds = kinds.chain(outcomes.map(|outcome| format!("{outcome:?}")));
    search("sites::helper_sequence", FULL_SEQUENCES, &Vec::from_iter(kinds));
}

#[test]
fn tenants_go_to_a_second_site_and_back_under_writes_and_outlast_a_total_loss() {
    let (folder, blue) = (tempfile::tempdir().unwrap(), Scope::One("blue"));
    let steps = vec![
        Step::Settle,
        Step::Plan(1, blue),
        Step::Consent(0),
        Step::Settle,
        Step::RestartAgents(1),
        Step::Plan(1, Scope::All),
        Step::Consent(0),
        Step::Settle,
        Step::Plan(0, Scope::All),
        Step::Consent(1),
        Step::Settle,
        Step::Force(1, blue),
        Step::Settle,
        Step::Lose(0),
        Step::Lose(1),
    ];
    block_on(Box::pin(SiteSequence::run(0, folder.path().to_owned(), None, 1, steps)));
}
