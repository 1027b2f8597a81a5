//! Small C libraries that change what a process gets from libc. They are compiled here and loaded through `LD_PRELOAD`.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::run;
use crate::error::{Error, Result};

/// Makes the program of `command` load this library, besides those that it loads already.
pub fn add(command: &mut Command, library: &Path) {
    let name = OsStr::new("LD_PRELOAD");
    let before = command
        .get_envs()
        .find(|(key, _)| *key == name)
        .and_then(|(_, value)| value);
    let all = match before {
        Some(before) => {
            let mut all = before.to_owned();
            all.push(":");
            all.push(library);
            all
        }
        None => library.into(),
    };
    command.env(name, all);
}

/// Compiles `source` to `<name>.so` in `folder`, writes the source beside it, and returns the library's path.
///
/// # Errors
/// There is no C compiler.
pub fn compile(folder: &Path, name: &str, source: &str) -> Result<PathBuf> {
    let (text, library) = (folder.join(format!("{name}.c")), folder.join(format!("{name}.so")));
    fs::write(&text, source).map_err(Error::io("write", &text))?;
    let mut compiler = Command::new("cc");
    compiler
        .args(["-shared", "-fPIC", "-O2", "-Wall", "-Werror", "-o"])
        .arg(&library)
        .arg(&text)
        .arg("-ldl");
    run(&mut compiler)?;
    Ok(library)
}
