//! `althing up`: locks the folder, runs a worker for each cluster, serves the control socket, and stops everything in
//! order.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io::{Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use parking_lot::Mutex;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use super::ask::Asker;
use super::declared::also_started;
use super::hub::{self, Ending, Hub};
use super::layout::{ClusterKey, Layout, MemberKey};
use super::node_args::Program;
use super::ports::PortBook;
use super::process::Process;
use super::runner::{GRACE, left_running, ordinals};
use super::shared::{Shared, is_free};
use super::worker::{PROBE, Worker};
use super::{control, files, holder, node_binary, volume};
use crate::args::Up;
use crate::error::Error;
use crate::manifest::Object;
use crate::ui::{Ui, quoted};
use crate::view::paint::Tone;

/// Members that do not stop in time are killed. This adds time for a busy machine.
pub(crate) const LONGEST_END: Duration = GRACE.saturating_add(Duration::from_secs(10));

/// How often to check whether a member has ended.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// The lock on the folder. It lasts as long as this value.
struct Lock {
    _file: File,
}

impl Lock {
    fn take(layout: &Layout) -> Result<Lock, Error> {
        let path = layout.lock();
        let open = || {
            File::options()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .open(&path)
        };
        let mut file = open().map_err(Error::file("open", &path))?;
        match file.try_lock() {
            Ok(()) => {
                let write = |file: &mut File| {
                    file.set_len(0)?;
                    file.rewind()?;
                    writeln!(file, "{}", std::process::id())
                };
                write(&mut file).map_err(Error::file("write", &path))?;
                Ok(Lock { _file: file })
            }
            Err(TryLockError::WouldBlock) => {
                let mut text = String::new();
                let pid = file
                    .read_to_string(&mut text)
                    .ok()
                    .and_then(|_| text.trim().parse().ok());
                Err(Error::AlreadySupervised {
                    dir: layout.dir().to_owned(),
                    pid,
                })
            }
            Err(TryLockError::Error(source)) => Err(Error::File {
                what: "lock",
                path,
                source,
            }),
        }
    }
}

/// Whether the folder has a running supervisor. Connects to the socket, because trying the lock would take it for a
/// moment, and a supervisor that starts just then would fail.
pub(crate) fn is_supervised(dir: &Path) -> bool {
    std::os::unix::net::UnixStream::connect(Layout::new(dir).socket()).is_ok()
}

/// Whether a folder declares clusters. One whose files cannot be read does.
pub(crate) fn has_clusters(dir: &Path) -> bool {
    !hub::load(&Layout::new(dir), &Time(Timestamp::now())).is_ok_and(|all| all.is_empty())
}

/// Runs until a signal or `althing down`.
pub(crate) async fn up(dir: &Path, options: &Up, objects: Vec<Object>, mut ui: Ui) -> Result<(), Error> {
    // Before the files are applied: a refused command changes nothing.
    options.node_binary.as_deref().map_or(Ok(()), node_binary::check)?;
    files::private_dir(dir)?;
    let dir = std::fs::canonicalize(dir).map_err(Error::file("find", dir))?;
    let layout = Layout::new(&dir);
    let _lock = Lock::take(&layout)?;
    ui.add_flags(&dir_flag(&dir));
    let ui = Arc::new(ui);
    let now = Time(Timestamp::now());
    let held = hub::load(&layout, &now)?;
    let hub = Arc::new(Hub::new(layout.clone(), held.clone()));
    let changes = hub.apply(objects, &now)?;
    if hub.keys().is_empty() {
        return Err(Error::NothingToRun { dir });
    }
    for change in &changes {
        ui.line(Tone::Plain, &change.message);
    }
    let others = also_started(&held, &changes);
    if !changes.is_empty() && !others.is_empty() {
        let others = others.join(" and ");
        ui.line(Tone::Plain, &format!("also starts {others}, which this folder holds"));
    }
    // Installs the signal handlers first, so that no Ctrl-C is lost during the build below.
    let mut signals = Signals::new()?;
    let ports = ports(&hub, options.first_port).await?;
    let program = program(options, &ui)?;
    let listener = control::listen(&layout)?;
    let shared = Arc::new(Shared {
        hub: Arc::clone(&hub),
        ui: Arc::clone(&ui),
        program,
        ports: Mutex::new(ports),
        asker: Asker::default(),
    });
    let served = axum::serve(listener, control::router(Arc::clone(&hub)));
    let control = tokio::spawn(async move { served.await });

    let mut workers: JoinSet<ClusterKey> = JoinSet::new();
    let mut known: BTreeSet<ClusterKey> = BTreeSet::new();
    let mut ending = hub.ending.subscribe();
    let mut failure = None;
    loop {
        for key in hub.keys() {
            if *ending.borrow() == Ending::No && known.insert(key.clone()) {
                match Worker::open(Arc::clone(&shared), key.clone()) {
                    Ok(worker) => {
                        workers.spawn(async move {
                            worker.run().await;
                            key
                        });
                    }
                    Err(error) => {
                        failure = Some(error);
                        hub.ending.send_replace(Ending::Gently);
                    }
                }
            }
        }
        if *ending.borrow() != Ending::No && workers.is_empty() {
            break;
        }
        tokio::select! {
            () = hub.declared.notified() => {}
            Some(ended) = workers.join_next() => match ended {
                Ok(key) => {
                    known.remove(&key);
                }
                Err(panic) => {
                    // This is a defect. The members run on, and the next supervisor adopts them.
                    failure = Some(Error::Supervisor(format!("a worker failed: {panic}\n  its members run on; `althing up` takes them over")));
                    hub.ending.send_replace(Ending::Gently);
                }
            },
            () = signals.next() => {
                let again = *ending.borrow() != Ending::No;
                ui.line(Tone::Plain, if again {
                    "killing the members; nothing that was acknowledged is lost"
                } else {
                    "stopping the members; their data stay (again to kill them)"
                });
                hub.ending.send_replace(if again { Ending::Now } else { Ending::Gently });
            }
            _ = ending.changed() => {}
        }
    }
    control.abort();
    files::remove(&layout.socket())?;
    match failure {
        Some(error) => Err(error),
        None => {
            ui.line(Tone::Plain, &format!("stopped; go on with: {} up", ui.own_name()));
            Ok(())
        }
    }
}

/// The ports of all members, for the given `--first-port`. Fails if another folder's process answers as one of this
/// folder's members, or if running members would have to move.
async fn ports(hub: &Hub, first_port: Option<u16>) -> Result<PortBook, Error> {
    let layout = hub.layout();
    let lost = "which member had which ports; they are allotted anew, and the members are told of each other's";
    let mut book: PortBook = files::read_json(&layout.ports(), lost)?.unwrap_or_default();
    let asker = Asker::default();
    let mut running = Vec::new();
    for key in hub.keys() {
        let left = left_running(layout, &key)?;
        for ordinal in ordinals(&layout.members(&key))? {
            let member = MemberKey {
                cluster: key.clone(),
                ordinal,
            };
            if let Some((_, process)) = left.iter().find(|(own, _)| *own == ordinal) {
                running.push(format!("{} (PID {})", member.node_name(), process.pid()));
                continue;
            }
            let (Some(ports), Some(own)) = (book.get(&member), volume::identity(&layout.volume(&member))) else {
                continue;
            };
            let answer = asker.status(&ports.admin_url(), PROBE).await;
            // If the volume is locked, the answer comes from a member of this folder that was not recorded, and not
            // from a copy.
            let elsewhere = volume::is_held(&layout.volume(&member)) != Some(true);
            if let Some(other) = answer.filter(|other| elsewhere && other.member_id == own.member_id) {
                return Err(Error::Copy {
                    member: member.node_name(),
                    holder: holder::of(ports.admin).map(|holder| holder.to_string()),
                    url: other.admin_url,
                    dir: layout.dir().to_owned(),
                });
            }
        }
    }
    let first = first_port.unwrap_or_else(|| book.first());
    if first_port.is_some() && book.moves_to(first) && !running.is_empty() {
        return Err(Error::MoveRunning { members: running });
    }
    if first_port.is_some() || book.is_empty() {
        let before = book.clone();
        if !book.begin_at(first, is_free) {
            return Err(Error::NoPorts {
                member: "every member".to_owned(),
                first,
            });
        }
        if book != before {
            files::write_json(&layout.ports(), &book)?;
        }
    }
    Ok(book)
}

/// Stops the members that a killed supervisor left behind, and returns their names.
pub(crate) async fn end_left_running(dir: &Path) -> Result<Vec<String>, Error> {
    let layout = Layout::new(dir);
    if !layout.lock().exists() {
        return Ok(Vec::new());
    }
    let _lock = Lock::take(&layout)?;
    let mut left = left_behind(&layout)?;
    let names = left
        .iter()
        .map(|(name, process)| format!("{name} (PID {})", process.pid()))
        .collect();
    for (_, process) in &left {
        process.terminate().map_err(Error::Print)?;
    }
    let (began, mut killed) = (Instant::now(), false);
    while !left.is_empty() {
        left.retain_mut(|(_, process)| matches!(process.ended(), Ok(None)));
        if !killed && began.elapsed() >= GRACE {
            killed = true;
            left.iter().for_each(|(_, process)| drop(process.kill()));
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
    Ok(names)
}

fn left_behind(layout: &Layout) -> Result<Vec<(String, Process)>, Error> {
    let mut all = Vec::new();
    for key in hub::load(layout, &Time(Timestamp::now()))?.into_keys() {
        let left = left_running(layout, &key)?;
        all.extend(
            left.into_iter()
                .map(|(ordinal, process)| (ordinal.member(&key.name), process)),
        );
    }
    Ok(all)
}

/// The members that run without a supervisor, for a person.
pub(crate) fn running_alone(dir: &Path) -> Vec<String> {
    let left = left_behind(&Layout::new(dir)).unwrap_or_default();
    left.iter()
        .map(|(name, process)| format!("{name} (PID {})", process.pid()))
        .collect()
}

/// ` --dir DIR`, unless the folder is the default one.
fn dir_flag(dir: &Path) -> String {
    let default = crate::run::default_dir();
    if std::fs::canonicalize(default).is_ok_and(|default| default == dir) {
        String::new()
    } else {
        format!(" --dir {}", quoted(&dir.display().to_string()))
    }
}

fn program(options: &Up, ui: &Ui) -> Result<Program, Error> {
    let path = node_binary::locate(options.node_binary.as_deref(), |text| ui.line(Tone::Dim, text))?;
    let path = std::fs::canonicalize(&path).map_err(Error::file("find", &path))?;
    let metadata = std::fs::metadata(&path).map_err(Error::file("read", &path))?;
    let built = metadata
        .modified()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let built = built.map_or(0, |since| since.as_millis());
    Ok(Program {
        build: format!("{} bytes of {built}", metadata.len()),
        path,
    })
}

/// The signals by which a terminal or a service manager ends a program.
struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
    hangup: tokio::signal::unix::Signal,
}

impl Signals {
    fn new() -> Result<Signals, Error> {
        let take = |kind| signal(kind).map_err(|error| Error::Supervisor(format!("cannot take signals: {error}")));
        Ok(Signals {
            interrupt: take(SignalKind::interrupt())?,
            terminate: take(SignalKind::terminate())?,
            hangup: take(SignalKind::hangup())?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
    }
}
