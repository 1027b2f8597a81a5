//! `cargo xtask playground`: builds the page that runs the simulator in a browser, and serves it on this machine.
//!
//! The page is one file that has everything in it, so it also works from a disk or any static server.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use althing_harness::browser::run_script;
use althing_harness::command::{self, run as run_program, run_inherited};
use althing_harness::{Error, Result, host, image, paths};
use clap::Args;
use data_encoding::BASE64;
use serde_json::{Map, json};

use crate::test_build;

/// Where the page is served. `Run::link` in node/sim/src/run.rs prints links to it.
const PORT: u16 = 8380;
/// The target of the module.
const TARGET: &str = "wasm32-unknown-unknown";
/// The module as wasm-bindgen writes it.
const MODULE: &str = "althing_playground_bg.wasm";
/// A stack of 4 MiB instead of one: the simulator holds a whole turn of a cluster on it.
const FLAGS: &str = "-Clink-arg=-zstack-size=4194304";
/// Most bytes of the compressed page: a phone loads as many within seconds.
const PAGE_BYTES_MAX: usize = 1_500_000;
/// How long a browser may take to send its request, and the lines that it may have.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_LINES_MAX: usize = 200;

/// What `cargo xtask playground` takes.
#[derive(Args)]
pub(crate) struct Options {
    /// Write the page to this file, and do not serve it
    #[arg(long, group = "instead")]
    out: Option<PathBuf>,
    /// Only build the page
    #[arg(long, group = "instead")]
    build: bool,
    /// Instead use the page in headless Chromium, and compare its runs with those of the native simulator
    #[arg(long, group = "instead")]
    check: bool,
    /// The program `althing-sim` for --check. Without it, the workspace's tests are built, which include it
    #[arg(long, requires = "check")]
    simulator: Option<PathBuf>,
    /// Instead play for so many minutes in headless Chromium, and print frames a second, processor time and memory
    #[arg(long, value_name = "MINUTES", group = "instead")]
    measure: Option<u32>,
}

/// Builds the page, and serves, writes, checks or measures it.
///
/// # Errors
/// The module does not build, the page is too large, its port is in use, or a check fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    if options.check {
        return options.simulator.as_deref().map_or_else(check, check_against);
    }
    if let Some(minutes) = options.measure {
        return in_browser("playground-measure.mjs", &folder()?, &[minutes.to_string().as_ref()]);
    }
    let page = page()?;
    if options.build {
        return Ok(());
    }
    match &options.out {
        Some(file) => fs::copy(page, file).map(drop).map_err(Error::io("write", file)),
        None => serve(&read(&page)?),
    }
}

/// Uses the page in headless Chromium: its scenes, keys and links. Compares its runs with those of the simulator that is built with
/// the workspace's tests.
///
/// # Errors
/// A build fails, the page is too large, it does not do what it should, or a run goes another way than natively.
pub(crate) fn check() -> Result<()> {
    check_against(&test_build::binary("althing-sim")?)
}

fn check_against(simulator: &Path) -> Result<()> {
    in_browser("playground.mjs", &folder()?, &[simulator.as_os_str()])
}

/// Saves a picture of each scene into a folder.
///
/// # Errors
/// The page does not build, or a scene does not get to the moment of its picture.
pub(crate) fn draw(pictures: &Path) -> Result<()> {
    in_browser("playground-pictures.mjs", pictures, &[])
}

/// Builds the page, and runs a script of `e2e/browser` with it.
fn in_browser(script: &str, pictures: &Path, more: &[&OsStr]) -> Result<()> {
    host::require_browser()?;
    let page = page()?;
    run_script(
        &format!("browser/{script}"),
        pictures,
        &[&[page.as_os_str()], more].concat(),
    )
}

/// Where the page and its parts are built.
fn folder() -> Result<PathBuf> {
    Ok(paths::cache()?.join("playground"))
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).map_err(Error::io("read", file))
}

/// Builds the module and the JavaScript around it into a folder.
fn build_module(into: &Path) -> Result<()> {
    let built = image::compile(&["althing-playground"], TARGET, "playground", |cargo| {
        cargo.env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_RUSTFLAGS", FLAGS);
    })?;
    let module = built.join("althing_playground.wasm");
    let written = |file: &Path| fs::metadata(file).and_then(|about| about.modified()).ok();
    if written(&into.join(MODULE)) > written(&module) {
        return Ok(());
    }
    // Unoptimised: it runs for seconds, and takes minutes more to build optimised.
    let mut bindgen = command::cargo();
    bindgen
        .args(["run", "--quiet", "--locked", "--profile=quick"])
        .args(["--package=althing-playground", "--features=bindgen", "--"])
        .args([module.as_path(), into])
        .env("CARGO_TARGET_DIR", image::target_folder()?)
        .current_dir(paths::checkout());
    run_inherited(&mut bindgen)
}

fn compressed(file: &Path) -> Result<Vec<u8>> {
    run_program(
        Command::new("gzip")
            .args(["--best", "--force", "--keep", "--no-name"])
            .arg(file),
    )?;
    let packed = file.with_added_extension("gz");
    fs::read(&packed).map_err(Error::io("read", &packed))
}

/// An import map that has all scripts of a folder in it, each as `page/NAME`. So they are modules without a bundler or a server.
fn import_map(source: &Path) -> Result<String> {
    let mut imports = Map::new();
    for entry in fs::read_dir(source).map_err(Error::io("list", source))? {
        let file = entry.map_err(Error::io("list", source))?.path();
        if file.extension() == Some(OsStr::new("js")) {
            let name = format!("page/{}", file.file_name().unwrap_or_default().display());
            // The comment gives it its name in stack traces.
            let script = BASE64.encode(format!("{}//# sourceURL={name}", read(&file)?).as_ref());
            imports.insert(
                name,
                format!("data:text/javascript;charset=utf-8;base64,{script}").into(),
            );
        }
    }
    Ok(json!({ "imports": imports }).to_string())
}

/// Builds the page with styles, scripts and module in it, and returns its file.
fn page() -> Result<PathBuf> {
    let (source, folder) = (paths::checkout().join("playground/page"), folder()?);
    build_module(&folder)?;
    let style = format!("<style>\n{}</style>", read(&source.join("page.css"))?);
    let scripts = format!(
        "<script type=\"text/plain\" id=\"glue\">{}</script>\n\
         <script type=\"text/plain\" id=\"module\">{}</script>\n\
         <script type=\"importmap\">{}</script>\n\
         <script type=\"module\">import 'page/main.js';</script>",
        read(&folder.join("althing_playground.js"))?,
        BASE64.encode(compressed(&folder.join(MODULE))?.as_ref()),
        import_map(&source)?
    );
    let page = read(&source.join("index.html"))?.replace("<!-- style -->", &style);
    let page = page.replace("<!-- scripts -->", &scripts);
    let file = folder.join("playground.html");
    fs::write(&file, &page).map_err(Error::io("write", &file))?;
    let bytes = compressed(&file)?.len();
    println!("The page has {} bytes, and {bytes} compressed by gzip.", page.len());
    if bytes > PAGE_BYTES_MAX {
        return Err(Error::refused(
            format!("the compressed page has {bytes} bytes, and may have {PAGE_BYTES_MAX}"),
            "look for what makes the module large: `twiggy top` lists its functions",
        ));
    }
    Ok(file)
}

/// Serves the page on loopback until this process is ended.
fn serve(page: &str) -> Result<()> {
    let listener =
        TcpListener::bind((Ipv4Addr::LOCALHOST, PORT)).map_err(Error::io("listen on", format!("127.0.0.1:{PORT}")))?;
    println!("http://127.0.0.1:{PORT}/ is the playground, until you press Ctrl-C.");
    std::thread::scope(|scope| {
        for stream in listener.incoming().flatten() {
            // Browsers open several connections at once, and use one.
            scope.spawn(move || {
                // One that gives up concerns only itself.
                let _ = answer(&stream, page);
            });
        }
    });
    Ok(())
}

/// Answers with the page, whatever the request is.
fn answer(mut stream: &TcpStream, page: &str) -> io::Result<()> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    for line in BufReader::new(stream).lines().take(REQUEST_LINES_MAX) {
        if line?.is_empty() {
            break;
        }
    }
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Type: text/html; charset=utf-8\r\nContent-Length: {}\r\n\
         Cache-Control: no-store\r\nConnection: close\r\n\r\n{page}",
        page.len()
    )
}
