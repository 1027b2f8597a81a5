//! The order by which this member leaves the Services.

use super::Context;
use super::error::{ApiError, refuse};
use althing_admin::withdrawal::{PATH, SECONDS_MAX, WithdrawalOrder, WithdrawalPhase};
use althing_admin::{Problem, ProblemReason};
use axum::Json;
use axum::extract::State;
use std::time::Duration;
use tokio::time::Instant;

pub(super) fn phase(context: &Context) -> WithdrawalPhase {
    context.member.client_slots.withdrawal.phase(Instant::now())
}

/// Has this member fail /readyz for a time, and send its clients away if the order says so
#[utoipa::path(put, path = PATH, request_body = WithdrawalOrder, responses(
    (status = 200, description = "how far it is", body = WithdrawalPhase),
    (status = 400, description = "the time is out of range", body = Problem),
    (status = 409, description = "this is another member", body = Problem),
))]
pub(super) async fn withdraw(
    State(context): State<Context>,
    Json(order): Json<WithdrawalOrder>,
) -> Result<Json<WithdrawalPhase>, ApiError> {
    let me = context.member.node.me.to_string();
    if order.member_id != me {
        let message = format!("this is member {me}; send the order to the member that it names");
        return Err(refuse(ProblemReason::Conflict, message));
    }
    if !(1..=SECONDS_MAX).contains(&order.seconds) {
        let message = format!("seconds must be from 1 to {SECONDS_MAX}; renew the order to keep it for longer");
        return Err(refuse(ProblemReason::Invalid, message));
    }
    if phase(&context) == WithdrawalPhase::InService {
        tracing::info!(
            seconds = order.seconds,
            "failing /readyz by an order, to leave the Services"
        );
    }
    let withdrawal = &context.member.client_slots.withdrawal;
    withdrawal.renew(
        Instant::now(),
        Duration::from_secs(order.seconds),
        order.dismiss_clients,
    );
    Ok(Json(phase(&context)))
}

/// Ends this member's withdrawal
#[utoipa::path(delete, path = PATH, responses((status = 200, description = "it has no order", body = WithdrawalPhase)))]
pub(super) async fn end_withdrawal(State(context): State<Context>) -> Json<WithdrawalPhase> {
    context.member.client_slots.withdrawal.cancel(Instant::now());
    Json(phase(&context))
}
