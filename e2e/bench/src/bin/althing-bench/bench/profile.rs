//! `cargo xtask bench profile`.

use std::path::PathBuf;

use althing_bench::plan::{Case, Kind, VALUE_BYTES};
use althing_bench::profile::{self, Options, Profile};
use althing_bench::report::{self, System};
use althing_harness::{Error, Result, paths};
use comfy_table::Table;

use super::{build_node_in, must_be_above_zero, out_folder, own_load, write, write_json};

/// Number of threads shown; the others use very little.
const THREADS_SHOWN: usize = 6;
/// System calls with fewer calls per request are not shown.
const CALLS_SHOWN: f64 = 0.05;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Kind of requests, named as in `bench etcd`.
    #[arg(long, default_value = "put")]
    case: String,
    /// Number of concurrent requests.
    #[arg(long, default_value_t = 1)]
    clients: usize,
    /// Approximate length of each of the three runs against each system, in seconds.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Path of an althing-node built with frame pointers, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Folder for the figures and the flame graphs [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<()> {
    let kind: Kind = args.case.parse().map_err(|what| Error::refused(what, "see --help"))?;
    must_be_above_zero("clients and seconds", args.clients > 0 && args.seconds > 0.0)?;
    let profiles = profile::profile(&Options {
        case: Case {
            kind,
            clients: args.clients,
            value_bytes: VALUE_BYTES,
        },
        seconds: args.seconds,
        node: args.node.map_or_else(build_with_frames, Ok)?,
        own_load: own_load(&[kind])?,
    })?;
    let out = out_folder(args.out)?;
    let name = format!("profile-{}-{}", kind.name(), args.clients);
    write_json(&out.join(format!("{name}.json")), &profiles)?;
    for profile in &profiles {
        let flames = out.join(format!("{name}-{}.svg", profile.system.to_lowercase()));
        write(&flames, &profile.flames)?;
    }
    println!("\n{}\n", table(&profiles));
    println!(
        "{name}.json and a flame graph of each system are in {}: open one in a browser, and click on what is wide.",
        out.display()
    );
    Ok(())
}

/// Builds the program with the release profile and frame pointers. It has a target folder of its own, so that it does
/// not replace the usual build.
fn build_with_frames() -> Result<PathBuf> {
    let target = paths::target().join("frames");
    build_node_in(&target, &[("RUSTFLAGS", "-C force-frame-pointers=yes")])
}

fn table(profiles: &[Profile]) -> Table {
    let [etcd, ours] = System::BOTH.map(System::name);
    let mut table = report::table(["for one request, all members together", etcd, ours], 1..3);
    let mut row = |name: &str, value: &dyn Fn(&Profile) -> String| {
        let cells = std::iter::once(name.to_owned()).chain(profiles.iter().map(value));
        table.add_row(cells.collect::<Vec<_>>());
    };
    row("p50, ms", &|profile| format!("{:.2}", profile.p50_ms));
    row("processor time, us", &|profile| {
        format!("{:.0}", profile.cpu_us_per_request)
    });
    row("  in the kernel", &|profile| format!("{:.0} %", profile.shares.kernel));
    row("  for memory", &|profile| match profile.shares.memory {
        Some(share) => format!("{share:.0} %"),
        None => "not known: stripped".to_owned(),
    });
    row("context switches", &|profile| {
        format!("{:.1}", profile.counts.context_switches)
    });
    row("system calls", &|profile| format!("{:.1}", profile.counts.system_calls));
    let calls: Vec<&String> = profiles[0].counts.by_name.keys().collect();
    for call in calls {
        let of = |profile: &Profile| profile.counts.by_name.get(call).copied().unwrap_or_default();
        if profiles.iter().any(|profile| of(profile) >= CALLS_SHOWN) {
            row(&format!("  {call}"), &|profile| format!("{:.2}", of(profile)));
        }
    }
    row("threads", &|profile| {
        let shown = profile.shares.threads.iter().take(THREADS_SHOWN);
        let lines: Vec<String> = shown.map(|(name, share)| format!("{name} {share:.0} %")).collect();
        lines.join("\n")
    });
    table
}
