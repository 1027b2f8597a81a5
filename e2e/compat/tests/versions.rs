//! A version names one release, and the oldest reader that a member reports knows all that it writes.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use althing_harness::command::run;

use crate::build::{Build, NODE};
use crate::records::{self, LATEST_RELEASE};

/// What `althing-node version` prints, and then a line for each format number.
const RECORD: &str = "version.txt";
/// Ends of the names of the constants that number formats.
const FORMAT_NAMES: [&str; 3] = ["FORMAT", "VERSION", "MARKER_TEXT"];

fn printed_version(build: &Build) -> String {
    run(Command::new(build.binary(NODE)).arg("version")).unwrap()
}

fn word_after<'a>(text: &'a str, before: &str) -> &'a str {
    text.split_once(before).unwrap().1.split_whitespace().next().unwrap()
}

fn version(printed: &str) -> &str {
    word_after(printed, "althing-node ")
}

/// `CRATE NAME = VALUE` of each such constant. `formats.parts` has only the formats that a start checks, not those of single rows,
/// log entries and backup objects.
fn format_numbers(build: &Build) -> BTreeSet<String> {
    let mut numbers = BTreeSet::new();
    for file in build.source_files("node").iter().filter(|file| file.ends_with(".rs")) {
        let Some((package, _)) = file.split_once("/src/") else {
            continue;
        };
        for line in build.source(file).lines() {
            if let Some((_, constant)) = line.split_once("const ")
                && let Some((name, rest)) = constant.split_once(": ")
                && let Some((_, value)) = rest.strip_suffix(';').and_then(|rest| rest.split_once(" = "))
                && FORMAT_NAMES.iter().any(|end| name.ends_with(end))
                && value
                    .trim_matches('"')
                    .rsplit(' ')
                    .next()
                    .unwrap()
                    .parse::<u32>()
                    .is_ok()
            {
                numbers.insert(format!("{package} {name} = {value}"));
            }
        }
    }
    numbers
}

fn commit(record: &Path) -> &str {
    record.parent().unwrap().file_name().unwrap().to_str().unwrap()
}

#[test]
fn this_build_has_a_higher_version_than_the_latest_release_and_a_heading_in_the_changelog() {
    let numbers = |version: &str| Vec::from_iter(version.split('.').map(|number| number.parse::<u64>().unwrap()));
    let records = records::all(RECORD);
    let latest = records.iter().find(|record| commit(record) == LATEST_RELEASE).unwrap();
    let (released, current) = (fs::read_to_string(latest).unwrap(), printed_version(&Build::Current));
    let (released, current) = (version(&released), version(&current));
    assert!(
        numbers(current) > numbers(released),
        "{released} is released: see docs/internals/releasing.md"
    );
    assert_eq!(word_after(&Build::Current.source("CHANGELOG.md"), "\n## "), current);
}

#[test]
fn the_oldest_reader_is_recorded_and_has_every_format_number_of_this_build() {
    let printed = printed_version(&Build::Current);
    let oldest = word_after(&printed, "releases from ");
    let named = records::all(RECORD).into_iter().find_map(|file| {
        let record = fs::read_to_string(&file).unwrap();
        let names = [version(&record), &format!("{}+{}", version(&record), commit(&file))];
        names.contains(&oldest).then(|| record.clone())
    });
    let record = named.unwrap_or_else(|| panic!("{oldest} has no {RECORD}: see e2e/compat/README.md"));
    let mut numbers = format_numbers(&Build::Current);
    assert!(numbers.contains("node/store LOST_ROW_VERSION = 2"), "{numbers:?}");
    numbers.retain(|number| !record.lines().any(|known| known == number));
    assert!(
        numbers.is_empty(),
        "{oldest} does not know {numbers:?}: raise OLDEST_READER, and record fixtures as CONTRIBUTING.md says"
    );
}

#[test]
#[ignore = "records the release that ALTHING_RELEASE names"]
fn helper_record_version() {
    let (release, file) = records::create(RECORD);
    let numbers = Vec::from_iter(format_numbers(&release));
    fs::write(file, format!("{}{}\n", printed_version(&release), numbers.join("\n"))).unwrap();
}
