//! What `althing why --since` says, for the page `/why` and for programs. This member asks the others, and compares.

use super::Context;
use super::error::{ApiError, refuse};
use super::overview::{ask_each, members};
use crate::clock::wall_millis;
use crate::diagnostics::descriptions::{Question, Unsaid};
use crate::platform::member::Member;
use althing_admin::{Problem, ProblemReason};
use althing_insight::{Report, Silence, Told, Windows, Witness, explain};
use althing_raft::ids::MemberId;
use axum::Json;
use axum::extract::{Query, State};
use serde::Deserialize;
use std::time::Duration;

/// Not among the `paths` of `althing-admin`: the answer is a type of `althing-insight`, which uses that crate.
pub(super) const PATH: &str = "/v1/why";
/// The window of callers that name none, in seconds.
const SINCE: u64 = 15 * 60;
/// How long a caller waits for earlier ones. The page gives up after twice as long.
const TURN_WAIT_MAX: Duration = Duration::from_secs(5);

/// The flags of the command, in seconds.
#[derive(Deserialize)]
pub(super) struct Times {
    #[serde(rename = "sinceSeconds")]
    since: Option<u64>,
    #[serde(rename = "untilSeconds", default)]
    until: u64,
    #[serde(rename = "beforeSeconds")]
    before: Option<u64>,
}

async fn ask(platform: Member, member: MemberId, windows: Windows) -> Result<Told, Unsaid> {
    let [now, before] = windows.queries();
    let before = Question::History(before).ask(&platform, member).await?;
    let asked = wall_millis();
    let now = Question::History(now).ask(&platform, member).await?;
    Ok(Told::new(now, before, asked..=wall_millis()))
}

/// What has changed at all members, the most likely cause of trouble first; the member that is asked asks the others
#[utoipa::path(get, path = PATH,
    params(
        ("sinceSeconds" = Option<u64>, Query, description = "begin of the window, in seconds before now; 900 if absent"),
        ("untilSeconds" = Option<u64>, Query, description = "its end, in seconds before now; 0 if absent"),
        ("beforeSeconds" = Option<u64>, Query,
            description = "compare with the same window so much earlier; with the time right before it if absent"),
    ),
    responses(
        (status = 200, description = "the `report` of `althing why --since 15m -o json`", body = Object),
        (status = 400, description = "the two windows cannot be compared", body = Problem),
    )
)]
pub(super) async fn why(State(context): State<Context>, Query(times): Query<Times>) -> Result<Json<Report>, ApiError> {
    let seconds = Duration::from_secs;
    let since = seconds(times.since.unwrap_or(SINCE));
    let windows = Windows::new(since, seconds(times.until), times.before.map(seconds));
    let windows = windows.map_err(|error| refuse(ProblemReason::Invalid, format!("{error}; choose other times")))?;
    let turn = tokio::time::timeout(TURN_WAIT_MAX, context.looks.why.lock()).await;
    let _turn = turn.map_err(|_| {
        refuse(
            ProblemReason::Unavailable,
            "many others ask this member; ask another one",
        )
    })?;
    let members = members(&context);
    let asked = |platform, member| ask(platform, member, windows);
    let answers = ask_each(&context, members.keys().copied(), asked).await;
    let witness = |(member, told): (MemberId, Result<Told, Unsaid>)| Witness {
        name: members[&member].name.clone(),
        told: told.map_err(|unsaid| Silence {
            reason: unsaid.to_string(),
            is_lost: unsaid != Unsaid::OtherRelease,
        }),
    };
    let mut witnesses: Vec<Witness> = answers.into_iter().map(witness).collect();
    witnesses.sort_by(|one, other| one.name.cmp(&other.name));
    // A day of many members takes milliseconds, for which clients of this thread must not wait.
    let report = tokio::task::spawn_blocking(move || explain(&windows, &witnesses)).await;
    let failed = |error| refuse(ProblemReason::Unavailable, format!("{error}; ask another member"));
    report.map(Json).map_err(failed)
}
