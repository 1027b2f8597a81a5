//! Turns flags into requests, and finds the members that they mean.

use std::time::Duration;

use althing_backup::Revision;
use althing_backup::catalog::{Point, Retention};
use althing_backup::homes::OwnCluster;
use althing_backup::manifest::Writer;
use althing_transfer::agent::AgentRequest;
use althing_transfer::backup::{BackupMode, BackupRequest, BackupSchedule, BackupScope};
use althing_transfer::import::EtcdOptions;
use althing_transfer::migration::{ImportRequest, MigrationRequest, MigrationSource, SwitchResolution};
use althing_transfer::restore::{RestoreRequest, RestoreScope, RollbackOrder};
use althing_transfer::{BackupLocation, Credentials, Endpoints, TransferError};
use k8s_openapi::jiff::Timestamp;

use super::args::{Agent, Backup, BackupPlace, EtcdFacts, Import, Members, Migrate, Resolution, Restore, SourceLogin};
use crate::args::Place;
use crate::error::Error;
use crate::kv::Server;
use crate::local::ports::admin_beside;

const DAY_SECONDS: u64 = 24 * 60 * 60;
const HOUR_SECONDS: u64 = 60 * 60;
/// How soon a home hears of a forced promotion. Each round lists the location twice, and requests cost money.
const AGENT_ROUND: Duration = Duration::from_secs(5);

/// Finds the clusters on this machine.
#[derive(Clone, Copy)]
pub(super) struct ClusterFinder<'a> {
    pub(super) place: &'a Place,
    pub(super) plugin: bool,
}

impl ClusterFinder<'_> {
    /// The client and admin endpoints that are named, or else those of a cluster on this machine.
    async fn addresses(
        self,
        cluster: Option<&str>,
        clients: &[String],
        admins: &[String],
    ) -> Result<(Vec<String>, Vec<String>), Error> {
        if !clients.is_empty() || !admins.is_empty() {
            return Ok((clients.to_vec(), admins.to_vec()));
        }
        let (namespace, clusters, layouts) = crate::run::on_this_machine(self.place, self.plugin).await?;
        // A keyspace may lack a layout, and members refuse a name that they do not know.
        let clients = Server::choose(cluster, None, &namespace, &clusters, &layouts)?.addresses;
        let admins = clients.iter().filter_map(|address| admin_beside(address)).collect();
        Ok((clients, admins))
    }

    pub(super) async fn endpoints(self, members: &Members) -> Result<Endpoints, Error> {
        let (clients, admins) = self
            .addresses(members.cluster.as_deref(), &members.endpoint, &members.admin)
            .await?;
        let credentials = Credentials {
            cacert: members.cacert.clone(),
            cert: members.cert.clone(),
            key: members.key.clone(),
            server_name: members.server_name.clone(),
            user: members.user.clone(),
        };
        Ok(Endpoints::new(clients, admins, members.keyspace.clone(), &credentials)?)
    }

    pub(super) async fn source(self, args: &Migrate) -> Result<MigrationSource, Error> {
        let credentials = args.login.credentials(args.from_server_name.clone());
        if args.from_cluster.is_none() && args.from_admin.is_empty() {
            let etcd = args
                .facts
                .options(args.from.clone(), credentials, args.prefix.clone(), args.fence);
            return Ok(MigrationSource::Etcd(etcd));
        }
        let (clients, admins) = self
            .addresses(args.from_cluster.as_deref(), &args.from, &args.from_admin)
            .await?;
        Ok(MigrationSource::Cluster(Endpoints::new(
            clients,
            admins,
            None,
            &credentials,
        )?))
    }

    /// The clusters on this machine share their addresses, and none knows the ports of another.
    pub(super) async fn check_port(self, args: &Migrate) -> Result<(), Error> {
        let Some(port) = args.port.filter(|_| args.members.admin.is_empty() && !args.cancel) else {
            return Ok(());
        };
        let (_, _, layouts) = crate::run::on_this_machine(self.place, self.plugin).await?;
        let mut others = layouts
            .iter()
            .filter(|layout| Some(&layout.spec.keyspace) != args.members.keyspace.as_ref());
        match others.find(|layout| layout.spec.port == Some(port.into())) {
            Some(other) => Err(TransferError::refusal(format!(
                "keyspace {} of {} has port {port} on this machine\n  name another with --port",
                other.spec.keyspace,
                other.cluster_name()
            ))
            .into()),
            None => Ok(()),
        }
    }
}

impl SourceLogin {
    fn credentials(&self, server_name: Option<String>) -> Credentials {
        Credentials {
            cacert: self.from_cacert.clone(),
            cert: self.from_cert.clone(),
            key: self.from_key.clone(),
            server_name,
            user: self.from_user.clone(),
        }
    }
}

impl EtcdFacts {
    fn options(
        &self,
        addresses: Vec<String>,
        credentials: Credentials,
        prefix: Option<String>,
        fence: bool,
    ) -> EtcdOptions {
        EtcdOptions {
            addresses,
            credentials,
            prefix,
            fence,
            owns_prefix: self.owns_prefix,
            clients_stopped: self.clients_stopped,
            no_login_needed: self.no_login_needed,
        }
    }
}

impl BackupPlace {
    fn location(&self) -> BackupLocation {
        BackupLocation {
            url: self.url.clone(),
            name: self.name.clone(),
            key_files: self.key_file.clone().unwrap_or_default(),
        }
    }

    /// Of the one keyspace's backups, if the flags name one.
    pub(super) fn named<'a>(&'a self, members: &'a Members) -> Option<&'a str> {
        self.name.as_deref().or(members.keyspace.as_deref())
    }
}

impl Backup {
    pub(super) fn request(&self) -> BackupRequest {
        let mode = match (self.follow, self.changes) {
            (true, _) => BackupMode::Continuous(BackupSchedule {
                every: Duration::from_secs(self.every),
                status_port: self.status_port,
            }),
            (false, true) => BackupMode::Changes,
            (false, false) => BackupMode::Full,
        };
        let retention = self.keep.map(|fulls| Retention {
            fulls,
            seconds: self.keep_days.map(|days| days.saturating_mul(DAY_SECONDS)),
        });
        BackupRequest {
            location: self.place.location(),
            scope: match self.place.named(&self.members) {
                Some(_) => BackupScope::Keyspace,
                None if self.all_keyspaces => BackupScope::Cluster,
                None => BackupScope::Unnamed,
            },
            mode,
            full_every: Duration::from_secs(self.full_every.saturating_mul(HOUR_SECONDS)),
            writer: Writer::new(self.writer.clone(), retention),
        }
    }
}

impl Agent {
    pub(super) fn request(&self) -> AgentRequest {
        AgentRequest {
            location: self.place.location(),
            cluster: OwnCluster {
                id: self.cluster_id.clone(),
                name: self.cluster_name.clone(),
                namespace: self.cluster_namespace.clone(),
                object: self.object.clone(),
                peers: self.peer.iter().cloned().collect(),
                order: self.promotion.clone(),
                restores_default: self.restores_default,
            },
            round: AGENT_ROUND,
            status_port: self.status_port,
        }
    }
}

fn point(args: &Restore) -> Result<Point, TransferError> {
    match (args.revision, &args.time) {
        (Some(revision), _) => Ok(Point::Revision(Revision(revision))),
        (None, None) => Ok(Point::Latest),
        (None, Some(time)) => {
            let parsed = time.parse::<Timestamp>().ok();
            let seconds = parsed.and_then(|time| u64::try_from(time.as_second()).ok());
            let refused =
                || TransferError::refusal(format!("{time:?} is no time\n  write it so: 2026-01-31T12:00:00Z"));
            seconds.map(Point::Time).ok_or_else(refused)
        }
    }
}

impl Restore {
    pub(super) fn request(&self) -> Result<RestoreRequest, TransferError> {
        let scope = match self.replace.clone() {
            Some(save_as) => RestoreScope::Rollback(RollbackOrder {
                save_as,
                holder: self.holder.clone(),
                state: self.state.clone(),
                force: self.force,
                keep_days: self.keep_days,
            }),
            None if self.skip_unsaved => RestoreScope::SavedKeyspaces,
            None if self.all_keyspaces => RestoreScope::Cluster,
            None if self.place.named(&self.members).is_none() => RestoreScope::Unnamed,
            None => RestoreScope::Keyspace,
        };
        Ok(RestoreRequest {
            location: self.place.location(),
            scope,
            point: point(self)?,
            history: self.history.clone(),
            tenant: self.tenant.clone(),
            prefix: self.prefix.clone(),
            owns_prefix: self.owns_prefix,
            no_login_needed: self.no_login_needed,
        })
    }
}

impl Import {
    pub(super) fn request(&self) -> ImportRequest {
        let (addresses, credentials) = (
            self.from.split(',').map(str::to_owned).collect(),
            self.login.credentials(None),
        );
        ImportRequest {
            etcd: self
                .facts
                .options(addresses, credentials, self.prefix.clone(), self.fence),
            follow: self.follow,
            watch_source: self.watch_source,
            compare: !self.no_check,
        }
    }
}

impl Migrate {
    pub(super) fn request(&self) -> MigrationRequest {
        MigrationRequest {
            port: self.port,
            target_name: self.target_name.clone().or_else(|| self.members.cluster.clone()),
            is_manual: self.manual,
            has_same_settings: self.same_settings,
            order: self.order.clone(),
            watch_source: Duration::from_secs(self.watch_source),
        }
    }
}

impl From<Resolution> for SwitchResolution {
    fn from(resolution: Resolution) -> Self {
        match resolution {
            Resolution::ServeCopy => Self::ServeCopy,
            Resolution::ServeUnfinishedCopy => Self::ServeUnfinishedCopy,
            Resolution::DropCopy => Self::DropCopy,
            Resolution::ReopenSource => Self::ReopenSource,
            Resolution::DropSource => Self::DropSource,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::args::Data;
    use super::*;
    use crate::args::{Cli, Command};

    #[test]
    fn a_restore_names_a_revision_or_a_time_as_people_write_it() {
        for (flags, expected) in [
            ("", Some(Point::Latest)),
            (" --revision 12", Some(Point::Revision(Revision(12)))),
            (" --time 1970-01-02T00:00:00Z", Some(Point::Time(86_400))),
            (" --time yesterday", None),
        ] {
            let line = format!("althing restore backups{flags}");
            let Command::Data(data) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
                panic!("{line}")
            };
            let Data::Restore(args) = *data else { panic!("{line}") };
            assert_eq!(point(&args).ok(), expected, "{line}");
        }
    }
}
