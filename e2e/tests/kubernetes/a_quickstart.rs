//! Runs the commands of the Kubernetes quickstart as the manual prints them.

use std::fs;

use althing_harness::paths::checkout;
use althing_harness::testbed::Testbed;
use althing_harness::tutorial::Tutorial;
use tempfile::TempDir;

use crate::fixtures::{CHANGE_LIMIT, cli, install_operator, kubectl, sample, testbed};

const PAGE: &str = "docs/start/kubernetes.md";
/// The sections before it push images to a registry, which the bed does not have.
const FIRST_SECTION: &str = "Create a cluster";
const NAMESPACE: &str = "e2e-quickstart";

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn the_commands_of_the_quickstart_page_work() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    kubectl(&testbed, &["create", "namespace", NAMESPACE]);
    follow_page(&testbed, NAMESPACE, &sample("quickstart.yaml"));
    kubectl(&testbed, &["delete", "namespace", NAMESPACE, "--wait=false"]);
}

/// Runs the page's commands, with `manifest` as the sample that they name.
pub(crate) fn follow_page(testbed: &Testbed, namespace: &str, manifest: &str) {
    let terminal = Terminal::open(testbed, namespace);
    fs::write(
        terminal.directory.path().join("manifests/samples/quickstart.yaml"),
        manifest,
    )
    .unwrap();
    let printed = terminal.follow(&Tutorial::read(PAGE, FIRST_SECTION, None).unwrap());
    assert_eq!(printed.lines().filter(|line| *line == "hello").count(), 2);
}

/// A reader's shell, with a namespace.
pub(crate) struct Terminal<'a> {
    testbed: &'a Testbed,
    /// Stands in for the checkout, so that what the commands write stays out of it.
    pub(crate) directory: TempDir,
    /// Runs before the commands.
    pub(crate) prelude: String,
}

impl<'a> Terminal<'a> {
    pub(crate) fn open(testbed: &'a Testbed, namespace: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let samples = directory.path().join("manifests/samples");
        fs::create_dir_all(&samples).unwrap();
        for name in ["quickstart.yaml", "tenants.yaml"] {
            fs::write(samples.join(name), sample(name)).unwrap();
        }
        std::os::unix::fs::symlink(checkout().join("charts"), directory.path().join("charts")).unwrap();
        std::os::unix::fs::symlink(cli(), directory.path().join("kubectl-althing")).unwrap();
        fs::copy(testbed.kubeconfig(), directory.path().join("kubeconfig")).unwrap();
        let prelude = format!(
            "export PATH=\"$PWD:$PATH\" KUBECONFIG=\"$PWD/kubeconfig\" TMPDIR=\"$PWD\"\n\
             kubectl config set-context --current --namespace={namespace}\n"
        );
        Self {
            testbed,
            directory,
            prelude,
        }
    }

    pub(crate) fn follow(&self, tutorial: &Tutorial) -> String {
        let mut timeout = self.testbed.command("timeout").unwrap();
        timeout.arg((CHANGE_LIMIT * 2).as_secs().to_string());
        let printed = tutorial.follow(&mut timeout, self.directory.path(), &self.prelude);
        let printed = printed.unwrap_or_else(|error| panic!("{error}"));
        println!("{printed}");
        printed
    }
}
