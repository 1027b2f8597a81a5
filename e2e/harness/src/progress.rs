//! Shows progress on stderr, one line per step: a spinner on a terminal, plain lines in a log.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

/// Interval between two frames of the spinner.
const TICK: Duration = Duration::from_millis(120);
/// Seconds between two lines in a log about the same step: few lines for an hour, and soon a sign of life.
const LINE_GAP: u64 = 30;

/// A step that is under way. If it is dropped without [`Step::done`], it is shown as failed.
#[derive(Debug)]
pub struct Step {
    bar: ProgressBar,
    title: String,
    begun: Instant,
    /// Seconds from then until the last line of [`Step::progress`].
    told: AtomicU64,
    finished: bool,
}

impl Step {
    /// Starts a step and shows its title.
    pub fn begin(title: impl Into<String>) -> Self {
        let title = title.into();
        let bar = ProgressBar::new_spinner();
        let style = ProgressStyle::with_template("{spinner} {prefix} {elapsed:.dim} {wide_msg:.dim}")
            .expect("invariant: the template is a constant that parses");
        bar.set_style(style);
        bar.set_prefix(title.clone());
        bar.enable_steady_tick(TICK);
        if bar.is_hidden() {
            eprintln!("  … {title}");
        }
        Self {
            bar,
            title,
            begun: Instant::now(),
            told: AtomicU64::new(0),
            finished: false,
        }
    }

    /// Shows what the step is doing now; only on a terminal.
    pub fn note(&self, message: impl Into<String>) {
        self.bar.set_message(message.into());
    }

    /// Shows how far a long step is: on a terminal at once, in a log now and then.
    pub fn progress(&self, message: impl Into<String>) {
        let message = message.into();
        let seconds = self.begun.elapsed().as_secs();
        if self.bar.is_hidden() && seconds >= self.told.load(Ordering::Relaxed) + LINE_GAP {
            self.told.store(seconds, Ordering::Relaxed);
            eprintln!("    {}: {message} ({seconds} s)", self.title);
        }
        self.bar.set_message(message);
    }

    /// Marks the step as successful and returns its duration.
    pub fn done(mut self) -> Duration {
        self.close("✓");
        self.begun.elapsed()
    }

    fn close(&mut self, mark: &str) {
        self.finished = true;
        self.bar.finish_and_clear();
        eprintln!("  {mark} {} ({:.1} s)", self.title, self.begun.elapsed().as_secs_f64());
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        if !self.finished {
            self.close("✗");
        }
    }
}
