//! Which package of the workspace holds a file, and which packages are built from which.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use althing_harness::command::{self, run};
use althing_harness::{Error, Result};
use serde::Deserialize;

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    kind: Option<String>,
}

/// Our packages by name. Their paths are relative to the checkout.
pub(super) struct PackageGraph(BTreeMap<String, Package>);

impl PackageGraph {
    /// Asks Cargo about the checkout's two workspaces.
    pub(super) fn read(checkout: &Path) -> Result<Self> {
        let mut packages = BTreeMap::new();
        for manifest in ["Cargo.toml", "sql/Cargo.toml"] {
            let mut cargo = command::cargo();
            cargo.args([
                "metadata",
                "--no-deps",
                "--offline",
                "--format-version=1",
                "--manifest-path",
            ]);
            let metadata: Metadata = serde_json::from_str(&run(cargo.arg(checkout.join(manifest)))?)
                .map_err(|error| Error::refused(format!("`cargo metadata`: {error}"), "use the pinned toolchain"))?;
            for mut package in metadata.packages {
                let relative = package.manifest_path.strip_prefix(checkout);
                package.manifest_path = relative.expect("invariant: members lie in the checkout").to_owned();
                packages.insert(package.name.clone(), package);
            }
        }
        Ok(Self(packages))
    }

    /// The innermost package around a file, and the file's path in it.
    pub(super) fn owner<'a>(&self, file: &'a str) -> Option<(&str, &'a Path)> {
        let around = self.0.values().filter_map(|package| {
            let inner = Path::new(file).strip_prefix(package.manifest_path.parent()?).ok()?;
            Some((package.name.as_str(), inner))
        });
        around.min_by_key(|(_, inner)| inner.as_os_str().len())
    }

    /// The packages that are compiled for the binaries of `built` and for the tests of `tested`.
    pub(super) fn closure<'a>(&'a self, built: &[&'a str], tested: &[&'a str]) -> BTreeSet<&'a str> {
        let (mut reached, mut pending) = (BTreeSet::new(), [built, tested].concat());
        while let Some(name) = pending.pop() {
            if !reached.insert(name) {
                continue;
            }
            let package = self.0.get(name);
            let package = package.unwrap_or_else(|| panic!("invariant: a scope names the package {name}"));
            let used = package
                .dependencies
                .iter()
                .filter(|used| used.kind.as_deref() != Some("dev") || tested.contains(&name))
                .map(|used| used.name.as_str());
            pending.extend(used.filter(|used| self.0.contains_key(*used)));
        }
        reached
    }
}
