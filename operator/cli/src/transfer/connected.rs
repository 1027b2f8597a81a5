//! Directs a command about a whole keyspace to the one that `althing connect` has chosen.

use althing_admin::DEFAULT_KEYSPACE;

use super::args::{Data, Members};
use super::requests::ClusterFinder;
use crate::connection::Connection;
use crate::error::Error;

/// Fills in what the flags leave out, or refuses a command that cannot follow.
pub(super) async fn follow(data: &mut Data, finder: ClusterFinder<'_>) -> Result<(), Error> {
    let Some(connection) = Connection::of_shell(finder.place, finder.plugin).await else {
        return Ok(());
    };
    let (members, is_of_all, loads) = match data {
        Data::Backup(args) if args.list || args.check || args.delete_history.is_some() => {
            // These ask no cluster, so only the keyspace's name counts. They print the name that they have used.
            if args.members.keyspace.is_none() && !args.all_keyspaces {
                args.members.keyspace = connection.local_keyspace().filter(|name| name != DEFAULT_KEYSPACE);
            }
            return Ok(());
        }
        Data::Backup(args) => (&mut args.members, args.all_keyspaces, false),
        Data::Agent(_) => return Ok(()),
        Data::Export(args) => (&mut args.members, false, false),
        Data::Restore(args) => (&mut args.members, args.all_keyspaces, true),
        Data::Import(args) => (&mut args.members, false, true),
        Data::Migrate(args) => (&mut args.members, false, true),
    };
    if !members.endpoint.is_empty() {
        return Ok(());
    }
    if !members.admin.is_empty() {
        return require_keyspace(members, is_of_all);
    }
    // `--all-keyspaces` chooses as `--keyspace` does.
    let mut keyspace = members.keyspace.clone().or_else(|| is_of_all.then(String::new));
    members.endpoint = connection.complete(&mut members.cluster, &mut keyspace)?;
    if members.keyspace.is_none() && !is_of_all {
        members.keyspace = keyspace;
    }
    // A failed `connect` leaves one.
    if members.endpoint.iter().any(|endpoint| endpoint.starts_with("unix:")) {
        return Err(Error::Connected(
            "this command reaches no Unix socket, so connect again",
        ));
    }
    if loads && !members.endpoint.is_empty() {
        return Err(Error::Connected(
            "keys are loaded by admin ports, so name --keyspace, with --cluster or --admin",
        ));
    }
    Ok(())
}

/// For a command that goes another way than the shell's endpoints, and so cannot tell their keyspace.
pub(super) fn require_keyspace(members: &Members, is_of_all: bool) -> Result<(), Error> {
    if is_of_all || members.keyspace.is_some() || crate::connection::endpoints().is_empty() {
        return Ok(());
    }
    Err(Error::Connected("name the keyspace with --keyspace"))
}
