//! Shows how far a piece of work is: a line that changes on a terminal, and otherwise a line now and then.

use std::time::{Duration, Instant};

use althing_backup::work::Progress;
use bytesize::ByteSize;
use indicatif::{HumanCount, ProgressBar};
use parking_lot::Mutex;

/// How often a line is written if there is no terminal: a log of hours stays short.
const LINE: Duration = Duration::from_secs(30);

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
    pub(super) fn new(what: &'static str, bar: ProgressBar) -> Meter {
        Meter {
            what,
            bar,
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
    line += &format!(" {}", ByteSize(progress.bytes));
    if let Some(speed) = progress.bytes.checked_div(time.as_secs()) {
        line += &format!(", {} a second", ByteSize(speed));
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
        assert_eq!(shown, "loading 12,345 keys, 3.0 MiB, 1.0 MiB a second, revision 99");
        (progress.changes, progress.through) = (0, Revision(0));
        assert_eq!(line("saving", progress, Duration::ZERO), "saving 3.0 MiB");
    }
}
