//! Asks members what they accept and what they show, by calling them as another member would. So a rotation relies on what
//! members do, not on when the kubelet should have carried files to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use althing_admin::client::AdminConnector;
use althing_crds::{ValidatedCluster, names};
use althing_plan::certificates::{Holder, Question};
use althing_plan::model::Ordinal;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;

use super::Files;
use super::inspect::{Bundle, Pair};
use crate::admin::Identity;
use crate::cluster::apply::namespace;
use crate::cluster::observe::{admin_url, has_files};
use crate::error::Error;

/// Makes a client for the members of a cluster; `None` if certificate and authorities cannot be used.
pub(super) fn client(cluster: &ValidatedCluster, pair: &Pair, trusted: &Bundle) -> Option<AdminConnector> {
    let identity = Identity {
        authorities: trusted
            .values()
            .map(|authority| authority.certificate.clone())
            .collect(),
        chain: pair.chain(),
        key: Arc::new(pair.private_key()?),
        host: names::client_host(&cluster.name, namespace(cluster)),
    };
    let client = crate::admin::connector(Some(&identity));
    client
        .inspect_err(
            |error| tracing::warn!(cluster = cluster.name, %error, "cannot call members with this certificate"),
        )
        .ok()
}

impl Files<'_> {
    /// Asks every member that has its files or gets them now; returns those that do not say yes. Fails if the authority in
    /// question cannot sign: no member is to blame then.
    pub(super) async fn ask(
        &self,
        question: &Question,
        pods: &BTreeMap<Ordinal, Pod>,
    ) -> Result<BTreeSet<Ordinal>, Error> {
        let (authority, trusted) = match question {
            Question::Accepts(authority) => (authority, self.members.trusted.clone()),
            // With no other authority, only such a certificate will do.
            Question::Shows(authority) => {
                let mut only = self.members.trusted.clone();
                only.retain(|id, _| id == authority);
                (authority, only)
            }
        };
        let pair = self.sign_one(authority, Holder::Operator)?;
        let client = client(self.cluster, &pair, &trusted);
        Ok(self.missing_answers(client.as_ref(), pods).await)
    }

    /// The members that have their files or get them now, and do not answer this client.
    pub(super) async fn missing_answers(
        &self,
        client: Option<&AdminConnector>,
        pods: &BTreeMap<Ordinal, Pod>,
    ) -> BTreeSet<Ordinal> {
        let can_mount = |ordinal: Ordinal| {
            let holder = crate::cluster::build::certificate_holder(&self.cluster.name, ordinal, pods.get(&ordinal));
            self.members.pairs.contains_key(&Holder::Member(holder))
        };
        let asked = pods
            .iter()
            .filter(|(ordinal, pod)| has_files(pod, can_mount(**ordinal)));
        let asked: Vec<(Ordinal, Option<String>)> = asked.map(|(ordinal, pod)| (*ordinal, admin_url(pod))).collect();
        let asked = asked.into_iter().map(async |(ordinal, url)| {
            let answer = match (client, &url) {
                (Some(client), Some(url)) => client.at(url).status().await.ok(),
                (Some(_) | None, Some(_) | None) => None,
            };
            let says_yes = answer.is_some_and(|status| status.name == ordinal.member(&self.cluster.name));
            (!says_yes).then_some(ordinal)
        });
        join_all(asked).await.into_iter().flatten().collect()
    }
}
