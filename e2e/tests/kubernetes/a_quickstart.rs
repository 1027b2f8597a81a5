//! Runs the commands of the Kubernetes quickstart as the manual prints them.

use std::fs;

use althing_harness::command::run;
use althing_harness::paths::checkout;
use althing_harness::testbed::Testbed;

use crate::fixtures::{CHANGE_LIMIT, install_operator, kubectl, sample, testbed};

const PAGE: &str = "docs/start/kubernetes.md";
/// The sections before it push images to a registry, which the bed does not have.
const FIRST_SECTION: &str = "\n## Create a cluster\n";
const NAMESPACE: &str = "e2e-quickstart";

fn script() -> String {
    let page = fs::read_to_string(checkout().join(PAGE)).unwrap();
    let (_, sections) = page.split_once(FIRST_SECTION).expect("the page has the section");
    let blocks = sections.split("```sh\n").skip(1);
    blocks.map(|block| block.split_once("```").unwrap().0).collect()
}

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
    // Stands in for the checkout, so that what the commands write stays out of it.
    let directory = tempfile::tempdir().unwrap();
    let [samples, kubeconfig, log] = ["manifests/samples", "kubeconfig", "log"].map(|name| directory.path().join(name));
    fs::create_dir_all(&samples).unwrap();
    fs::write(samples.join("quickstart.yaml"), manifest).unwrap();
    fs::copy(testbed.kubeconfig(), &kubeconfig).unwrap();
    // Output goes to a file, because a port-forward that a failure leaves behind would keep a pipe open.
    let prelude = format!(
        "exec > log 2>&1\n\
         trap 'jobs -p | xargs --no-run-if-empty kill || true' EXIT\n\
         export KUBECONFIG=\"$PWD/kubeconfig\" TMPDIR=\"$PWD\"\n\
         kubectl config set-context --current --namespace={namespace}\n"
    );
    let mut shell = testbed.command("timeout").unwrap();
    shell
        .arg((CHANGE_LIMIT * 2).as_secs().to_string())
        .args(["bash", "-euo", "pipefail", "-c", &(prelude + &script())])
        .current_dir(&directory);
    let outcome = run(&mut shell);
    let printed = fs::read_to_string(log).unwrap();
    println!("{printed}");
    outcome.unwrap();
    assert_eq!(printed.lines().filter(|line| *line == "hello").count(), 2);
}
