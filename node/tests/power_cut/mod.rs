//! Power cuts, replayed. A real process is recorded under load, below its calls to the operating system. The tests then
//! rebuild disks that a cut at some moment could have left, and start a process on each: everything that was
//! acknowledged before the cut must be there. A disk that lies tests the harness itself: without the log's syncs, it
//! must find losses.
//!
//! `cargo xtask power-cut --images 300` runs the long form.
#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "most checks are about one or two kinds of operations"
)]

mod cleaning;
mod follower;
mod trace;

use crate::support::random::Random;
use crate::support::{CLUSTER, Node};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::{CompactionRequest, DefragmentRequest, PutRequest, RangeRequest};
use althing_search::amount;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::transport::Channel;
use trace::{Disk, Event, Mood, Op, parse, whole_bytes};

/// Number of disk images in the full search; the long run sets the variable.
const IMAGES: usize = 30;
/// Number of images of one kind of moment.
const FOCUSED_IMAGES: usize = 12;
/// Number of images of a start. sled creates its snapshot, writes three times, syncs and renames it; then the directory is synced.
const START_IMAGES: usize = 7;
const IMAGES_VARIABLE: &str = "ALTHING_POWER_CUT_IMAGES";
/// Number of concurrent clients: several puts share a sync, and several syncs are under way at a cut.
const CLIENTS: u64 = 32;
/// Most processes that run on images at the same time.
const WORKERS: usize = 3;
/// Longest time until a process on an image must serve.
const START_LIMIT: Duration = Duration::from_secs(60);
/// Most values that are read back per image. The keys are all listed.
const SAMPLES: usize = 150;

/// Small segments fill and are recycled many times in a short recording. No reserve, because the images are in memory.
const FLAGS: [&str; 4] = ["--wal-segment-bytes", "4194304", "--volume-reserve-bytes", "0"];

/// One acknowledged put, and the length of the trace when its answer came.
struct Ack {
    at: usize,
    client: u64,
    number: u64,
}

#[derive(Default)]
struct Recording {
    trace: Vec<u8>,
    events: Vec<Event>,
    acks: Vec<Ack>,
    /// Length of the trace when the bootstrap was acknowledged.
    born: usize,
    /// The part of the trace in which the killed node started again.
    start: std::ops::Range<usize>,
    /// The part of the trace in which old revisions were deleted.
    compaction: std::ops::Range<usize>,
    /// The part of the trace in which the state store was defragmented.
    defragmentation: std::ops::Range<usize>,
    /// The part of the trace from a cleaning of sled's segments on.
    cleaning: std::ops::Range<usize>,
}

fn key(client: u64, number: u64) -> String {
    format!("put/{client:02}/{number:06}")
}

fn counter(client: u64) -> String {
    format!("counter/{client:02}")
}

/// The value of a counter. It is large, so that it lies in the value log, and later values take its pages after a compaction.
fn counted(number: u64) -> String {
    format!("{number:07000}")
}

/// A value of about 3 KiB, different for every put.
fn value(client: u64, number: u64) -> String {
    format!("{client}.{number} ").repeat(2_900 / format!("{client}.{number} ").len() + (number % 40) as usize)
}

/// A directory in memory if possible: there are many images, and they need not be durable themselves.
fn scratch() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() {
        tempfile::tempdir_in(memory).unwrap()
    } else {
        tempfile::tempdir().unwrap()
    }
}

/// Builds the shim.
fn shim(dir: &Path) -> PathBuf {
    let library = dir.join("shim.so");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/power_cut/shim.c");
    let output = Command::new("cc")
        .args(["-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-o"])
        .args([&library, &source])
        .args(["-ldl", "-lpthread"])
        .output()
        .expect("there is a C compiler");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    library
}

async fn channels(node: &Node) -> Vec<KvClient<Channel>> {
    let mut all = Vec::new();
    for _ in 0..4 {
        all.push(node.kv().await);
    }
    all
}

/// Puts `numbers` with every client, and adds the acknowledged puts to `acks`. Ends early if the node does.
async fn load(node: &Node, trace: &Path, numbers: std::ops::Range<u64>, acks: &Arc<Mutex<Vec<Ack>>>) {
    let channels = channels(node).await;
    let writers: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let mut kv = channels[client as usize % channels.len()].clone();
            let (trace, acks, numbers) = (trace.to_owned(), Arc::clone(acks), numbers.clone());
            tokio::spawn(async move {
                for number in numbers {
                    let put = |key: String, value: String| PutRequest {
                        key: key.into(),
                        value: value.into(),
                        ..PutRequest::default()
                    };
                    if number % 10 == 0 && kv.put(put(counter(client), counted(number))).await.is_err() {
                        return;
                    }
                    if kv.put(put(key(client, number), value(client, number))).await.is_err() {
                        return;
                    }
                    let at = std::fs::metadata(&trace).unwrap().len() as usize;
                    acks.lock().push(Ack { at, client, number });
                }
            })
        })
        .collect();
    for writer in writers {
        writer.await.unwrap();
    }
}

async fn compact(node: &Node, revision: i64) {
    let physical = true;
    let request = CompactionRequest { revision, physical };
    node.kv().await.compact(request).await.unwrap();
}

fn recorded(shim: &Path, root: &Path, trace: &Path, lie: &str) -> Vec<(String, PathBuf)> {
    let named = |name: &str, value: &Path| (format!("POWER_CUT_{name}"), value.to_owned());
    vec![
        ("LD_PRELOAD".to_owned(), shim.to_owned()),
        named("ROOT", root),
        named("TRACE", trace),
        named("LIE", Path::new(lie)),
    ]
}

/// Records a node from its first start: load, a kill in the middle, checkpoints, compactions of the log, recycled
/// segments, a compaction.
async fn record(shim: &Path, lie: &str, rounds: u64) -> Recording {
    let trace_dir = scratch();
    let trace_path = trace_dir.path().join("trace");
    let mut node = Node::prepare("a-0", scratch(), &FLAGS);
    let root = node.data_dir();
    node.with_env(recorded(shim, &root, &trace_path, lie));
    let length = || std::fs::metadata(&trace_path).unwrap().len() as usize;
    node.run();
    node.bootstrap().await;
    let born = length();
    let acks: Arc<Mutex<Vec<Ack>>> = Arc::default();
    load(&node, &trace_path, 0..rounds / 3, &acks).await;
    // The kill interrupts the clients, and all of them have noticed it before the node runs again.
    let half = rounds / 2;
    let pid = node.pid();
    let killer = async {
        let goal = acks.lock().len() + CLIENTS as usize * (half - rounds / 3) as usize / 2;
        while acks.lock().len() < goal {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        rustix::process::kill_process(pid, rustix::process::Signal::USR2).unwrap();
    };
    tokio::join!(load(&node, &trace_path, rounds / 3..half, &acks), killer);
    node.kill();
    let whole = whole_bytes(&std::fs::read(&trace_path).unwrap());
    let file = std::fs::File::options().write(true).open(&trace_path).unwrap();
    file.set_len(whole as u64).unwrap();
    node.run();
    node.ready().await;
    let start = whole..length();
    load(&node, &trace_path, half..rounds, &acks).await;
    let begun = length();
    let revision = node.put("last", "1").await.unwrap();
    tokio::join!(
        compact(&node, revision),
        load(&node, &trace_path, rounds..rounds + 20, &acks)
    );
    let compaction = begun..length();
    let begun = length();
    let defragment = async {
        let mut client = MaintenanceClient::new(node.channel());
        client.defragment(DefragmentRequest {}).await.unwrap();
    };
    tokio::join!(defragment, load(&node, &trace_path, rounds + 20..rounds + 40, &acks));
    let defragmentation = begun..length();
    load(&node, &trace_path, rounds + 40..rounds + 45, &acks).await;
    assert!(node.terminate().success());
    let trace = std::fs::read(&trace_path).unwrap();
    let events = parse(&trace, &root);
    let acks = std::mem::take(&mut *acks.lock());
    Recording {
        trace,
        events,
        acks,
        born,
        start,
        compaction,
        defragmentation,
        cleaning: 0..0,
    }
}

fn is_recycling(event: &Event) -> bool {
    let spare = |path: &Path| path.extension().is_some_and(|end| end == "spare");
    match &event.op {
        Op::Rename { from, to } => spare(from) || spare(to),
        _ => false,
    }
}

fn is_state(path: &Path) -> bool {
    path.components().any(|part| part.as_os_str() == "state")
}

/// Whether the event makes the state store's marker name another file, or deletes one of the two files.
fn is_swap(event: &Event) -> bool {
    match &event.op {
        Op::Rename { to, .. } => is_state(to),
        Op::Unlink { path, .. } => is_state(path),
        _ => false,
    }
}

/// The moments at which to cut.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Focus {
    /// Some of the recycling, compaction and renaming moments, and others anywhere.
    Mixed,
    /// While segments of the log are set aside and reused.
    Recycling,
    /// While old revisions are deleted.
    Compaction,
    /// While the state store is copied into a new file, which then replaces the old one.
    Defragmentation,
    /// While sled's segments are cleaned and used again.
    Cleaning,
    /// While most of what the state store has written is not synced yet.
    Exposed,
    /// While a start writes the state store's own snapshot: after each operation from the creation of that file on.
    Start,
}

/// Chooses the moments at which to cut, each with its kind.
fn moments(recording: &Recording, focus: Focus, count: usize, random: &mut Random) -> Vec<(usize, &'static str)> {
    let events = &recording.events;
    let first = events.partition_point(|event| event.at < recording.born / 2);
    let names: Vec<_> = (first..events.len())
        .filter(|at| {
            matches!(
                events[*at].op,
                Op::Rename { .. } | Op::Unlink { .. } | Op::Create { .. }
            )
        })
        .collect();
    let recycling: Vec<_> = (first..events.len()).filter(|at| is_recycling(&events[*at])).collect();
    let within = |range: &std::ops::Range<usize>| -> Vec<usize> {
        let inside = |at: &usize| range.contains(&events[*at].at);
        (first..events.len()).filter(inside).collect()
    };
    let (compaction, defragmentation) = (within(&recording.compaction), within(&recording.defragmentation));
    let cleaning = within(&recording.cleaning);
    let exposed = trace::most_unsynced(events, first, |path| path.ends_with("sled/db"));
    // The marker changes in few moments, among thousands in which rows are copied.
    let swap: Vec<_> = defragmentation
        .iter()
        .copied()
        .filter(|at| is_swap(&events[*at]))
        .collect();
    let creates = |at: &usize| matches!(&events[*at].op, Op::Create { path, .. } if is_state(path));
    let created = within(&recording.start).into_iter().find(creates);
    let mut moments: Vec<_> = (0..count)
        .map(|number| {
            let anywhere = |random: &mut Random| first + random.index(events.len() - first);
            let near = |of: &[usize], random: &mut Random| {
                if of.is_empty() {
                    return anywhere(random);
                }
                let at = of[random.index(of.len())] + random.index(8);
                at.saturating_sub(3).min(events.len() - 1)
            };
            match (focus, number % 5) {
                (Focus::Start, _) => (created.expect("sled writes a snapshot") + 1 + number, "start"),
                // The cleaning itself is at the beginning.
                (Focus::Cleaning, part) => (near(&cleaning[..cleaning.len() >> part], random), "cleaning"),
                (Focus::Exposed, _) => (near(&exposed, random), "exposed"),
                (Focus::Recycling, _) | (Focus::Mixed, 0) => (near(&recycling, random), "recycling"),
                (Focus::Compaction, _) | (Focus::Mixed, 1) => (near(&compaction, random), "compaction"),
                (Focus::Defragmentation, 0..=2) => (near(&swap, random), "swap"),
                (Focus::Defragmentation, _) => (near(&defragmentation, random), "defragmentation"),
                (Focus::Mixed, 2) => (near(&names, random), "names"),
                (Focus::Mixed, _) => (anywhere(random), "anywhere"),
            }
        })
        .collect();
    moments.sort_unstable();
    moments
}

/// What must be there after a cut.
struct Expected {
    born: bool,
    puts: Vec<(u64, u64)>,
    counters: BTreeMap<u64, u64>,
}

impl Expected {
    fn at(recording: &Recording, cut: usize) -> Self {
        let mut expected = Self {
            born: recording.born <= cut,
            puts: Vec::new(),
            counters: BTreeMap::new(),
        };
        for ack in recording.acks.iter().filter(|ack| ack.at <= cut) {
            expected.puts.push((ack.client, ack.number));
            let counter = expected.counters.entry(ack.client).or_default();
            *counter = ack.number.max(*counter);
        }
        expected
    }
}

/// Starts a node on an image, and checks that it has what is expected.
async fn examine(node: &mut Node, expected: &Expected, seed: u64) -> Result<(), String> {
    node.run();
    let end = Instant::now() + START_LIMIT;
    loop {
        if node.has_ended() {
            let log = std::fs::read_to_string(node.log_path()).unwrap_or_default();
            let last = log.lines().last().unwrap_or_default().to_owned();
            return Err(format!("it does not start: {last}"));
        }
        if let Ok(status) = node.admin().status().await {
            if status.ready {
                break;
            }
            if !expected.born && status.cluster_id.is_none() {
                // Nothing was acknowledged yet, and the node can be bootstrapped again.
                node.bootstrap().await;
                return Ok(());
            }
        }
        if Instant::now() > end {
            return Err("it does not become ready".to_owned());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // The log could hide the damage by rebuilding the state.
    if node.data_dir().join("state/quarantine-1").exists() {
        let log = std::fs::read_to_string(node.log_path()).unwrap_or_default();
        let why = log.lines().find(|line| line.contains("rebuilt from the log"));
        return Err(format!("the state store was damaged: {}", why.unwrap_or_default()));
    }
    let mut kv = node.kv().await;
    let list = RangeRequest {
        key: "put/".into(),
        range_end: "put0".into(),
        keys_only: true,
        ..RangeRequest::default()
    };
    let failed = |error: tonic::Status| format!("a read failed: {error}");
    let kvs = kv.range(list).await.map_err(failed)?.into_inner().kvs;
    let present: std::collections::BTreeSet<_> = kvs.into_iter().map(|kv| kv.key).collect();
    let missing: Vec<_> = expected
        .puts
        .iter()
        .map(|(client, number)| key(*client, *number))
        .filter(|key| !present.contains(key.as_bytes()))
        .collect();
    if let Some(first) = missing.first() {
        return Err(format!(
            "{} of {} acknowledged puts are lost, {first} is one",
            missing.len(),
            expected.puts.len()
        ));
    }
    let mut random = Random(seed);
    for _ in 0..SAMPLES.min(expected.puts.len()) {
        let (client, number) = expected.puts[random.index(expected.puts.len())];
        let found = node.get(&key(client, number)).await.map_err(failed)?;
        if found.as_deref() != Some(value(client, number).as_str()) {
            return Err(format!("{} has another value", key(client, number)));
        }
    }
    for (client, number) in &expected.counters {
        let found = node.get(&counter(*client)).await.map_err(failed)?;
        let found: Option<u64> = found.and_then(|text| text.parse().ok());
        if found.is_none_or(|found| found < number / 10 * 10) {
            return Err(format!("{} stands at {found:?} after {number}", counter(*client)));
        }
    }
    node.put("afterwards", "1").await.map_err(failed)?;
    Ok(())
}

/// Rebuilds images and examines them. Returns a line for each image that lost something.
async fn replay(recording: Arc<Recording>, focus: Focus, count: usize, seed: u64) -> Vec<String> {
    let mut random = Random(seed);
    let moments = moments(&recording, focus, count, &mut random);
    let mut disk = Disk::default();
    let mut next = 0;
    let places = Arc::new(tokio::sync::Semaphore::new(WORKERS));
    let losses = Arc::new(Mutex::new(Vec::new()));
    let done = Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
    let mut tasks = Vec::new();
    let began = Instant::now();
    for (number, (at, kind)) in moments.into_iter().enumerate() {
        while next < at {
            disk.step(&recording.events[next], &recording.trace);
            next += 1;
        }
        *kinds.entry(kind).or_default() += 1;
        let cut = recording.events[at].at;
        let mood = match random.below(5) {
            _ if matches!(focus, Focus::Exposed | Focus::Start) => Mood::Last,
            0 | 1 => Mood::None,
            2 | 3 => Mood::Half,
            _ => Mood::All,
        };
        let image_seed = random.next();
        let place = Arc::clone(&places).acquire_owned().await.unwrap();
        let mut node = Node::prepare("a-0", scratch(), &FLAGS);
        disk.materialise(&recording.trace, &node.data_dir(), mood, &mut Random(image_seed));
        let (recording, losses, done) = (Arc::clone(&recording), Arc::clone(&losses), Arc::clone(&done));
        tasks.push(tokio::spawn(async move {
            let expected = Expected::at(&recording, cut);
            let verdict = examine(&mut node, &expected, image_seed).await;
            drop(node);
            drop(place);
            if let Err(loss) = verdict {
                let text = format!(
                    "image {number} of seed {seed}: cut {kind} at {cut}, {mood:?} of the unsynced kept: {loss}"
                );
                losses.lock().push(text);
            }
            let done = done.fetch_add(1, std::sync::atomic::Ordering::Relaxed) + 1;
            if done % 10 == 0 || done == count {
                let lost = losses.lock().len();
                eprint!(
                    "\r  {done} of {count} images, {lost} losses, {:.0} s ",
                    began.elapsed().as_secs_f64()
                );
                let _ = std::io::stderr().flush();
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
    eprintln!("\n  images by kind: {kinds:?}");
    std::mem::take(&mut *losses.lock())
}

fn describe(recording: &Recording) {
    let count = |kind: fn(&Event) -> bool| recording.events.iter().filter(|event| kind(event)).count();
    eprintln!(
        "  recorded {} operations ({} MB): {} writes, {} syncs, {} renames, {} of them of recycled segments; {} acknowledged puts",
        recording.events.len(),
        recording.trace.len() >> 20,
        count(|event| matches!(event.op, Op::Write { .. })),
        count(|event| matches!(event.op, Op::Sync { .. })),
        count(|event| matches!(event.op, Op::Rename { .. })),
        count(is_recycling),
        recording.acks.len(),
    );
}

async fn recording() -> Arc<Recording> {
    let dir = scratch();
    let shim = shim(dir.path());
    let recording = record(&shim, "", 400).await;
    describe(&recording);
    assert!(
        recording.events.iter().any(is_recycling),
        "the recording must be long enough for a segment to be recycled"
    );
    Arc::new(recording)
}

async fn cuts(recording: &Arc<Recording>, focus: Focus, images: usize, seed: u64) {
    let losses = replay(Arc::clone(recording), focus, images, seed).await;
    assert!(
        losses.is_empty(),
        "{focus:?}, {} of {images} images:\n{}",
        losses.len(),
        losses.join("\n")
    );
    eprintln!("  power cut, {focus:?}: {images} images, 0 losses");
}

/// One test for all kinds of moment, because the recording costs more than the images of one kind.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_acknowledged_is_lost_in_a_power_cut() {
    assert_eq!(CLUSTER.len(), 16);
    let recording = recording().await;
    let focused = amount(FOCUSED_IMAGES / 3, FOCUSED_IMAGES);
    let kinds = [
        (Focus::Mixed, amount(IMAGES / 3, IMAGES)),
        (Focus::Recycling, focused),
        (Focus::Compaction, focused),
        (Focus::Defragmentation, focused),
        (Focus::Exposed, focused),
        (Focus::Start, START_IMAGES),
    ];
    for (seed, (focus, images)) in (1..).zip(kinds) {
        cuts(&recording, focus, images, seed).await;
    }
}

/// The long form. Outside CI the seed is the time, so that each run examines other images.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: cargo xtask power-cut --images 300"]
async fn long_nothing_acknowledged_is_lost_in_many_power_cuts() {
    let images = std::env::var(IMAGES_VARIABLE).map_or(300, |text| text.parse().unwrap());
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let seed = std::env::var("ALTHING_SIM_BASE").map_or(now, |text| text.parse().unwrap());
    eprintln!("  seed {seed}");
    cuts(&recording().await, Focus::Mixed, images, seed).await;
}

/// Number of images that lost something on a disk that drops the syncs of certain files and reports success.
async fn losses_of_a_liar(lie: &str, rounds: u64, images: usize) -> usize {
    let dir = scratch();
    let shim = shim(dir.path());
    let recording = record(&shim, lie, rounds).await;
    describe(&recording);
    let losses = replay(Arc::new(recording), Focus::Mixed, images, 1).await;
    eprintln!(
        "  {} of {images} images lost something:\n{}",
        losses.len(),
        losses.join("\n")
    );
    losses.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_drops_the_logs_syncs_is_found_out() {
    let losses = losses_of_a_liar("/wal/", 30, 12).await;
    assert!(losses >= 5, "only {losses} of 12 images lost something");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_drops_the_syncs_of_the_logs_directory_is_found_out() {
    // The content of a new segment is durable, and its name is not.
    let losses = losses_of_a_liar("/wal$", 60, 12).await;
    assert!(losses >= 3, "only {losses} of 12 images lost something");
}
