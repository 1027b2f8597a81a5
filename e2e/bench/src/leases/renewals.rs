//! Clients that renew leases, while the leader is killed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use althing_harness::error::{Error, Result};
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use futures::future::join_all;
use tonic::Status;

use super::super::cluster::Cluster;
use super::super::load::{Clock, Connections, connect, failed, leader};
use super::plan::{self, Schedule};
use super::report::{Observed, Renewed};
use super::{grant_all, keep_alives};

/// Time until a client whose stream has ended tries the next member.
const RETRY: Duration = Duration::from_millis(100);

/// Grants the leases.
///
/// # Errors
/// A grant fails, or they take so long that the first leases would expire before they are renewed.
pub(super) async fn grant(connections: &Connections, schedule: Schedule, clock: Clock) -> Result<Duration> {
    let begun = clock.now();
    let granted = grant_all(schedule, |lease| connections.of(lease)).await;
    granted.map_err(failed("granting leases"))?;
    let took = clock.now() - begun;
    // The last renewals of the first round come an interval later, those of the first leases at once.
    if took + schedule.interval() > schedule.ttl {
        return Err(Error::refused(
            format!("granting {} leases took {:.0} s", schedule.leases, took.as_secs_f64()),
            "give them a longer time to live, or grant fewer",
        ));
    }
    Ok(took)
}

/// Renews all leases for an interval, kills the leader, and goes on for two intervals. By then each lease has been
/// renewed again, or is lost.
pub(super) async fn renew(
    cluster: &mut Cluster,
    addresses: &[String],
    schedule: Schedule,
    clock: Clock,
) -> Result<Observed> {
    let clients = Clients {
        addresses,
        schedule,
        clock,
        begun: clock.now(),
        answered: vec![Cell::new(0); schedule.connections],
        renewed: RefCell::default(),
    };
    let (begun, interval) = (clients.begun, schedule.interval());
    let change = async {
        let before = cluster.cpu()?;
        clock.reach(begun + interval).await;
        let cpu = cluster.cpu()? - before;
        let leader = leader(addresses).await.map_err(failed("looking for the leader"))?;
        let killed = clock.now() - begun;
        // This holds up the clients too, for as long as the kernel needs to end a process.
        cluster.kill(leader)?;
        clock.reach(begun + killed + interval * 2).await;
        Ok::<_, Error>((killed, cpu))
    };
    let renewing = join_all((0..schedule.connections).map(|connection| clients.renew(connection)));
    let (killed, cpu) = tokio::select! {
        _ = renewing => unreachable!("invariant: clients renew until they are dropped"),
        outcome = change => outcome?,
    };
    let end = clock.now() - begun;
    let overdue = |(connection, answered): (usize, &Cell<usize>)| {
        schedule.unanswered(connection, answered.get(), end.saturating_sub(interval))
    };
    Ok(Observed {
        unanswered: clients.answered.iter().enumerate().map(overdue).sum(),
        renewed: clients.renewed.into_inner(),
        killed,
        cpu,
    })
}

/// One client for each connection, with one stream at a time.
struct Clients<'a> {
    addresses: &'a [String],
    schedule: Schedule,
    clock: Clock,
    /// The beginning of the schedule.
    begun: Duration,
    /// Number of answers that each client has got.
    answered: Vec<Cell<usize>>,
    renewed: RefCell<Vec<Renewed>>,
}

impl Clients<'_> {
    /// Renews a client's leases until this future is dropped. If a stream ends, the client goes on at the next member.
    async fn renew(&self, connection: usize) {
        for address in self.addresses.iter().cycle().skip(connection % self.addresses.len()) {
            // The reason does not matter: what counts is how late the renewals become.
            drop(self.renew_at(address, connection).await);
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Renews from the first renewal without an answer on, until the stream ends. What is overdue is sent at once.
    async fn renew_at(&self, address: &str, connection: usize) -> std::result::Result<(), Status> {
        let (schedule, clock, begun) = (self.schedule, self.clock, self.begun);
        let answered = &self.answered[connection];
        let requests = keep_alives(schedule, connection, answered.get(), begun, clock);
        let mut client = LeaseClient::new(connect(address).await?);
        let mut responses = client.lease_keep_alive(requests).await?.into_inner();
        // Renewals with an answer that has overtaken another one.
        let mut ahead = BTreeSet::new();
        while let Some(response) = responses.message().await? {
            // Each lease comes once in so many.
            let mut open = (answered.get()..)
                .filter(|number| !ahead.contains(number))
                .take(schedule.leases);
            let number = open.find(|number| plan::id(schedule.renewal(connection, *number).lease) == response.id);
            let number = number.ok_or_else(|| Status::internal("an answer to another request"))?;
            ahead.insert(number);
            while ahead.remove(&answered.get()) {
                answered.set(answered.get() + 1);
            }
            let renewal = schedule.renewal(connection, number);
            self.renewed.borrow_mut().push(Renewed {
                lease: renewal.lease,
                due: renewal.due,
                late: clock.now().saturating_sub(begun + renewal.due),
                found: response.ttl > 0,
            });
        }
        Ok(())
    }
}
