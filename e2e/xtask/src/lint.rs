//! `cargo xtask lint`: checks the GitHub workflows with actionlint, shell scripts with ShellCheck, and JavaScript with ESLint and `tsc --checkJs`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::command::{run, run_inherited};
use althing_harness::{Error, Result, npm, paths};

use crate::tool;

/// The JavaScript files that are not checked, one per line.
const EXEMPT: &str = "e2e/lint/exempt.txt";
/// The shell scripts that are older than their check.
const EXEMPT_SCRIPTS: [&str; 2] = ["e2e/clients/curl/client.sh", "e2e/clients/etcdctl-3.4/client.sh"];
const ESLINT_CONFIG: &str = "e2e/lint/eslint.config.cjs";

const TSC_OPTIONS: [&str; 10] = [
    "--allowJs",
    "--checkJs",
    "--noEmit",
    "--strict",
    "--skipLibCheck",
    "--ignoreConfig",
    "--module",
    "preserve",
    "--jsx",
    "preserve",
];

/// # Errors
/// actionlint is not set up, or finds a mistake.
pub(crate) fn workflows() -> Result<()> {
    run(&mut actionlint()?).map(drop)
}

/// Lints the files that are not [`EXEMPT`], and checks the types of those that are not tests.
///
/// # Errors
/// A file has a mistake, or an exempt one no longer exists.
pub(crate) fn javascript() -> Result<()> {
    let root = paths::checkout();
    let listed = fs::read_to_string(root.join(EXEMPT)).map_err(Error::io("read", EXEMPT))?;
    let exempt: Vec<&str> = listed.lines().filter(|line| !line.starts_with('#')).collect();
    if let Some(gone) = exempt.iter().find(|file| !root.join(file).is_file()) {
        return Err(Error::refused(
            format!("there is no file `{gone}`"),
            format!("remove its line from {EXEMPT}"),
        ));
    }
    check_javascript(root, &exempt)
}

/// # Errors
/// ShellCheck is not set up, or finds a mistake.
pub(crate) fn shell() -> Result<()> {
    let root = paths::checkout();
    let listed = run(Command::new("git")
        .args(["ls-files", "-z", "*.sh", ".ci", ".cargo/unoptimised-tests"])
        .current_dir(root))?;
    let files = listed
        .split_terminator('\0')
        .filter(|file| !EXEMPT_SCRIPTS.contains(file));
    run_inherited(
        Command::new(tool::path("shellcheck")?)
            .args(["--shell=bash", "--external-sources", "--source-path=SCRIPTDIR"])
            .args(files)
            .current_dir(root),
    )
}

fn actionlint() -> Result<Command> {
    let mut actionlint = Command::new(tool::path("actionlint")?);
    // It would use these where they are installed, and the verdict would depend on the machine.
    actionlint
        .args(["-shellcheck=", "-pyflakes="])
        .current_dir(paths::checkout());
    Ok(actionlint)
}

fn check_javascript(root: &Path, exempt: &[&str]) -> Result<()> {
    let listed = run(Command::new("git")
        .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .args(["*.js", "*.mjs", "*.cjs", "*.jsx"])
        .current_dir(root))?;
    let mut files: Vec<&str> = listed.split_terminator('\0').collect();
    files.retain(|file| !exempt.contains(file) && root.join(file).exists());
    run(npm_binary("eslint", root)?
        .args(["--max-warnings=0", "--config"])
        .arg(paths::checkout().join(ESLINT_CONFIG))
        .args(&files))?;
    files.retain(|file| !file.contains(".test."));
    check_types(root, &files, exempt)
}

fn check_types(root: &Path, files: &[&str], exempt: &[&str]) -> Result<()> {
    let modules = node_modules()?;
    let mut tsc = npm_binary("tsc", root)?;
    // Imports of packages are resolved in the type roots too.
    tsc.args(TSC_OPTIONS)
        .args(["--types", "node", "--typeRoots"])
        .arg(format!("{0}/@types,{0}", modules.display()))
        .args(files);
    let output = tsc.output().map_err(Error::io("start", tsc.get_program()))?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // tsc also reports on the files that these import. A diagnostic is `FILE(LINE,COLUMN): ...`, with details indented below.
    let diagnostics = printed.lines().filter(|line| !line.starts_with(' '));
    let (ignored, errors): (Vec<&str>, Vec<&str>) =
        diagnostics.partition(|line| line.split_once('(').is_some_and(|(file, _)| exempt.contains(&file)));
    if output.status.success() || errors.is_empty() && !ignored.is_empty() {
        return Ok(());
    }
    Err(Error::Command {
        command: "tsc --checkJs".to_owned(),
        status: output.status.to_string(),
        output: errors.join("\n"),
    })
}

fn node_modules() -> Result<PathBuf> {
    Ok(npm::library("lint")?.join("node_modules"))
}

fn npm_binary(name: &str, root: &Path) -> Result<Command> {
    let modules = node_modules()?;
    let mut command = Command::new(modules.join(".bin").join(name));
    command.env("NODE_PATH", modules).current_dir(root);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRONG_TYPE: &str = "export const rounded = Math.round('1');\n";

    /// Checks a repository of these files, in which `old.js` is exempt.
    fn check(files: &[(&str, &str)]) -> Result<()> {
        let root = tempfile::tempdir().unwrap();
        run(Command::new("git").arg("init").arg(root.path())).unwrap();
        for (name, text) in files {
            fs::write(root.path().join(name), text).unwrap();
        }
        check_javascript(root.path(), &["old.js"])
    }

    #[test]
    #[ignore = "needs Node.js: cargo xtask setup"]
    fn a_new_file_fails_by_an_unused_variable_or_a_wrong_type() {
        let unused = check(&[("new.test.js", "const unused = 1;\n")])
            .unwrap_err()
            .to_string();
        assert!(unused.contains("no-unused-vars"), "{unused}");
        let mistyped = check(&[("new.mjs", WRONG_TYPE)]).unwrap_err().to_string();
        assert!(mistyped.contains("new.mjs(1,35): error TS2345"), "{mistyped}");
    }

    #[test]
    #[ignore = "needs Node.js: cargo xtask setup"]
    fn types_are_not_checked_in_tests_or_in_an_exempt_file_that_a_new_one_imports() {
        let new = "export { rounded } from './old.js';\n";
        check(&[("old.js", WRONG_TYPE), ("new.test.js", WRONG_TYPE), ("new.js", new)]).unwrap();
    }

    #[test]
    #[ignore = "needs actionlint: cargo xtask setup"]
    fn a_workflow_fails_by_a_job_without_a_runner() {
        let workflow = "on: push\njobs:\n  test:\n    steps:\n      - run: .ci/run\n";
        let error = althing_harness::command::run_with_input(actionlint().unwrap().arg("-"), workflow).unwrap_err();
        assert!(error.to_string().contains("\"runs-on\" section is missing"), "{error}");
    }
}
