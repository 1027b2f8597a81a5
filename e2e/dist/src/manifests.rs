//! `cargo xtask manifests`: writes the chart's dashboards ([`dashboards`]), and renders the chart for users without Helm,
//! into `manifests/install.yaml` and, for the Operator Lifecycle Manager (OLM), into `manifests/olm`.

mod olm;

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use althing_dashboards as dashboards;
use althing_harness::binaries::Binaries;
use althing_harness::command::run;
use althing_harness::{Error, Result, paths};
use serde_json::Value;

const NAMESPACE: &str = "althing-system";

/// The chart, in the checkout.
pub(crate) const CHART: &str = "charts/althing";

/// The chart without operator, in the checkout.
pub(crate) const STANDALONE: &str = "charts/althing-standalone";

/// All objects in one file, in the checkout.
pub(crate) const INSTALL: &str = "manifests/install.yaml";

/// The folder of the bundle for OLM, in the checkout. It has generated files only.
pub(crate) const BUNDLE: &str = "manifests/olm";

/// The file of the bundle that names the images.
pub(crate) use olm::SERVICE_VERSION;

/// The sample whose objects the bundle offers as examples.
const EXAMPLES: &str = "manifests/samples/quickstart.yaml";

/// Names the origin of the file, and creates the namespace, as `helm --create-namespace` would.
const HEADER: &str = "# Rendered from charts/althing by `cargo xtask manifests`; do not edit.\n---\n\
                      apiVersion: v1\nkind: Namespace\nmetadata:\n  name: althing-system\n";

/// Writes the files.
///
/// # Errors
/// Helm refuses the chart, or OLM could not install what it renders.
pub(crate) fn write() -> Result<()> {
    // Helm renders them with the rest of the chart.
    replace(dashboards::FOLDER, dashboards::files())?;
    replace(BUNDLE, generate()?)
}

/// Writes files. Nothing else stays in `folder`: what the chart no longer has must not stay either.
fn replace(folder: &str, files: BTreeMap<String, String>) -> Result<()> {
    let folder = paths::checkout().join(folder);
    if folder.exists() {
        fs::remove_dir_all(&folder).map_err(Error::io("remove", &folder))?;
    }
    for (name, content) in files {
        let path = paths::checkout().join(name);
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder).map_err(Error::io("create", folder))?;
        }
        fs::write(&path, content).map_err(Error::io("write", &path))?;
    }
    Ok(())
}

/// Checks whether the files are up to date, and whether `helm lint` accepts all charts.
///
/// # Errors
/// A file is not up to date, Helm refuses the chart, or OLM could not install what it renders.
pub(crate) fn check() -> Result<()> {
    let mut files = generate()?;
    files.extend(dashboards::files());
    let is_current = |name: &String, content: &String| read(name).is_ok_and(|present| present == *content);
    let outdated = files.iter().find(|(name, content)| !is_current(name, content));
    let outdated = outdated.map(|(name, _)| name.clone());
    match outdated.or_else(|| left_over(&files)) {
        None => Ok(()),
        Some(name) => Err(Error::refused(
            format!("{name} is not what would be generated now"),
            "run `cargo xtask manifests` and commit the result",
        )),
    }
}

/// A file that would no longer be generated.
fn left_over(files: &BTreeMap<String, String>) -> Option<String> {
    let folders = [format!("{BUNDLE}/{}", olm::OBJECTS), dashboards::FOLDER.to_owned()];
    let mut present = folders.iter().flat_map(|folder| {
        let entries = fs::read_dir(paths::checkout().join(folder)).into_iter().flatten();
        let names = entries.flatten().map(|entry| entry.file_name());
        names.map(move |name| format!("{folder}/{}", name.to_string_lossy()))
    });
    present.find(|name| !files.contains_key(name))
}

/// What is rendered from the chart, by the paths of the files in the checkout.
fn generate() -> Result<BTreeMap<String, String>> {
    let rendered = render()?;
    let objects = parse("what Helm renders", &rendered)?;
    let examples = parse(EXAMPLES, &read(EXAMPLES)?)?;
    let bundle = olm::bundle(&objects, &examples, env!("CARGO_PKG_VERSION"))?;
    let mut files: BTreeMap<String, String> = bundle
        .into_iter()
        .map(|(name, content)| (format!("{BUNDLE}/{name}"), content))
        .collect();
    files.insert(INSTALL.to_owned(), format!("{HEADER}{rendered}"));
    Ok(files)
}

fn render() -> Result<String> {
    let chart = paths::checkout().join(CHART);
    let helm = Binaries::build_family("helm")?.path("helm");
    let linted = [&chart, &paths::checkout().join(STANDALONE)];
    run(Command::new(&helm).args(["lint", "--strict"]).args(linted))?;
    let rendered = run(Command::new(&helm).args(["template", "althing"]).arg(&chart).args([
        "--namespace",
        NAMESPACE,
        "--include-crds",
        // They are for `helm test`.
        "--skip-tests",
    ]))?;
    // Versions of Helm differ in the blank lines between documents.
    let documents: Vec<&str> = rendered.split("\n---\n").map(str::trim_end).collect();
    Ok(documents.join("\n---\n") + "\n")
}

fn parse(what: &str, text: &str) -> Result<Vec<Value>> {
    serde_saphyr::from_multiple(text)
        .map_err(|error| Error::refused(format!("{what} is not valid YAML: {error}"), "correct it"))
}

fn read(name: &str) -> Result<String> {
    let path = paths::checkout().join(name);
    fs::read_to_string(&path).map_err(Error::io("read", &path))
}
