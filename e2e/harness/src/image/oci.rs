//! Builds an OCI image from a program, without a Docker daemon.
//!
//! The same input gives the same bytes: files are in a fixed order, without times or names of the build machine.
//! Source: OCI Image Format Specification 1.1 (image layout, manifest, config).

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::error::{Error, Result};

/// The user that images run as. It is a number, so that Kubernetes can check `runAsNonRoot`.
pub const USER: u32 = 65532;

/// Media types of the OCI Image Format Specification.
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// Where programs are found by their names alone.
const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The content of an image.
#[derive(Debug, Clone)]
pub struct Image {
    /// Reference, such as `localhost/pause:1`.
    pub name: String,
    /// Path of the program on the host. In the image it is `/<file name>`.
    pub program: PathBuf,
    /// Other names of the program, in `/usr/local/bin`: hard links, which take no room.
    pub names: &'static [&'static str],
    /// The loader and the libraries of a program that is linked dynamically. Those of the system have the same paths in the image, and others are in `/lib`.
    pub libraries: Vec<PathBuf>,
    /// What the image is made for.
    pub start: Start,
    /// Labels, such as `org.opencontainers.image.version`.
    pub labels: BTreeMap<String, String>,
}

/// How the program of an image is started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// As the entry point, by [`USER`].
    Program,
    /// Under this one of its other names, by root, and without an entry point. So is etcd's own image: manifests name
    /// the command, and volumes belong to root.
    Named(&'static str),
}

/// Provides further static binaries for `/usr/local/bin`, by architecture.
pub(super) type ImageTools = fn(&str) -> Result<Vec<PathBuf>>;

pub(super) const NO_TOOLS: ImageTools = |_| Ok(Vec::new());

/// A file or folder of a tar archive.
struct Entry<'a> {
    path: &'a str,
    mode: u32,
    content: Content<'a>,
}

enum Content<'a> {
    Folder,
    File(&'a [u8]),
    /// Another name of the file with this path.
    Link(&'a str),
}

/// Writes an image as an archive that `ctr images import` and `skopeo copy` read. `platforms` has the image once for
/// each architecture: under the same name, with the program for that architecture.
///
/// # Errors
/// A program cannot be read, or needs libraries that are not named, or the archive cannot be written.
pub fn write(platforms: &[Image], archive: &Path) -> Result<()> {
    write_with_tools(platforms, NO_TOOLS, archive)
}

/// As [`write()`], with a layer for each tool.
pub(super) fn write_with_tools(platforms: &[Image], tools: ImageTools, archive: &Path) -> Result<()> {
    let mut blobs = BTreeMap::new();
    let mut manifests = Vec::new();
    for image in platforms {
        manifests.push(image.add_to(&mut blobs, tools)?);
    }
    let mut named = match manifests.as_slice() {
        [(_, manifest)] => manifest.clone(),
        several => {
            let manifests = several.iter().map(|(architecture, manifest)| {
                let mut manifest = manifest.clone();
                manifest["platform"] = json!({"architecture": architecture, "os": "linux"});
                manifest
            });
            let index = bytes(&json!({
                "schemaVersion": 2,
                "mediaType": INDEX,
                "manifests": manifests.collect::<Vec<_>>(),
            }));
            let named = descriptor(INDEX, &index);
            add_blob(&mut blobs, index);
            named
        }
    };
    if let Some(Image { name, .. }) = platforms.first() {
        // containerd reads the image's name from the first annotation, other tools from the second.
        named["annotations"] = json!({"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name});
    }
    let index = bytes(&json!({"schemaVersion": 2, "manifests": [named]}));
    blobs.insert("index.json".to_owned(), index);
    blobs.insert("oci-layout".to_owned(), bytes(&json!({"imageLayoutVersion": "1.0.0"})));
    let packed = archive_of(&blobs).map_err(Error::io("write", archive))?;
    fs::write(archive, packed).map_err(Error::io("write", archive))
}

impl Image {
    /// Writes the image for the architecture of its program.
    ///
    /// # Errors
    /// As [`write()`].
    pub fn write(&self, archive: &Path) -> Result<()> {
        write(std::slice::from_ref(self), archive)
    }

    /// Adds the image's layers, config and manifest to the files of an image layout. Returns the program's architecture
    /// and the manifest's descriptor.
    fn add_to(&self, blobs: &mut BTreeMap<String, Vec<u8>>, tools: ImageTools) -> Result<(&'static str, Value)> {
        let program = read(&self.program)?;
        if self.libraries.is_empty() && needs_interpreter(&program) {
            return Err(Error::refused(
                format!(
                    "{} is linked dynamically and would not start in an image without a system",
                    self.program.display()
                ),
                "build it for a static target",
            ));
        }
        let entry_point = format!("/{}", self.program.file_name().unwrap_or_default().to_string_lossy());
        let libraries = self.libraries.iter().map(|path| {
            let content = read(path)?;
            // The image has no `ld.so.cache`, so its loader looks only in the system's folders.
            let is_found = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"]
                .iter()
                .any(|folder| path.starts_with(folder));
            let moved = Path::new("/lib").join(path.file_name().unwrap_or_default());
            let path = if is_found { path } else { &moved };
            Ok((path.to_string_lossy().trim_start_matches('/').to_owned(), content))
        });
        let libraries = libraries.collect::<Result<_>>()?;
        let layer = layer(&entry_point, &program, self.names, &libraries).map_err(Error::io("pack", &self.program))?;
        let start = match self.start {
            Start::Program => {
                json!({"Entrypoint": [entry_point], "User": format!("{USER}:{USER}"), "WorkingDir": "/", "Labels": self.labels})
            }
            Start::Named(name) => {
                json!({"Cmd": [format!("/usr/local/bin/{name}")], "Env": [PATH], "User": "0:0", "WorkingDir": "/", "Labels": self.labels})
            }
        };
        let architecture = architecture(&program);
        let mut layers = vec![layer];
        for tool in tools(architecture)? {
            layers.push(tool_layer(&tool).map_err(Error::io("pack", &tool))?);
        }
        let descriptors = layers
            .iter()
            .map(|layer| descriptor("application/vnd.oci.image.layer.v1.tar", layer));
        let descriptors: Vec<Value> = descriptors.collect();
        let digests: Vec<&Value> = descriptors.iter().map(|layer| &layer["digest"]).collect();
        let config = bytes(&json!({
            "architecture": architecture,
            "os": "linux",
            "config": start,
            // A layer is not compressed, so its digest is also that of its content.
            "rootfs": {"type": "layers", "diff_ids": digests},
        }));
        let manifest = bytes(&json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": descriptor("application/vnd.oci.image.config.v1+json", &config),
            "layers": descriptors,
        }));
        let described = descriptor(MANIFEST, &manifest);
        for content in layers.into_iter().chain([config, manifest]) {
            add_blob(blobs, content);
        }
        Ok((architecture, described))
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(Error::io("read", path))
}

/// Adds a file that is named by its digest.
fn add_blob(blobs: &mut BTreeMap<String, Vec<u8>>, content: Vec<u8>) {
    let name = format!("blobs/sha256/{}", sha256(&content).trim_start_matches("sha256:"));
    blobs.insert(name, content);
}

/// `libraries` has their contents by their paths without the first `/`.
fn layer(
    entry_point: &str,
    program: &[u8],
    names: &[&str],
    libraries: &BTreeMap<String, Vec<u8>>,
) -> std::io::Result<Vec<u8>> {
    let passwd = format!("root:x:0:0:root:/:/none\nnonroot:x:{USER}:{USER}:nonroot:/:/none\n");
    let group = format!("root:x:0:\nnonroot:x:{USER}:\n");
    let target = entry_point.trim_start_matches('/');
    let links: Vec<String> = names.iter().map(|name| format!("usr/local/bin/{name}")).collect();
    let mut entries = vec![
        Entry {
            path: "etc/",
            mode: 0o755,
            content: Content::Folder,
        },
        Entry {
            path: "etc/group",
            mode: 0o644,
            content: Content::File(group.as_bytes()),
        },
        Entry {
            path: "etc/passwd",
            mode: 0o644,
            content: Content::File(passwd.as_bytes()),
        },
        Entry {
            path: "tmp/",
            mode: 0o1777,
            content: Content::Folder,
        },
        Entry {
            path: target,
            mode: 0o755,
            content: Content::File(program),
        },
    ];
    let paths = links.iter().chain(libraries.keys());
    let folders: BTreeSet<&str> = paths.flat_map(|path| folders_of(path)).collect();
    entries.extend(folders.into_iter().map(|path| Entry {
        path,
        mode: 0o755,
        content: Content::Folder,
    }));
    entries.extend(links.iter().map(|path| Entry {
        path,
        mode: 0o755,
        content: Content::Link(target),
    }));
    entries.extend(libraries.iter().map(|(path, content)| Entry {
        path,
        mode: 0o755,
        content: Content::File(content),
    }));
    let mut builder = tar::Builder::new(Vec::new());
    for entry in &entries {
        append(&mut builder, entry)?;
    }
    builder.into_inner()
}

fn tool_layer(tool: &Path) -> std::io::Result<Vec<u8>> {
    let path = format!("usr/local/bin/{}", tool.file_name().unwrap_or_default().display());
    let (binary, mut builder) = (fs::read(tool)?, tar::Builder::new(Vec::new()));
    let folders = folders_of(&path).map(|folder| (folder, Content::Folder));
    for (path, content) in folders.chain([(path.as_str(), Content::File(&binary))]) {
        append(
            &mut builder,
            &Entry {
                path,
                mode: 0o755,
                content,
            },
        )?;
    }
    builder.into_inner()
}

/// The folders on the way to a file, each with the `/` at its end.
fn folders_of(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(at, _)| &path[..=at])
}

fn archive_of(files: &BTreeMap<String, Vec<u8>>) -> std::io::Result<Vec<u8>> {
    let mut builder = tar::Builder::new(Vec::new());
    for (path, content) in files {
        append(
            &mut builder,
            &Entry {
                path,
                mode: 0o644,
                content: Content::File(content),
            },
        )?;
    }
    builder.into_inner()
}

fn append(builder: &mut tar::Builder<Vec<u8>>, entry: &Entry<'_>) -> std::io::Result<()> {
    let mut header = tar::Header::new_ustar();
    let (kind, content): (_, &[u8]) = match entry.content {
        Content::Folder => (tar::EntryType::Directory, &[]),
        Content::File(content) => (tar::EntryType::Regular, content),
        Content::Link(_) => (tar::EntryType::Link, &[]),
    };
    header.set_entry_type(kind);
    header.set_mode(entry.mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(content.len() as u64);
    if let Content::Link(target) = entry.content {
        return builder.append_link(&mut header, entry.path, target);
    }
    builder.append_data(&mut header, entry.path, content)
}

fn descriptor(media_type: &str, content: &[u8]) -> Value {
    json!({"mediaType": media_type, "digest": sha256(content), "size": content.len()})
}

fn sha256(content: &[u8]) -> String {
    let digest = Sha256::digest(content);
    digest
        .iter()
        .fold("sha256:".to_owned(), |text, byte| text + &format!("{byte:02x}"))
}

fn bytes(value: &Value) -> Vec<u8> {
    value.to_string().into_bytes()
}

/// The architecture of an ELF file (header field `e_machine`), by its name in OCI images. We build no other ones.
fn architecture(program: &[u8]) -> &'static str {
    const EM_AARCH64: &[u8] = &[0xb7, 0];
    if program.get(18..20) == Some(EM_AARCH64) {
        "arm64"
    } else {
        "amd64"
    }
}

/// Whether an ELF file names a dynamic loader (program header `PT_INTERP`, System V ABI). It reads only 64-bit
/// little-endian files, which our images use; for all others it returns false.
fn needs_interpreter(program: &[u8]) -> bool {
    const PT_INTERP: u32 = 3;
    let field = |offset: usize, length: usize| program.get(offset..offset + length);
    let number = |offset, length| {
        field(offset, length).map(|field| {
            field
                .iter()
                .rev()
                .fold(0_u64, |number, byte| number << 8 | u64::from(*byte))
        })
    };
    if field(0, 6) != Some(b"\x7fELF\x02\x01") {
        return false;
    }
    let (Some(table), Some(size), Some(count)) = (number(32, 8), number(54, 2), number(56, 2)) else {
        return false;
    };
    (0..count).any(|index| {
        let header = usize::try_from(table + index * size).unwrap_or(usize::MAX - 4);
        number(header, 4) == Some(u64::from(PT_INTERP))
    })
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn image(program: &Path) -> Image {
        let labels = BTreeMap::from([("org.opencontainers.image.version".to_owned(), "1".to_owned())]);
        Image {
            name: "localhost/x:1".to_owned(),
            program: program.to_owned(),
            names: &["other"],
            libraries: Vec::new(),
            start: Start::Program,
            labels,
        }
    }

    fn write(folder: &Path, name: &str, program: &[u8]) -> Result<Vec<u8>> {
        let path = folder.join("program");
        fs::write(&path, program).unwrap();
        let archive = folder.join(name);
        image(&path).write(&archive)?;
        Ok(fs::read(archive).unwrap())
    }

    #[test]
    fn the_same_program_gives_the_same_archive() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(
            write(folder.path(), "a", b"static").unwrap(),
            write(folder.path(), "b", b"static").unwrap()
        );
        assert_ne!(
            write(folder.path(), "a", b"static").unwrap(),
            write(folder.path(), "b", b"another").unwrap()
        );
    }

    /// The files of an archive.
    fn unpack(archive: &[u8]) -> BTreeMap<String, Vec<u8>> {
        let mut files = BTreeMap::new();
        for entry in tar::Archive::new(archive).entries().unwrap() {
            let mut entry = entry.unwrap();
            let path = entry.path().unwrap().to_string_lossy().into_owned();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            files.insert(path, content);
        }
        files
    }

    fn parse(content: &[u8]) -> Value {
        serde_json::from_slice(content).unwrap()
    }

    /// The file that a descriptor refers to.
    fn follow<'a>(files: &'a BTreeMap<String, Vec<u8>>, reference: &Value) -> &'a [u8] {
        let digest = reference["digest"].as_str().unwrap();
        let blob = &files[&format!("blobs/{}", digest.replace(':', "/"))];
        assert_eq!(sha256(blob), digest);
        assert_eq!(reference["size"], blob.len());
        blob
    }

    #[test]
    fn every_blob_is_named_by_its_digest_and_every_reference_leads_to_one() {
        let folder = tempfile::tempdir().unwrap();
        let files = unpack(&write(folder.path(), "a", b"static").unwrap());
        let manifest = parse(follow(&files, &parse(&files["index.json"])["manifests"][0]));
        let config = parse(follow(&files, &manifest["config"]));
        let layer = follow(&files, &manifest["layers"][0]);
        assert_eq!(config["rootfs"]["diff_ids"][0], sha256(layer));
        assert_eq!(config["config"]["User"], "65532:65532");
        assert_eq!(config["config"]["Entrypoint"], json!(["/program"]));
    }

    #[test]
    fn an_image_for_two_architectures_has_one_name_and_a_manifest_for_each() {
        let folder = tempfile::tempdir().unwrap();
        let platforms = [("x86-64", 0x3e), ("aarch64", 0xb7)].map(|(name, machine)| {
            let path = folder.path().join(name);
            // As much of an ELF header as names the machine.
            let mut header = vec![0_u8; 20];
            header[18] = machine;
            fs::write(&path, header).unwrap();
            image(&path)
        });
        let archive = folder.path().join("archive");
        super::write(&platforms, &archive).unwrap();
        let files = unpack(&fs::read(archive).unwrap());
        let named = &parse(&files["index.json"])["manifests"];
        assert_eq!(named.as_array().map(Vec::len), Some(1));
        assert_eq!(
            named[0]["annotations"]["org.opencontainers.image.ref.name"],
            "localhost/x:1"
        );
        let index = parse(follow(&files, &named[0]));
        for (at, architecture) in ["amd64", "arm64"].into_iter().enumerate() {
            let reference = &index["manifests"][at];
            assert_eq!(reference["platform"]["architecture"], architecture);
            let manifest = parse(follow(&files, reference));
            let config = parse(follow(&files, &manifest["config"]));
            assert_eq!(config["architecture"], architecture);
        }
    }

    #[test]
    fn the_program_is_in_the_layer_once_and_has_its_other_names() {
        let layer = layer("/program", b"static", &["etcd"], &BTreeMap::new()).unwrap();
        let mut found = Vec::new();
        for entry in tar::Archive::new(layer.as_slice()).entries().unwrap() {
            let entry = entry.unwrap();
            if ["program", "usr/local/bin/etcd"]
                .map(Path::new)
                .contains(&&*entry.path().unwrap())
            {
                let target = entry.link_name().unwrap().map(|target| target.into_owned());
                found.push((entry.size(), target));
            }
        }
        assert_eq!(found, [(6, None), (0, Some(PathBuf::from("program")))]);
    }

    #[test]
    fn a_program_that_needs_a_loader_is_refused_unless_its_libraries_are_named() {
        // On ordinary systems `sh` is linked dynamically.
        let mut image = image(Path::new("/bin/sh"));
        let folder = tempfile::tempdir().unwrap();
        let archive = folder.path().join("archive");
        let error = image.write(&archive).unwrap_err();
        assert!(error.to_string().contains("linked dynamically"), "{error}");
        image.libraries = vec![PathBuf::from("/bin/sh")];
        image.write(&archive).unwrap();
    }

    #[test]
    fn a_library_has_its_path_in_the_layer_and_each_folder_is_there_before_it() {
        let libraries = BTreeMap::from([("lib/x86/libc.so.6".to_owned(), b"library".to_vec())]);
        let layer = layer("/program", b"dynamic", &["etcd"], &libraries).unwrap();
        let mut archive = tar::Archive::new(layer.as_slice());
        let entries = archive.entries().unwrap().map(|entry| entry.unwrap());
        let paths: Vec<String> = entries
            .map(|entry| entry.path().unwrap().to_string_lossy().into_owned())
            .collect();
        let place = |path: &str| paths.iter().position(|other| other == path).unwrap();
        assert!(place("lib/") < place("lib/x86/") && place("lib/x86/") < place("lib/x86/libc.so.6"));
        assert!(place("usr/local/bin/") < place("usr/local/bin/etcd"));
        assert_eq!(paths.iter().collect::<BTreeSet<_>>().len(), paths.len());
    }
}
