//! Each holder of a tenant's credentials has a certificate with a CA of its own, so one can be revoked while the others go on.
//! Pure, but for new keys.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_crds::names::digest;
use althing_crds::{HostingPlatform, SecretDelivery, ValidatedCluster};
use serde::{Deserialize, Serialize};

use crate::certificates::inspect::{Bundle, Pair, bundle, signed, to_pem, validity};
use crate::certificates::issue;

/// A Secret of `spec.deliverTo`, or a platform that reads it. Its name is stored.
pub(super) fn holder(to: &SecretDelivery, platform: Option<HostingPlatform>) -> String {
    let platform = platform.map(|platform| format!("/{platform:?}")).unwrap_or_default();
    format!("{}/{}{platform}", to.namespace, to.secret_name)
}

/// What one holder has. Without `Debug`: it has private keys.
#[derive(Clone, Default)]
pub(super) struct Grant {
    pub(super) pair: Option<Pair>,
    /// The CA of `pair`, for a platform that signs certificates itself.
    pub(super) signer: Option<Pair>,
    /// The CAs of all certificates that it was given since the last revocation.
    pub(super) issuers: Bundle,
}

/// How the cluster's CAs have changed since the certificates were made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Rotation {
    pub(super) has_begun: bool,
    pub(super) has_ended: bool,
}

/// The grants of `spec.deliverTo`, as the layout's Secret stores them.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RecipientGrants {
    /// Until this time in seconds since 1970, clients may still use a certificate that the cluster's CA has signed for the tenant.
    pub(super) cluster_ca_until: u64,
    #[serde(with = "stored")]
    pub(super) holders: BTreeMap<String, Grant>,
}

/// Makes the certificates of one keyspace.
pub(super) struct GrantIssuer<'a> {
    pub(super) cluster: &'a ValidatedCluster,
    pub(super) keyspace: &'a str,
    pub(super) rotation: Rotation,
    pub(super) now: Duration,
}

impl GrantIssuer<'_> {
    /// The grant with a certificate that is not due. The former one stays valid.
    pub(super) fn renewed(&self, present: Grant, holder: &str, keeps_signer: bool) -> Result<Grant, rcgen::Error> {
        let Grant {
            pair,
            signer,
            mut issuers,
        } = present;
        let is_good = |pair: &Pair| {
            pair.fits() && signed(&pair.chain(), &issuers).is_some_and(|signed| !signed.valid.is_due(self.now))
        };
        let pair = pair.filter(|pair| !self.rotation.has_begun && is_good(pair));
        if self.rotation.has_ended {
            let own = pair.as_ref().and_then(|pair| signed(&pair.chain(), &issuers));
            issuers.retain(|id, _| own.as_ref().is_some_and(|own| own.by == *id));
        }
        let signer = signer.filter(|signer| keeps_signer && signer.fits());
        if pair.is_some() && signer.is_some() == keeps_signer {
            return Ok(Grant { pair, signer, issuers });
        }
        issuers.retain(|_, issuer| validity(&issuer.certificate).is_some_and(|valid| valid.ends > self.now));
        let (pair, issuer) = issue::revocable_certificate(self.cluster, self.keyspace, &digest(holder), self.now)?;
        issuers.extend(bundle(&issuer.certificate));
        Ok(Grant {
            pair: Some(pair),
            signer: keeps_signer.then_some(issuer),
            issuers,
        })
    }

    /// The grants of these recipients. What a former holder had is revoked, also in `own`.
    ///
    /// `present` is `None` if they have shared the certificate of `own` so far. Each gets another then, and the shared one stays
    /// valid until one of them goes.
    pub(super) fn follow(
        &self,
        own: &mut Grant,
        present: Option<BTreeMap<String, Grant>>,
        recipients: &[SecretDelivery],
    ) -> Result<BTreeMap<String, Grant>, rcgen::Error> {
        let listed = recipients.iter().flat_map(|to| [(to, None), (to, to.platform)]);
        let wanted = listed.map(|(to, platform)| (holder(to, platform), platform == Some(HostingPlatform::Kamaji)));
        let wanted: BTreeMap<String, bool> = wanted.collect();
        let mut present = present.unwrap_or_else(|| {
            own.pair.take_if(|_| !wanted.is_empty());
            let shared = Grant {
                issuers: own.issuers.clone(),
                ..Grant::default()
            };
            wanted.keys().map(|holder| (holder.clone(), shared.clone())).collect()
        });
        let gone = present.iter().filter(|(holder, _)| !wanted.contains_key(*holder));
        let revoked: Bundle = gone.flat_map(|(_, grant)| grant.issuers.clone()).collect();
        own.issuers.retain(|id, _| !revoked.contains_key(id));
        let renew = |(holder, keeps_signer): (String, bool)| {
            let mut grant = present.remove(&holder).unwrap_or_default();
            grant.issuers.retain(|id, _| !revoked.contains_key(id));
            let grant = self.renewed(grant, &holder, keeps_signer)?;
            Ok((holder, grant))
        };
        wanted.into_iter().map(renew).collect()
    }
}

/// Grants in PEM.
mod stored {
    use serde::{Deserializer, Serializer};

    use super::{BTreeMap, Deserialize, Grant, Pair, Serialize, bundle, to_pem};

    #[derive(Serialize, Deserialize)]
    struct StoredGrant {
        pair: Option<[String; 2]>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        signer: Option<[String; 2]>,
        issuers: String,
    }

    pub(super) fn serialize<S: Serializer>(grants: &BTreeMap<String, Grant>, to: S) -> Result<S::Ok, S::Error> {
        let text = |pem: &[u8]| String::from_utf8_lossy(pem).into_owned();
        let texts = |pair: &Pair| [text(&pair.certificate), text(&pair.key)];
        to.collect_map(grants.iter().map(|(holder, grant)| {
            let stored = StoredGrant {
                pair: grant.pair.as_ref().map(texts),
                signer: grant.signer.as_ref().map(texts),
                issuers: text(&to_pem(&grant.issuers)),
            };
            (holder, stored)
        }))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, Grant>, D::Error> {
        let pair = |[certificate, key]: [String; 2]| Pair {
            certificate: certificate.into_bytes(),
            key: key.into_bytes(),
        };
        let stored = BTreeMap::<String, StoredGrant>::deserialize(from)?.into_iter();
        let grants = stored.map(|(holder, stored)| {
            let grant = Grant {
                pair: stored.pair.map(pair),
                signer: stored.signer.map(pair),
                issuers: bundle(stored.issuers.as_bytes()),
            };
            (holder, grant)
        });
        Ok(grants.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::cluster;

    #[test]
    fn a_renewal_keeps_the_former_certificate_valid_and_the_bundle_small() {
        let (cluster, mut grant, mut pairs) = (cluster(), Grant::default(), 0);
        for month in 0..60 {
            let issuer = GrantIssuer {
                cluster: &cluster,
                keyspace: "blue",
                rotation: Rotation::default(),
                now: Duration::from_secs(1_800_000_000 + month * 30 * 86400),
            };
            let before = grant.pair.clone();
            grant = issuer.renewed(grant, "", false).unwrap();
            assert!(grant.issuers.len() <= 2);
            let mut both = before.iter().chain(&grant.pair);
            assert!(both.all(|pair| signed(&pair.chain(), &grant.issuers).is_some()));
            pairs += usize::from(before != grant.pair);
        }
        assert_eq!(pairs, 7, "every nine months");
    }
}
