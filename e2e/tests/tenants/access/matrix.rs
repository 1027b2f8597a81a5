//! Crosses all credentials with all ports, host names and admin routes of a member, and holds the outcomes against the table.

use std::collections::BTreeSet;

use serde_json::Value;

use super::caller::{Address, Caller};
use super::table::{Credential, KEYSPACES, Keyspace, ROUTES};
use crate::bed::{ADMIN_PORT, PAIR, Site};
use crate::tenant::service_of;

/// Served beside those of the OpenAPI document.
const PAGES: [&str; 2] = ["GET /", "GET /openapi.json"];
const FORBIDDEN: [u16; 2] = [401, 403];

pub(super) struct Matrix<'a> {
    pub(super) site: &'a Site,
    /// Of [`PAIR`].
    pub(super) side: usize,
    /// The keyspaces that this cluster is to serve.
    pub(super) serving: &'a [Keyspace],
    pub(super) callers: Vec<(Credential, &'a Caller)>,
}

impl Matrix<'_> {
    fn address<'a>(&self, port: u16, host: &'a str, server_name: &'a str) -> Address<'a> {
        Address {
            member: self.site.network.address(self.site.hosts_of(self.side)[0]),
            port,
            host,
            server_name,
        }
    }

    /// Each outcome that the table does not have.
    pub(super) fn differences(&self) -> Vec<String> {
        let mut found = self.routes_without_a_row();
        for (credential, caller) in &self.callers {
            let mut note = |what: String| found.push(format!("{}: {credential:?} {what}", PAIR[self.side]));
            self.try_client_ports(*credential, caller, &mut note);
            self.try_admin_and_peer_port(*credential, caller, &mut note);
        }
        found
    }

    fn routes_without_a_row(&self) -> Vec<String> {
        let document = self.site.admin(self.site.hosts_of(self.side)[0], "/openapi.json");
        let document: Value = serde_json::from_str(&document.unwrap()).unwrap();
        let mut served = BTreeSet::from(PAGES.map(str::to_owned));
        for (path, methods) in document["paths"].as_object().unwrap() {
            let methods = methods.as_object().unwrap().keys();
            served.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
        }
        let rows = ROUTES
            .iter()
            .flat_map(|(_, routes)| routes.iter().map(|route| (*route).to_owned()));
        let unmatched = served
            .symmetric_difference(&rows.collect())
            .cloned()
            .collect::<Vec<_>>();
        Vec::from_iter(
            unmatched
                .iter()
                .map(|route| format!("{route} is not both served and in the table")),
        )
    }

    fn try_admin_and_peer_port(&self, credential: Credential, caller: &Caller, note: &mut impl FnMut(String)) {
        let own = self.site.host(PAIR[self.side]);
        let to = self.address(ADMIN_PORT, &own, &own);
        for (kind, routes) in ROUTES {
            for route in routes {
                // No member, shard or keyspace has the name of its placeholder, and no request a body, so nothing changes.
                let status = caller
                    .http(&to, &route.replace(['{', '}'], ""), "")
                    .map(|(status, _)| status);
                let passes = status.is_some_and(|status| !FORBIDDEN.contains(&status));
                if passes != credential.may_call(kind) {
                    note(format!("gets {status:?} for {route}"));
                }
            }
        }
        if caller.is_heard_as_peer(&to) != credential.opens_peer_port() {
            note("has the wrong outcome at the peer port".to_owned());
        }
    }

    fn try_client_ports(&self, credential: Credential, caller: &Caller, note: &mut impl FnMut(String)) {
        let own = self.site.host(PAIR[self.side]);
        let serving = |holds: &dyn Fn(Keyspace) -> bool| self.serving.iter().copied().find(|one| holds(*one));
        let bare = self.address(0, "", "").member.to_string();
        // Each with the keyspace that it names at the shared port.
        let mut hosts = vec![(own.clone(), Some("default")), (bare.clone(), Some("default"))];
        for name in BTreeSet::from(KEYSPACES.map(Keyspace::name)) {
            hosts.push((self.site.host(name), Some(name)));
        }
        hosts.extend([&service_of("blue"), "unknown"].map(|name| (self.site.host(name), None)));

        for port in BTreeSet::from(KEYSPACES.map(Keyspace::port)) {
            let is_shared = port == Keyspace::Default.port();
            for (host, named) in &hosts {
                let meant = serving(&|one| {
                    if is_shared {
                        Some(one.name()) == *named
                    } else {
                        one.port() == port
                    }
                });
                let allowed = meant.filter(|meant| credential.opens(*meant));
                let to = self.address(port, host, if *host == bare { &own } else { host });
                let [read, written] = self.site.api.runtime.block_on(caller.read_and_write(&to, "tried", ""));
                // The usual address must work too. Jobs name their keyspace at the shared port.
                let is_documented = allowed.is_some()
                    && if credential.opens_peer_port() {
                        is_shared
                    } else {
                        *host == own
                    };
                let allowed = allowed.map(|allowed| format!("{allowed:?}"));
                let outcomes = [
                    ("reads", read),
                    ("writes", written),
                    ("reads by JSON", caller.read_by_json(&to)),
                ];
                for (how, owner) in outcomes {
                    if owner != allowed && (owner.is_some() || is_documented) {
                        note(format!("{how} {owner:?} at {host}:{port}"));
                    }
                }
            }
            let metrics = caller.http(&self.address(port, &own, &own), "GET /metrics", "");
            let (_, page) = metrics.unwrap_or_default();
            for other in self.serving.iter().filter(|other| !credential.opens(**other)) {
                if page.contains(&format!("keyspace=\"{}\"", other.name())) {
                    note(format!("sees the metrics of {other:?} at port {port}"));
                }
            }
        }
    }
}
