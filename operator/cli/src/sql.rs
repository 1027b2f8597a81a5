//! `althing sql`: finds the members, and becomes `althing-sql`. That is a program of its own, because its libraries compile as
//! long as the rest of the project.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::error::Error;
use crate::local::node_binary::installed;
use crate::local::ports::admin_beside;

const PROGRAM: &str = "althing-sql";
/// Its flag for the addresses of members.
const FLAG: &str = "--endpoint";
/// Its flag for their admin ports, which know the revisions of times.
const ADMIN_FLAG: &str = "--admin";
/// Its flag for backups, which need no members.
const BACKUP_FLAG: &str = "--backup";

/// Whether `althing-sql` is told which members or backups to ask.
pub(crate) fn names_members(arguments: &[OsString]) -> bool {
    let is_flag = |argument: &OsString| {
        let argument = argument.to_string_lossy();
        [FLAG, BACKUP_FLAG].contains(&argument.split('=').next().unwrap_or_default())
    };
    arguments.iter().any(is_flag)
}

/// The flags that name these members of this machine.
fn flags(members: &[String]) -> Vec<String> {
    let clients = members.iter().map(|address| (FLAG, address.clone()));
    let admins = members
        .iter()
        .filter_map(|address| Some((ADMIN_FLAG, admin_beside(address)?)));
    let flags = clients.chain(admins);
    flags.flat_map(|(flag, address)| [flag.to_owned(), address]).collect()
}

/// Becomes `althing-sql`, which asks these members. Returns only if that fails.
pub(crate) fn start(arguments: &[OsString], members: &[String]) -> Error {
    let Some(program) = installed(PROGRAM) else {
        return Error::NoSqlProgram;
    };
    let mut command = Command::new(&program);
    command.args(flags(members)).args(arguments);
    Error::file("start", program)(command.exec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_about_backups_needs_no_cluster() {
        assert!(names_members(&["--backup=here".into(), "SELECT 1".into()]));
    }

    #[test]
    fn the_program_hears_of_both_ports_of_each_member() {
        let members = ["127.0.0.1:2379", "127.0.0.1:2389"].map(str::to_owned);
        assert_eq!(
            flags(&members).join(" "),
            "--endpoint 127.0.0.1:2379 --endpoint 127.0.0.1:2389 --admin http://127.0.0.1:2381 --admin http://127.0.0.1:2391"
        );
        assert!(flags(&[]).is_empty());
    }
}
