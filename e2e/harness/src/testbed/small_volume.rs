//! A volume that can be full, and can grow.
//!
//! The bed's other volumes are folders on the host's disk, which no test may fill. This one is a file system of its own in
//! memory. A test makes it small instead of filling it, so that it takes no more memory than what a member writes.

use std::fs;
use std::path::PathBuf;

use rustix::fs::statvfs;
use serde_json::json;

use super::Testbed;
use super::layout::Node;
use crate::command::run;
use crate::error::{Error, Result};
use crate::process::path_outside;

const MIB: u64 = 1 << 20;

/// A volume of a node with a file system of its own. Dropping this removes it, once no pod uses it any more.
#[derive(Debug)]
pub struct SmallVolume<'a> {
    testbed: &'a Testbed,
    node: Node,
    /// Name of the PersistentVolume.
    name: String,
    folder: PathBuf,
}

impl Testbed {
    /// Makes a volume of so many MiB. A claim that is made later gets it by its name.
    ///
    /// # Errors
    /// The file system cannot be mounted, or the apiserver refuses the volume.
    pub fn small_volume(&self, node: Node, namespace: &str, claim: &str, mib: u64) -> Result<SmallVolume<'_>> {
        let machine = self.node(node)?;
        let name = format!("{namespace}-{claim}");
        let folder = machine.folder.join("volumes").join(&name);
        fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
        let options = format!("size={mib}m,mode=777");
        run(machine
            .enter("mount")
            .args(["-t", "tmpfs", "-o", &options, "small-volume"])
            .arg(&folder))?;
        let volume = SmallVolume {
            testbed: self,
            node,
            name,
            folder,
        };
        let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node.to_string()]});
        let object = json!({
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": volume.name},
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "capacity": {"storage": format!("{mib}Mi")},
                "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": namespace, "name": claim},
                "local": {"path": volume.folder},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
                // The provisioner did not make it, so it cannot delete it.
                "persistentVolumeReclaimPolicy": "Retain",
                "storageClassName": "bed",
            },
        });
        self.apply(&object.to_string())?;
        Ok(volume)
    }

    /// Does what the storage driver of a real cluster does for a claim that asks for more: says that it has that now.
    ///
    /// # Errors
    /// There is no such claim.
    pub fn enlarge_claim(&self, namespace: &str, claim: &str) -> Result<()> {
        let object = self.get(&["pvc", claim, "--namespace", namespace])?;
        let patch = json!({"status": {"capacity": object["spec"]["resources"]["requests"]}}).to_string();
        let status = "--subresource=status";
        self.kubectl_in(
            namespace,
            &["patch", "pvc", claim, status, "--type=merge", "--patch", &patch],
        )
        .map(drop)
    }
}

impl SmallVolume<'_> {
    /// Makes the volume as large as what is in it, and so many MiB.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn leave(&self, mib: u64) -> Result<()> {
        // It is mounted on the node's machine, and not here.
        let folder = path_outside(self.testbed.node(self.node)?.init.pid, &self.folder);
        let stat = statvfs(&folder).map_err(|errno| Error::io("look at", &folder)(errno.into()))?;
        let used = (stat.f_blocks - stat.f_bfree) * stat.f_frsize;
        self.resize(used.div_ceil(MIB) + mib)
    }

    /// Makes the volume so many MiB large.
    ///
    /// # Errors
    /// It holds more than that.
    pub fn resize(&self, mib: u64) -> Result<()> {
        let options = format!("remount,size={mib}m");
        let mut mount = self.testbed.node(self.node)?.enter("mount");
        run(mount.args(["-o", &options]).arg(&self.folder)).map(drop)
    }
}

impl Drop for SmallVolume<'_> {
    fn drop(&mut self) {
        // Errors are ignored: in a failing test the first error counts, and all of this goes with the bed.
        drop(
            self.testbed
                .kubectl_in("default", &["delete", "pv", &self.name, "--wait=false"]),
        );
        if let Ok(machine) = self.testbed.node(self.node) {
            drop(run(machine.enter("umount").arg("--lazy").arg(&self.folder)));
        }
    }
}
