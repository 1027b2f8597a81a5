//! The way of log lines to stderr: a bounded queue, and a thread that writes.
//!
//! Stderr may be a pipe whose reader hangs, or a terminal that was stopped. A write then blocks for as long as that lasts. If a thread that
//! serves requests waited for it, the member would answer no request and no signal, although its disk and its peers are well. So only one
//! thread writes, and lines that find the queue full are dropped and counted.

use althing_admin::address::without_passwords;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::time::Duration;

/// Bytes of lines that may wait: some thousand lines, more than the log of a busy minute at the level `info`, and little memory.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// Longest wait for the last lines before the process ends. A reader that works takes them within milliseconds, and a member that fails must
/// not keep the others waiting for long.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static STDERR: Queue = Queue::new();
static COPIES: Mutex<Vec<File>> = Mutex::new(Vec::new());

/// Has all lines written to this file too. To be called before [`start`].
pub(crate) fn copy_to(file: File) {
    COPIES.lock().push(file);
}

/// Starts the thread. From now on panics are reported through the queue too: the standard library would write to stderr itself, and a thread
/// that cannot finish its panic cannot end the process.
///
/// # Errors
/// If the system gives no thread or no file descriptor.
pub(crate) fn start() -> io::Result<()> {
    // A descriptor of its own: `Stderr` has a lock, and every other thread that writes there would wait for it.
    let mut outputs = vec![File::from(io::stderr().as_fd().try_clone_to_owned()?)];
    outputs.append(&mut COPIES.lock());
    std::thread::Builder::new()
        .name("log output".to_owned())
        .spawn(move || STDERR.write_to(&outputs))?;
    STDERR.lock().has_writer = true;
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        let mut text = format!("thread '{}' {panic}\n", thread.name().unwrap_or("<unnamed>"));
        // Only if the environment asks for it.
        let trace = Backtrace::capture();
        if trace.status() == BacktraceStatus::Captured {
            text.push_str(&trace.to_string());
        }
        STDERR.add(text.as_bytes());
        // The process may end next.
        flush();
    }));
    Ok(())
}

/// Waits until the lines logged so far are written, for a second at most. To be called before the process ends.
pub fn flush() {
    STDERR.flush(FLUSH_TIMEOUT);
}

/// Takes one line. The log's layer makes one for each event, and writes it as a whole.
pub(crate) struct Line;

impl Write for Line {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        STDERR.add(sanitised(line).as_bytes());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Errors quote what users have sent or set. With a line break, that could pass for a line of the audit log.
fn sanitised(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    let text = without_passwords(line.strip_suffix('\n').unwrap_or(&line));
    text.replace('\n', "\\n").replace('\r', "\\r") + "\n"
}

/// Lines on their way.
struct Waiting {
    lines: Vec<u8>,
    /// Lines that found no room since the thread last took some.
    dropped: u64,
    /// The thread is writing lines that it has taken.
    writing: bool,
    /// Whether there is a thread that writes.
    has_writer: bool,
}

struct Queue {
    waiting: Mutex<Waiting>,
    /// There are lines.
    filled: Condvar,
    /// Lines were written.
    written: Condvar,
}

impl Queue {
    const fn new() -> Self {
        Self {
            waiting: Mutex::new(Waiting {
                lines: Vec::new(),
                dropped: 0,
                writing: false,
                has_writer: false,
            }),
            filled: Condvar::new(),
            written: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }

    fn add(&self, line: &[u8]) {
        let mut waiting = self.lock();
        if waiting.lines.len() + line.len() > WAITING_BYTES_MAX {
            waiting.dropped += 1;
            return;
        }
        waiting.lines.extend_from_slice(line);
        drop(waiting);
        self.filled.notify_one();
    }

    /// Takes all lines as soon as there are any, and the number of those that were dropped after them.
    fn take(&self) -> (Vec<u8>, u64) {
        let is_empty = |waiting: &mut Waiting| waiting.lines.is_empty();
        let mut waiting = self.lock();
        self.filled.wait_while(&mut waiting, is_empty);
        waiting.writing = true;
        (std::mem::take(&mut waiting.lines), std::mem::take(&mut waiting.dropped))
    }

    fn write_to(&self, outputs: &[File]) {
        loop {
            let (lines, dropped) = self.take();
            if dropped > 0 {
                // Its place in the queue is behind the lines just taken, where the others are missing.
                tracing::warn!(
                    dropped,
                    "lines of this log are missing here: stderr took none for a while"
                );
            }
            // If the reader has closed the pipe, there is no other place for them.
            for mut output in outputs {
                let _ = output.write_all(&lines);
            }
            self.lock().writing = false;
            self.written.notify_all();
        }
    }

    fn flush(&self, timeout: Duration) {
        let is_busy = |waiting: &mut Waiting| waiting.has_writer && (waiting.writing || !waiting.lines.is_empty());
        // After the timeout the process ends without these lines.
        self.written.wait_while_for(&mut self.lock(), is_busy, timeout);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_without_a_password() {
        let line = sanitised(b"http://u:secret@a failed: \r\nINFO audit: forged\n");
        assert_eq!(line, "http://***@a failed: \\r\\nINFO audit: forged\n");
    }

    #[test]
    fn lines_that_find_no_room_are_dropped_and_counted_until_the_others_are_taken() {
        let queue = Queue::new();
        let line = vec![b'x'; WAITING_BYTES_MAX / 4];
        for _ in 0..7 {
            queue.add(&line);
        }
        let (lines, dropped) = queue.take();
        assert_eq!((lines.len(), dropped), (WAITING_BYTES_MAX, 3));
        queue.add(b"later");
        assert_eq!(queue.take(), (b"later".to_vec(), 0));
    }

    #[test]
    fn the_end_of_the_process_waits_for_its_last_lines_but_not_for_ever() {
        let long = Duration::from_secs(60);
        let queue = Queue::new();
        queue.add(b"no thread writes, as in a test of something else");
        queue.flush(long);
        // The thread has taken the lines, and stderr blocks.
        queue.lock().has_writer = true;
        queue.take();
        queue.flush(Duration::from_millis(1));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                queue.lock().writing = false;
                queue.written.notify_all();
            });
            queue.flush(long);
        });
        assert!(!queue.lock().writing);
    }
}
