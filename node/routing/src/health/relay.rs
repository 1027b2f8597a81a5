//! Calls through a third member, to a peer whose link is cut.
//!
//! Request: `RELAY | member u64 | timeout in ms u64 | request`. Response: `ANSWERED | response`, `NOT_SENT`, or anything else
//! if the outcome is unknown. Both travel as control messages, which are JSON otherwise.

use super::PeerRoute;
use crate::platform::{CallError, Platform};
use crate::rpc::message::{ShardRequest, ShardResponse};
use althing_raft::ids::MemberId;
use bytes::{Buf, Bytes};
use std::time::Duration;

const RELAY: u8 = 1;
const ANSWERED: u8 = 1;
const NOT_SENT: u8 = 2;

/// The member through which a peer is reached, if its link is cut.
pub(crate) fn relay_to(platform: &impl Platform, peer: MemberId) -> Option<MemberId> {
    match platform.health()?.findings()?.links.get(&peer)?.route {
        PeerRoute::Relayed { via, .. } => Some(via),
        PeerRoute::Direct | PeerRoute::Unreachable => None,
    }
}

/// As [`crate::platform::Rpc::call`], by the route that is known to work. A failure has that route probed.
pub(crate) async fn call<P: Platform>(
    platform: &P,
    member: MemberId,
    request: &ShardRequest,
    timeout: Duration,
) -> Result<ShardResponse, CallError> {
    if let Some(via) = relay_to(platform, member) {
        return Box::pin(call_via(platform, via, member, request, timeout)).await;
    }
    let response = platform.call(member, request.clone(), timeout).await;
    if response.is_err()
        && let Some(health) = platform.health().filter(|_| member != platform.me())
    {
        health.write().links.entry(member).or_default().is_suspect = true;
    }
    response
}

pub(super) async fn call_via<P: Platform>(
    platform: &P,
    via: MemberId,
    member: MemberId,
    request: &ShardRequest,
    timeout: Duration,
) -> Result<ShardResponse, CallError> {
    let millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
    let body = [
        &[RELAY][..],
        &member.0.to_be_bytes(),
        &millis.to_be_bytes(),
        &request.encode(),
    ]
    .concat();
    let why = || "the relay has not reached the member".to_owned();
    let ShardResponse::Control(mut response) = platform.call(via, ShardRequest::Control(body.into()), timeout).await?
    else {
        return Err(CallError::Unknown(why()));
    };
    match response.try_get_u8() {
        Ok(ANSWERED) => Ok(ShardResponse::decode(response)?),
        Ok(NOT_SENT) => Err(CallError::NotSent(why())),
        Ok(_) | Err(_) => Err(CallError::Unknown(why())),
    }
}

/// Passes a call on. `None` if the control message is of another kind.
pub(crate) async fn answer<P: Platform>(platform: &P, mut body: Bytes) -> Option<Bytes> {
    body.try_get_u8().ok().filter(|kind| *kind == RELAY)?;
    let (member, millis) = (body.try_get_u64().ok()?, body.try_get_u64().ok()?);
    let request = ShardRequest::decode(body).ok()?;
    Some(
        match platform
            .call(MemberId(member), request, Duration::from_millis(millis))
            .await
        {
            Ok(response) => [&[ANSWERED][..], &response.encode()].concat().into(),
            Err(CallError::NotSent(_)) => Bytes::from_static(&[NOT_SENT]),
            Err(CallError::Unknown(_) | CallError::Unreadable(_)) => Bytes::new(),
        },
    )
}
