//! The output of `up`: a spinner for each member on a terminal, and plain lines otherwise.

use std::collections::BTreeMap;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use parking_lot::Mutex;

use crate::view::paint::{Paint, Tone};

/// Quotes a word for a shell, so that printed commands can be pasted.
pub(crate) fn quoted(word: &str) -> String {
    althing_admin::text::shell_word(word)
}

/// The output of `up`, shared by all workers.
#[derive(Debug)]
pub(crate) struct Ui {
    paint: Paint,
    own_name: String,
    /// `None` if the output is no terminal.
    progress: Option<MultiProgress>,
    spinners: Mutex<BTreeMap<String, ProgressBar>>,
}

/// The interval of a spinner's steps.
pub(crate) const TURN: Duration = Duration::from_millis(100);

/// A line on standard error that turns while something is under way, if that is a terminal.
#[cfg(feature = "kubernetes")]
pub(crate) fn spinner() -> ProgressBar {
    let bar = ProgressBar::new_spinner();
    bar.enable_steady_tick(TURN);
    bar
}

impl Ui {
    pub(crate) fn new(paint: Paint, terminal: bool, own_name: String) -> Ui {
        Ui {
            paint,
            own_name,
            progress: terminal.then(MultiProgress::new),
            spinners: Mutex::default(),
        }
    }

    /// Prints a line that stays.
    pub(crate) fn line(&self, tone: Tone, text: &str) {
        let text = self.paint.text(tone, text);
        match &self.progress {
            // Prints above the spinners, which stay at the bottom. Errors are ignored: the members must not stop
            // because the terminal is gone.
            Some(progress) => drop(progress.println(text)),
            None => self.print(&text),
        }
    }

    /// Prints text that stays, unchanged.
    pub(crate) fn block(&self, text: &str) {
        match &self.progress {
            Some(progress) => progress.suspend(|| self.print(text.trim_end_matches('\n'))),
            None => self.print(text.trim_end_matches('\n')),
        }
    }

    fn print(&self, text: &str) {
        use std::io::Write;
        // Not `println!`, which panics if the reader closes the pipe. The supervisor must go on.
        let mut out = std::io::stdout().lock();
        let _ = writeln!(out, "{text}").and_then(|()| out.flush());
    }

    /// Updates the lines of these members, and removes other lines of their cluster.
    pub(crate) fn members(&self, cluster: &str, members: &[(String, Tone, String)]) {
        let Some(progress) = &self.progress else {
            return;
        };
        let mut spinners = self.spinners.lock();
        let prefix = format!("{cluster}:");
        let gone: Vec<String> = spinners
            .keys()
            .filter(|key| {
                key.strip_prefix(&prefix)
                    .is_some_and(|name| members.iter().all(|(one, _, _)| one != name))
            })
            .cloned()
            .collect();
        for key in gone {
            if let Some(bar) = spinners.remove(&key) {
                bar.finish_and_clear();
                progress.remove(&bar);
            }
        }
        for (name, tone, text) in members {
            let bar = spinners.entry(format!("{prefix}{name}")).or_insert_with(|| {
                let bar = progress.add(ProgressBar::new_spinner());
                if let Ok(style) = ProgressStyle::with_template("  {spinner} {prefix:<14} {msg}") {
                    bar.set_style(style);
                }
                bar.set_prefix(name.clone());
                bar.enable_steady_tick(TURN);
                bar
            });
            bar.set_message(self.paint.text(*tone, text));
        }
    }

    /// The flags of every printed command.
    pub(crate) fn add_flags(&mut self, flags: &str) {
        self.own_name.push_str(flags);
    }

    /// The command by which a person runs this program, so that hints can be pasted.
    pub(crate) fn own_name(&self) -> &str {
        &self.own_name
    }

    /// The colours of the output.
    pub(crate) fn paint(&self) -> Paint {
        self.paint
    }
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn a_printed_word_can_be_pasted_into_a_shell() {
        for (word, expected) in [
            ("/tmp/x-1", "/tmp/x-1"),
            ("my folder/x", "'my folder/x'"),
            ("it's", r"'it'\''s'"),
            ("$HOME", "'$HOME'"),
            ("", "''"),
        ] {
            assert_eq!(quoted(word), expected);
        }
    }
}
