//! Another site, whose tenant a cluster follows.

use std::path::Path;

use althing_harness::background::Background;
use althing_harness::binaries::Binaries;
use althing_harness::error::Result;

use super::Programs;
use super::cluster::NAME;
use crate::location::{Agent, Location};
use crate::report::System;
use crate::{ETCD, cluster};

/// It is lost on drop.
pub(super) struct HomeSite {
    _programs: (Agent, Background),
    _member: cluster::Cluster,
}

impl HomeSite {
    pub(super) fn start(programs: &Programs, location: &Location, folder: &Path) -> Result<Self> {
        let programs = cluster::Programs::new(&Binaries::build_family(ETCD)?, &programs.node, None);
        let member = cluster::Cluster::start_members(System::Althing, 1, &programs, folder)?;
        Ok(Self {
            _programs: location.save(&member, NAME)?,
            _member: member,
        })
    }
}
