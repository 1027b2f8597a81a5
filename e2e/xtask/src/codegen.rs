//! `cargo xtask codegen`: generates the Rust code of `node/api/proto` from the `.proto` files, and the descriptors that
//! the JSON gateway needs. The result is checked in, so that building the project does not need protoc.
//!
//! The generator (protox parses, tonic-prost-build writes) needs the feature `codegen`, because it would double the
//! build time of xtask. Without the feature, `run` starts the same task again with it.

use althing_harness::paths;
use std::path::Path;

/// Folder of the `.proto` files, relative to the workspace's root.
#[cfg(feature = "codegen")]
const PROTO_DIR: &str = "node/api/proto";
/// Folder of the generated files, relative to the workspace's root.
#[cfg(feature = "codegen")]
const OUT_DIR: &str = "node/api/proto/src/generated";
/// Name of the generated file that describes all messages and services: a `FileDescriptorSet`.
#[cfg(feature = "codegen")]
const DESCRIPTORS: &str = "descriptors.bin";

/// Why no code was generated, or why the check failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CodegenError {
    /// A file could not be read or written.
    #[error("{path}: {source}")]
    File {
        /// Path of the file or folder.
        path: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// A `.proto` file is invalid, or no Rust code could be generated from it.
    #[cfg(feature = "codegen")]
    #[error("{PROTO_DIR}: {0}")]
    Generate(String),
    /// A checked-in file differs from the generator's output.
    #[cfg(feature = "codegen")]
    #[error("{OUT_DIR}/{0} is not what {PROTO_DIR} says: run `cargo xtask codegen` and commit the result")]
    Drift(String),
    /// The run with the feature failed.
    #[cfg(not(feature = "codegen"))]
    #[error("`cargo run --package xtask --features codegen` failed: {0}")]
    Rerun(String),
}

fn file_error(path: &Path) -> impl FnOnce(std::io::Error) -> CodegenError {
    let path = path.display().to_string();
    move |source| CodegenError::File { path, source }
}

/// Writes the generated files; with `check`, compares them with the checked-in ones instead.
///
/// # Errors
/// See [`CodegenError`]; with `check`, [`CodegenError::Drift`] names the first file that differs.
#[cfg(not(feature = "codegen"))]
pub(crate) fn run(check: bool) -> Result<(), CodegenError> {
    let mut command = althing_harness::command::cargo();
    command
        .args([
            "run",
            "--quiet",
            "--package",
            "xtask",
            "--features",
            "codegen",
            "--",
            "codegen",
        ])
        .args(check.then_some("--check"))
        .current_dir(paths::checkout());
    let status = command.status().map_err(file_error(Path::new("cargo")))?;
    if status.success() {
        Ok(())
    } else {
        Err(CodegenError::Rerun(status.to_string()))
    }
}

/// Writes the generated files; with `check`, compares them with the checked-in ones instead.
///
/// # Errors
/// See [`CodegenError`]; with `check`, [`CodegenError::Drift`] names the first file that differs.
#[cfg(feature = "codegen")]
pub(crate) fn run(check: bool) -> Result<(), CodegenError> {
    // The name contains the process id, so that two runs at the same time use different folders.
    let fresh = paths::checkout()
        .join(OUT_DIR)
        .join(format!(".fresh-{}", std::process::id()));
    std::fs::create_dir_all(&fresh).map_err(file_error(&fresh))?;
    let outcome = generate(&fresh).and_then(|()| settle(&fresh, check));
    std::fs::remove_dir_all(&fresh).map_err(file_error(&fresh))?;
    outcome
}

/// Generates the files in `out`.
#[cfg(feature = "codegen")]
fn generate(out: &Path) -> Result<(), CodegenError> {
    let failed = |error: &dyn std::fmt::Display| CodegenError::Generate(error.to_string());
    let mut compiler = protox::Compiler::new([paths::checkout().join(PROTO_DIR)]).map_err(|error| failed(&error))?;
    compiler.include_imports(true).include_source_info(true);
    compiler
        .open_files(["kv.proto", "rpc.proto", "lock.proto", "election.proto"])
        .map_err(|error| failed(&error))?;
    tonic_prost_build::configure()
        // `bytes` fields become `Bytes`, which pass from the socket to the log without a copy.
        .bytes(".")
        .emit_rerun_if_changed(false)
        .out_dir(out)
        .compile_fds(compiler.file_descriptor_set())
        .map_err(|error| failed(&error))?;
    // The Rust code has the comments.
    let descriptors = compiler.include_source_info(false).encode_file_descriptor_set();
    let path = out.join(DESCRIPTORS);
    std::fs::write(&path, descriptors).map_err(file_error(&path))
}

/// Compares the files of `fresh` with the checked-in ones, and replaces these unless `check` is set.
#[cfg(feature = "codegen")]
fn settle(fresh: &Path, check: bool) -> Result<(), CodegenError> {
    for entry in std::fs::read_dir(fresh).map_err(file_error(fresh))? {
        let source = entry.map_err(file_error(fresh))?.path();
        let name = source
            .file_name()
            .map(|name| name.to_string_lossy().into_owned())
            .unwrap_or_default();
        let generated = std::fs::read(&source).map_err(file_error(&source))?;
        let target = paths::checkout().join(OUT_DIR).join(&name);
        if std::fs::read(&target).is_ok_and(|present| present == generated) {
            continue;
        }
        if check {
            return Err(CodegenError::Drift(name));
        }
        std::fs::write(&target, generated).map_err(file_error(&target))?;
    }
    Ok(())
}
