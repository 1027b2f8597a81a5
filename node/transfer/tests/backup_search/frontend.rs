//! The program around the product's commands.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use althing_transfer::{Frontend, Interruption, ProgressMeter};
use futures::future::{LocalBoxFuture, pending};
use tokio::sync::Notify;

/// Shows nothing. Its clones are interrupted together.
#[derive(Clone)]
pub(crate) struct SilentFrontend {
    resume_folder: PathBuf,
    ctrl_c: Rc<Notify>,
}

impl SilentFrontend {
    pub(crate) fn new(folder: &Path) -> Self {
        Self {
            resume_folder: folder.join("resume"),
            ctrl_c: Rc::default(),
        }
    }

    pub(crate) fn interrupt(&self) {
        self.ctrl_c.notify_one();
    }
}

impl Frontend for SilentFrontend {
    fn meter(&self, _: &'static str) -> ProgressMeter {
        Box::new(|_| {})
    }

    fn confirmation(&self) -> LocalBoxFuture<'static, ()> {
        Box::pin(pending())
    }

    fn interruption(&self) -> io::Result<LocalBoxFuture<'static, Interruption>> {
        let ctrl_c = self.ctrl_c.clone();
        Ok(Box::pin(async move {
            ctrl_c.notified().await;
            Interruption::Interrupt
        }))
    }

    fn resume_folder(&self) -> PathBuf {
        self.resume_folder.clone()
    }
}
