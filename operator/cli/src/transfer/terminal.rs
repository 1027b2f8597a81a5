//! The terminal of a transfer: its notices and progress on standard error, Enter, and signals.

use std::fmt::Debug;
use std::io;
use std::path::PathBuf;

use althing_transfer::{Frontend, Interruption, ProgressMeter};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use indicatif::{MultiProgress, ProgressBar};
use procfs_core::FromRead;
use procfs_core::process::Status;
use tokio::signal::unix::{SignalKind, signal};
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use super::meter::Meter;
use crate::ui::TURN;

#[derive(Clone, Default)]
pub(super) struct Terminal {
    meters: MultiProgress,
}

impl Terminal {
    /// From now on it prints the notices of all transfers.
    pub(super) fn install() -> Self {
        let (terminal, notices) = (
            Self::default(),
            Targets::new().with_target("althing_transfer", Level::INFO),
        );
        tracing_subscriber::registry()
            .with(notices)
            .with(terminal.clone())
            .init();
        terminal
    }
}

impl<S: Subscriber> Layer<S> for Terminal {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let label = if *event.metadata().level() == Level::WARN {
            "warning: "
        } else {
            ""
        };
        event.record(&mut |_: &Field, text: &dyn Debug| self.meters.suspend(|| eprintln!("{label}{text:?}")));
    }
}

impl Frontend for Terminal {
    fn meter(&self, activity: &'static str) -> ProgressMeter {
        let bar = self.meters.add(ProgressBar::new_spinner());
        bar.enable_steady_tick(TURN);
        let meter = Meter::new(activity, bar);
        Box::new(move |progress| meter.show(progress))
    }

    fn confirmation(&self) -> LocalBoxFuture<'static, ()> {
        enter().boxed_local()
    }

    fn interruption(&self) -> io::Result<LocalBoxFuture<'static, Interruption>> {
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        let mut hangup = ends_at_hangup().then(|| signal(SignalKind::hangup())).transpose()?;
        Ok(Box::pin(async move {
            tokio::select! {
                _ = interrupt.recv() => Interruption::Interrupt,
                _ = terminate.recv() => Interruption::Terminate,
                Some(()) = async { hangup.as_mut()?.recv().await } => Interruption::Hangup,
            }
        }))
    }

    fn resume_folder(&self) -> PathBuf {
        crate::run::state_dir("althing-loads")
    }
}

/// Ends when a person presses Enter, and never if standard input is closed.
async fn enter() {
    let (pressed, wait) = tokio::sync::oneshot::channel();
    // Not a task of the runtime, which would wait for the person before the program ends.
    std::thread::spawn(move || {
        let read = io::stdin().read_line(&mut String::new());
        if read.is_ok_and(|bytes| bytes > 0) {
            let _ = pressed.send(());
        }
    });
    if wait.await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Whether SIGHUP would end this process. Under `nohup` it does not, and a handler would undo that.
fn ends_at_hangup() -> bool {
    // The lowest bit is that of signal 1.
    Status::from_file("/proc/self/status").is_ok_and(|status| status.sigign & 1 == 0)
}
