//! Asks `althing-sql` with real clients about the keyspace of a real kube-apiserver, and compares the answers. `cargo xtask sql`
//! runs it. The statements and their answers are scripts in `e2e/sql`.
//!
//! `script` is pure.

mod incident;
mod port;
mod script;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use tonic::Status;
use tonic::transport::Channel;

use self::incident::Incident;
use self::port::Port;
use crate::certificates::{Authority, Identity};
use crate::command::{run, start_error, wait_until};
use crate::error::{Error, Result};
use crate::scrape::Scrape;
use crate::single::Member;
use crate::system::System;
use crate::usage;
use crate::{http, paths};

/// Keys beside those of Kubernetes: enough for joins that never end.
const BULK_KEYS: usize = 30_000;
/// Size of their values.
pub const BULK_VALUE_BYTES: usize = 16;
/// Puts of a transaction: the most that members take by default.
const TXN_PUTS: usize = 128;
/// Transactions under way at once: enough for the members to write them together.
const TXNS_UNDER_WAY: usize = 16;
/// The metric that counts what clients have read.
pub const SENT_BYTES: &str = "althing_client_sent_bytes_total";
/// Time limit for what takes a second on an idle machine.
const LIMIT: Duration = Duration::from_secs(60);
/// A statement that computes for a long time, with little memory.
const ENDLESS: &str = "SELECT max(md5(a.key || b.key)) FROM keys a, keys b";

/// Paths of the programs.
#[derive(Clone, Debug)]
pub struct Programs {
    /// `althing-sql`.
    pub sql: PathBuf,
    /// `althing-node`.
    pub node: PathBuf,
    /// `althing`.
    pub cli: PathBuf,
    /// `kube-apiserver`.
    pub apiserver: PathBuf,
    /// `etcdctl`.
    pub etcdctl: PathBuf,
}

pub fn bulk_key(number: usize) -> Bytes {
    format!("/bulk/{number:08}").into()
}

/// Writes so many small keys.
pub async fn fill(channel: Channel, keys: usize) -> std::result::Result<(), Status> {
    let put = |number| RequestOp {
        request: Some(Request::RequestPut(PutRequest {
            key: bulk_key(number),
            value: Bytes::from_static(&[b'.'; BULK_VALUE_BYTES]),
            ..PutRequest::default()
        })),
    };
    let txns = stream::iter((0..keys).step_by(TXN_PUTS)).map(|first| {
        let txn = TxnRequest {
            success: (first..keys.min(first + TXN_PUTS)).map(put).collect(),
            ..TxnRequest::default()
        };
        let mut client = KvClient::new(channel.clone());
        async move { client.txn(txn).await.map(drop) }
    });
    txns.buffer_unordered(TXNS_UNDER_WAY).try_collect().await
}

/// Runs all checks, also after one has failed. Files go into `folder`.
///
/// # Errors
/// A program does not start, or answers differ; the error has all of them.
pub fn check(programs: &Programs, folder: &Path) -> Result<()> {
    let member = Member::start(System::Althing, &programs.node)?;
    let mut check = Check {
        programs,
        folder,
        member: &member,
        words: Vec::new(),
        failures: Vec::new(),
        begun: Instant::now(),
    };
    check.words = Incident::play(&check)?;
    check.said("a kube-apiserver has had its incident");
    let port = check.port("plain", &["--memory=32"])?;
    check.script("incident", &port, "")?;
    check.script("grafana", &port, "")?;
    check.counted()?;
    check.backups(&port)?;
    if let Err(error) = check.abandoned(&port) {
        check.failures.push(error.to_string());
    }
    check.script("refused", &port, "")?;
    let secure = check.users()?;
    check.drivers(&secure)?;
    let Check { mut failures, .. } = check;
    drop(member);
    let lost = secure.psql(ROOT, "SELECT count(*) FROM keys")?;
    failures.extend(script::differs("a lost member", &["! no answer from"], &lost));
    if failures.is_empty() {
        return Ok(());
    }
    Err(Error::refused(
        failures.join("\n\n"),
        "mend althing-sql, or the script in e2e/sql",
    ))
}

/// How users log in, as libpq has it.
const ROOT: &str = "user=root password=crown";
const CLERK: &str = "user=clerk password=pencil";

/// A run of the checks.
struct Check<'a> {
    programs: &'a Programs,
    folder: &'a Path,
    member: &'a Member,
    /// What scripts and the page write, and what it stands for in this run.
    words: Vec<(&'static str, String)>,
    failures: Vec<String>,
    begun: Instant,
}

fn source(name: &str) -> PathBuf {
    paths::checkout().join("e2e/sql").join(name)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).map_err(Error::io("read", path))
}

impl Check<'_> {
    fn said(&self, what: &str) {
        println!("{:5.1} s  {what}", self.begun.elapsed().as_secs_f64());
    }

    fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    fn etcdctl(&self, arguments: &str) -> Result<String> {
        let mut etcdctl = Command::new(&self.programs.etcdctl);
        etcdctl.args(["--command-timeout=60s", "--endpoints", &self.member.endpoint()]);
        run(etcdctl.args(arguments.split(' ')))
    }

    fn cluster_flags(&self) -> [String; 2] {
        [
            format!("--endpoint={}", self.member.endpoint()),
            format!("--admin={}", self.member.admin_url()),
        ]
    }

    fn port(&self, name: &str, flags: &[&str]) -> Result<Port> {
        let cluster = self.cluster_flags();
        let flags = cluster.iter().map(String::as_str).chain(flags.iter().copied());
        Port::start(&self.programs.sql, flags, &self.folder.join(format!("{name}.log")))
    }

    fn expect(&mut self, what: &str, expected: &[&str], answer: &script::Answer) {
        self.failures.extend(script::differs(what, expected, answer));
    }

    fn filled_in(&self, text: &str) -> String {
        let words = self.words.iter();
        words.fold(text.to_owned(), |text, (word, meant)| text.replace(word, meant))
    }

    /// Runs each statement of a script in a psql of its own.
    fn script(&mut self, name: &str, port: &Port, login: &str) -> Result<()> {
        let page = read(&paths::checkout().join("docs/use/sql.md"))?;
        let text = self.filled_in(&read(&source(&format!("{name}.txt")))?);
        let cases = script::cases(&text, &self.filled_in(&page));
        let cases = cases.map_err(|why| Error::refused(why, "make docs/use/sql.md and the script agree"))?;
        for (statement, expected) in &cases {
            self.expect(statement, expected, &port.psql(login, statement)?);
        }
        self.said(&format!("{} statements of {name}.txt", cases.len()));
        Ok(())
    }

    /// Asks by `althing sql`.
    fn ask(&self, flags: &[&str], question: &str) -> Result<script::Answer> {
        let mut cli = Command::new(&self.programs.cli);
        cli.env("PATH", self.programs.sql.parent().unwrap_or(self.folder));
        cli.arg("sql").args(self.cluster_flags()).args(flags).arg(question);
        port::answer(&mut cli)
    }

    /// The member itself counts what a filter leaves out.
    fn counted(&mut self) -> Result<()> {
        let sent = || {
            let metrics = http::call("GET", self.member.admin(), "/metrics", "");
            let metrics = metrics.map_err(|why| Error::refused(why, "run it again"));
            metrics.map(|metrics| Scrape::parse(&metrics).get(SENT_BYTES))
        };
        let mut found = Vec::new();
        for prefix in ["/bulk/", "/bulk/000001"] {
            let before = sent()?;
            let question = format!("SELECT count(value) FROM keys WHERE key LIKE '{prefix}%'");
            found.push((self.ask(&["--stats"], &question)?, sent()? - before));
        }
        let [(all, all_bytes), (part, part_bytes)] = [&found[0], &found[1]];
        self.expect("all keys", &[&format!("! read {BULK_KEYS} rows in 1 partitions")], all);
        self.expect("a filter", &["! read 100 rows in 1 partitions"], part);
        let counts =
            format!("the member sent {all_bytes} bytes for {BULK_KEYS} keys, {part_bytes} for a filter with 100");
        if part_bytes * 100.0 >= *all_bytes {
            self.failures.push(counts.clone());
        }
        self.said(&counts);
        let file = self.path("pods.parquet");
        let copied = self.ask(
            &[],
            &format!("COPY (SELECT name, spec->'containers' FROM pods) TO '{file}'"),
        )?;
        self.expect("an export", &["~ | 2 *"], &copied);
        if !fs::read(&file).is_ok_and(|bytes| bytes.ends_with(b"PAR1")) {
            self.failures.push(format!("{file} is no Parquet"));
        }
        Ok(())
    }

    /// Backups answer as the cluster does.
    fn backups(&mut self, cluster: &Port) -> Result<()> {
        let place = format!("--backup={}", self.path(incident::BACKUPS));
        let key = format!("--key-file={}", self.path(incident::BACKUP_KEY));
        let port = self.port("backup", &[&place, &key])?;
        self.script("backup", &port, "")?;
        for table in ["keys AS OF {incident}", "diff({before}, {incident})"] {
            let question = self.filled_in(&format!("SELECT * FROM {table} ORDER BY key"));
            if port.psql("", &question)? != cluster.psql("", &question)? {
                self.failures
                    .push(format!("the backup has other rows than the cluster: {question}"));
            }
        }
        let answer = self.ask(&[&place], "SELECT * FROM keys")?;
        self.expect("a backup without its key", &["! needs another key"], &answer);
        Ok(())
    }

    /// A statement ends with its client, and when its client cancels it.
    fn abandoned(&mut self, port: &Port) -> Result<()> {
        let cpu = || {
            usage::of(port.pid())
                .map(|usage| usage.cpu)
                .map_err(|error| error.to_string())
        };
        let sockets = || fs::read_dir(format!("/proc/{}/fd", port.pid())).map_or(0, Iterator::count);
        let before = sockets();
        for signal in [rustix::process::Signal::KILL, rustix::process::Signal::INT] {
            let begun = cpu().unwrap_or_default();
            let mut psql = port.command("", ENDLESS);
            let client = psql.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
            let client = client.map_err(|source| start_error(&psql, source))?;
            wait_until("the statement computes", LIMIT, || {
                (cpu()? > begun + 1.0)
                    .then_some(())
                    .ok_or("it has not begun".to_owned())
            })?;
            if let Some(process) = crate::process::ProcessId::of(client.id()) {
                process.signal(signal)?;
            }
            let output = client.wait_with_output().map_err(Error::io("wait for", "psql"))?;
            if output.status.code().is_some() {
                self.expect("Ctrl-C in psql", &["! cancel"], &script::Answer::of(&output));
            }
            wait_until(
                "the statement has left no work and no connection",
                Duration::from_secs(30),
                || {
                    let threads = usage::threads(port.pid()).map_err(|error| error.to_string())?;
                    let is_running = |id: &&u32| {
                        read(Path::new(&format!("/proc/{id}/stat"))).is_ok_and(|stat| stat.contains(") R "))
                    };
                    match (threads.keys().filter(is_running).count(), sockets()) {
                        (0, open) if open <= before => Ok(()),
                        (running, open) => Err(format!(
                            "{running} threads run; {open} files are open, and {before} were"
                        )),
                    }
                },
            )?;
        }
        self.said("statements end with their clients");
        Ok(())
    }

    /// Gives the keyspace users, and returns a port with TLS.
    fn users(&mut self) -> Result<Port> {
        for command in [
            "user add root:crown",
            "user grant-role root root",
            "role add shop",
            "role grant-permission shop --prefix read /registry/pods/shop/",
            "user add clerk:pencil",
            "user grant-role clerk shop",
            "auth enable",
        ] {
            self.etcdctl(command)?;
        }
        Authority::create(self.folder, "althing sql")?.issue(&Identity {
            file: "port".to_owned(),
            user: "althing-sql".to_owned(),
            group: None,
            names: vec!["127.0.0.1".to_owned()],
        })?;
        let [authority, certificate, key] = ["ca.crt", "port.crt", "port.key"].map(|file| self.path(file));
        let tls = ["--tls-cert", &certificate, "--tls-key", &key];
        let port = self.port("secure", &tls)?;
        let verified = format!("sslmode=verify-full sslrootcert={authority}");
        self.script("root", &port, &format!("{verified} {ROOT}"))?;
        self.script("clerk", &port, &format!("{verified} {CLERK}"))?;
        let shared = self.port(
            "shared",
            &[&tls[..], &["--user=root:crown", "--client-ca", &authority]].concat(),
        )?;
        let certified = format!("sslcert={certificate} sslkey={key}");
        for (port, login, statement, expected) in [
            (&port, "user=root password=guess", "SELECT 1", "! password is wrong"),
            (&port, "user=root", "SELECT 1", "! no password supplied"),
            (&port, &format!("sslmode=disable {ROOT}"), "SELECT 1", "! needs TLS"),
            (&shared, "sslmode=require", "SELECT 1", "! psql: error"),
            (&shared, &certified, "SELECT count(*) FROM pods", "2"),
            (&shared, &certified, "SET show_secrets = on", "! stay hidden"),
        ] {
            self.expect(login, &[expected], &port.psql(login, statement)?);
        }
        Ok(port)
    }

    /// Programs that use the drivers of Python and Java, with TLS and a password.
    fn drivers(&mut self, port: &Port) -> Result<()> {
        // Debian's Python has Debian's packages.
        let mut python = Command::new("/usr/bin/python3");
        python.arg(source("client.py"));
        let mut java = Command::new("java");
        java.args(["--class-path", crate::host::JDBC_DRIVER])
            .arg(source("Client.java"));
        for (name, mut program) in [("psycopg", python), ("JDBC", java)] {
            program.arg(port.number().to_string()).arg(self.path("ca.crt"));
            self.expect(name, &["all is well"], &port::answer(&mut program)?);
            self.said(name);
        }
        Ok(())
    }
}
