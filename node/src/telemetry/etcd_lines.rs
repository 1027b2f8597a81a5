//! Lines of the log with the names that etcd's have (`level`, `ts`, `caller`, `msg`), for programs that read those.

use serde_json::Value;
use std::fmt::{self, Debug, Write};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Writes such lines.
pub(super) struct EtcdLines;

impl<S, N> FormatEvent<S, N> for EtcdLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let metadata = event.metadata();
        let level = match *metadata.level() {
            Level::ERROR => "error",
            Level::WARN => "warn",
            Level::INFO => "info",
            _ => "debug",
        };
        let (file, line) = (metadata.file().unwrap_or_default(), metadata.line().unwrap_or_default());
        let mut fields = Fields::default();
        event.record(&mut fields);
        let (caller, message) = (quoted(format!("{file}:{line}")), quoted(fields.message));
        write!(writer, r#"{{"level":"{level}","ts":""#)?;
        SystemTime.format_time(&mut writer)?;
        writeln!(writer, r#"","caller":{caller},"msg":{message}{}}}"#, fields.others)
    }
}

fn quoted(text: String) -> Value {
    Value::String(text)
}

/// What an event says.
#[derive(Default)]
struct Fields {
    message: String,
    /// All other fields as JSON, each behind a comma.
    others: String,
}

impl Fields {
    fn add(&mut self, field: &Field, value: Value) {
        match (field.name(), value) {
            ("message", Value::String(message)) => self.message = message,
            (name, value) => {
                let name = quoted(name.to_owned());
                write!(self.others, ",{name}:{value}").expect("invariant: writing to a string cannot fail");
            }
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.add(field, quoted(format!("{value:?}")));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, quoted(value.to_owned()));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use std::io;

    static LINES: Mutex<Vec<u8>> = Mutex::new(Vec::new());

    struct Lines;

    impl io::Write for Lines {
        fn write(&mut self, line: &[u8]) -> io::Result<usize> {
            io::Write::write(&mut *LINES.lock(), line)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_line_has_the_names_of_etcds() {
        let log = tracing_subscriber::fmt()
            .event_format(EtcdLines)
            .with_writer(|| Lines)
            .finish();
        tracing::subscriber::with_default(log, || {
            tracing::info!(address = %"127.0.0.1:2379", peers = 2, ok = true, "ready to \"serve\"");
        });
        let lines = String::from_utf8(LINES.lock().clone()).unwrap();
        let line: Value = serde_json::from_str(lines.trim_end()).unwrap();
        assert_eq!(line["level"], "info");
        assert_eq!(line["msg"], r#"ready to "serve""#);
        assert_eq!(line["address"], "127.0.0.1:2379");
        assert_eq!(line["peers"], 2);
        assert_eq!(line["ok"], true);
        assert!(line["caller"].as_str().unwrap().contains("etcd_lines.rs:"), "{line}");
        assert!(line["ts"].as_str().unwrap().ends_with('Z'), "{line}");
    }
}
