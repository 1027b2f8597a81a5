//! Shows how far a piece of work is: a line that changes on a terminal, and otherwise a line now and then.

use std::time::{Duration, Instant};

use althing_backup::work::Progress;
use indicatif::{HumanBytes, HumanCount, ProgressBar};
use parking_lot::Mutex;

use crate::ui::spinner;

/// How often a line is written if there is no terminal: a log of hours stays short.
const LINE: Duration = Duration::from_secs(30);

/// A step that takes longer says what it waits for.
const SILENCE_MAX: Duration = Duration::from_secs(3);

pub(super) const SILENT_ETCD: &str = "waits for the etcd; check whether its address needs https://, and in its log whether it accepts the client certificate";

pub(super) async fn say_if_slow<T>(step: impl Future<Output = T>, text: &str) -> T {
    let mut step = std::pin::pin!(step);
    if let Ok(result) = tokio::time::timeout(SILENCE_MAX, &mut step).await {
        return result;
    }
    eprintln!("{text}");
    step.await
}

/// The line about a piece of work, on standard error.
pub(super) struct Meter {
    /// What is being done, such as "loading".
    what: &'static str,
    bar: ProgressBar,
    began: Instant,
    /// When the last line was written without a terminal.
    told: Mutex<Instant>,
}

impl Meter {
    pub(super) fn new(what: &'static str) -> Meter {
        Meter {
            what,
            bar: spinner(),
            began: Instant::now(),
            told: Mutex::new(Instant::now()),
        }
    }

    pub(super) fn show(&self, progress: Progress) {
        if !self.bar.is_hidden() {
            self.bar.set_message(line(self.what, progress, self.began.elapsed()));
            return;
        }
        let mut told = self.told.lock();
        if told.elapsed() >= LINE {
            *told = Instant::now();
            eprintln!("{}", line(self.what, progress, self.began.elapsed()));
        }
    }

    /// Writes a line that stays.
    pub(super) fn say(&self, text: &str) {
        self.bar.suspend(|| eprintln!("{text}"));
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

fn line(what: &str, progress: Progress, time: Duration) -> String {
    let mut line = what.to_owned();
    if progress.changes > 0 {
        line += &format!(" {} keys,", HumanCount(progress.changes));
    }
    line += &format!(" {}", HumanBytes(progress.bytes));
    if let Some(speed) = progress.bytes.checked_div(time.as_secs()) {
        line += &format!(", {} a second", HumanBytes(speed));
    }
    if progress.through.0 > 0 {
        line += &format!(", revision {}", progress.through);
    }
    line
}

#[cfg(test)]
mod tests {
    use althing_backup::Revision;

    use super::*;

    #[test]
    fn a_line_has_what_is_known() {
        let mut progress = Progress {
            changes: 12_345,
            bytes: 3 << 20,
            through: Revision(99),
        };
        let shown = line("loading", progress, Duration::from_secs(3));
        assert_eq!(shown, "loading 12,345 keys, 3.00 MiB, 1.00 MiB a second, revision 99");
        (progress.changes, progress.through) = (0, Revision(0));
        assert_eq!(line("saving", progress, Duration::ZERO), "saving 3.00 MiB");
    }
}
