//! A machine's clock.

use althing_raft::ids::Now;

/// A clock with its own zero and rate, which may change. Monotonic, as in production.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// Its value at `since`.
    pub(crate) offset: u64,
    /// When its present rate began, in true time; before that it stands still.
    pub(crate) since: u64,
    /// Parts per million that it gains on true time; negative if it loses.
    pub(crate) drift_ppm: i64,
}

const MILLION: u128 = 1_000_000;

impl Clock {
    pub(crate) fn local(self, world: u64) -> Now {
        let elapsed = u128::from(world.saturating_sub(self.since)) * self.rate() / MILLION;
        Now(self.offset + u64::try_from(elapsed).expect("invariant: runs last minutes"))
    }

    /// The first true time at which the clock has reached `local`.
    pub(crate) fn world(self, local: Now) -> u64 {
        let elapsed = u128::from(local.0.saturating_sub(self.offset)) * MILLION;
        u64::try_from(elapsed.div_ceil(self.rate()))
            .unwrap_or(u64::MAX)
            .saturating_add(self.since)
    }

    /// Changes the rate from now on.
    pub(crate) fn change(&mut self, world: u64, drift_ppm: i64) {
        self.offset = self.local(world).0;
        self.since = world;
        self.drift_ppm = drift_ppm;
    }

    /// The machine is paused until then, which is no sooner than any earlier pause ends. A clock that `stops`, or that stands already,
    /// goes on with the machine: a process that ran beside a standing clock would never see a timeout.
    pub(crate) fn pause(&mut self, world: u64, until: u64, stops: bool) {
        if stops || self.since > world {
            self.offset = self.local(world).0;
            self.since = until;
        }
    }

    fn rate(self) -> u128 {
        u128::try_from(1_000_000 + self.drift_ppm).expect("invariant: no clock stands still")
    }
}
