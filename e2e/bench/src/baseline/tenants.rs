//! What puts cost one member, if they are of one tenant, or of nearly as many as a cluster can have.

use std::future::pending;
use std::path::Path;

use althing_harness::Result;
use bytes::Bytes;

use super::{Figures, ROUNDS, start};
use crate::cluster::READY_LIMIT;
use crate::load::{self, Clock, Connections, PUTS_UNDER_WAY, Puts, failed};
use crate::plan::VALUE_BYTES;
use crate::raise_file_limit;

const TENANTS: [usize; 2] = [1, 997];
/// For their ports and connections.
const FILES: u64 = 12_000;
/// Each build has so many turns in a round, of a second or two: the speed of a machine drifts within seconds.
const TURNS: usize = 4;
const PUTS_PER_TURN: usize = 20_000;

fn measure_with(tenants: usize, nodes: [&Path; 2], folder: &Path, figures: &mut Figures) -> Result<()> {
    let runtime = load::runtime()?;
    let member = |side: usize| {
        let cluster = start(nodes[side], Vec::new(), 1, &folder.join(format!("{tenants}-{side}")))?;
        let addresses = cluster.create_tenants(tenants)?;
        cluster.wait_until_settled(READY_LIMIT)?;
        let connections = runtime.block_on(Connections::open(&addresses));
        Ok::<_, althing_harness::Error>((cluster, connections.map_err(failed("a connection"))?))
    };
    let members = [member(0)?, member(1)?];
    let puts = Puts {
        key: &|number| Bytes::from(format!("/key-{number:08}")),
        value_bytes: VALUE_BYTES,
        most: PUTS_PER_TURN,
        under_way: PUTS_UNDER_WAY,
        rate: None,
    };
    // Round 0 warms up.
    for round in 0..=ROUNDS {
        let (mut seconds, mut cpu) = ([0.0; 2], [0.0; 2]);
        for side in (0..TURNS).flat_map(|turn| [turn % 2, 1 - turn % 2]) {
            let ((cluster, connections), clock) = (&members[side], Clock::start());
            let before = cluster.cpu()?;
            let sent = runtime.block_on(load::put(connections, clock, &puts, pending()));
            sent.map_err(failed("a put"))?;
            seconds[side] += clock.now().as_secs_f64();
            cpu[side] += cluster.cpu()? - before;
        }
        let sent = (TURNS * PUTS_PER_TURN) as f64;
        for side in (0..2).filter(|_| round > 0) {
            figures.add(format!("tenants={tenants}: puts/s"), side, sent / seconds[side]);
            figures.add(format!("tenants={tenants}: CPU, µs"), side, 1e6 * cpu[side] / sent);
        }
    }
    Ok(())
}

pub(super) fn measure(nodes: [&Path; 2], folder: &Path) -> Result<Figures> {
    crate::filesystem(folder)?;
    raise_file_limit(FILES)?;
    let mut figures = Figures::default();
    for tenants in TENANTS {
        measure_with(tenants, nodes, folder, &mut figures)?;
    }
    Ok(figures)
}
