//! Facts of command lines, from the help of the binaries.

use std::os::unix::process::CommandExt;
use std::process::Command;

use althing_harness::command::run;

use super::facts::Facts;
use super::string_literals;
use crate::build::{Build, CLI, NODE, OPERATOR};

/// Spellings that the CLI's help does not show, each after its subcommand.
const CLI_ALIASES: [(&str, &str); 3] = [
    ("", "--kubernetes"),
    (
        "get",
        "raftcluster clusters cluster shardlayout layouts layout keyspace shard operation ops",
    ),
    ("kv", "delete"),
];

pub(super) fn flags(build: &Build) -> Facts {
    let mut facts = Facts::default();
    for binary in [NODE, OPERATOR, CLI] {
        add_command(&mut facts, build, binary, &[]);
    }
    let etcd = run(command(build, NODE).arg0("etcd").arg("--help")).unwrap();
    add_etcd_help(&mut facts, &etcd);
    for (subcommand, aliases) in CLI_ALIASES {
        let accepts = |word| {
            run(command(build, CLI)
                .args(subcommand.split_whitespace())
                .args([word, "--help"]))
            .is_ok()
        };
        assert!(!accepts("no-such-alias"), "`{CLI} {subcommand}` accepts any word");
        for alias in aliases.split(' ').filter(|alias| accepts(alias)) {
            facts.add(format!("{CLI} {subcommand}").trim_end(), format!("alias {alias}"));
        }
    }
    // Some variables belong to no flag.
    for file in build.source_files("operator/cli/src") {
        for variable in string_literals(&build.source(&file), &["ALTHING_"]) {
            facts.add(CLI, format!("variable {variable}"));
        }
    }
    facts
}

fn command(build: &Build, binary: &str) -> Command {
    let mut command = Command::new(build.binary(binary));
    command.env_clear();
    command
}

fn add_command(facts: &mut Facts, build: &Build, binary: &str, path: &[&str]) {
    let ask = if path.is_empty() { "--help" } else { "help" };
    let help = run(command(build, binary).arg(ask).args(path)).unwrap();
    for subcommand in add_help(facts, &[&[binary], path].concat().join(" "), &help) {
        add_command(facts, build, binary, &[path, &[subcommand]].concat());
    }
}

/// Reads clap's help, in its short or long layout, and returns the subcommands.
fn add_help<'a>(facts: &mut Facts, command: &str, help: &'a str) -> Vec<&'a str> {
    facts.add(command, "command");
    let (usage, sections) = help.split_once("Usage: ").unwrap().1.split_once('\n').unwrap();
    for flag in usage.split(' ').filter(|word| word.starts_with("--")) {
        facts.require(command, flag);
    }
    let (mut subcommands, mut position) = (Vec::new(), 0);
    for entry in entries(sections) {
        let words: Vec<_> = entry.synopsis.split([' ', ',']).collect();
        let subject = if entry.section == "Commands:" {
            subcommands.extend(Some(words[0]).filter(|name| *name != "help"));
            continue;
        } else if entry.section == "Arguments:" {
            position += 1;
            if entry.synopsis.starts_with('<') {
                facts.require(command, &format!("argument {position}"));
            }
            format!("{command} argument {position}")
        } else if entry.synopsis.starts_with('-') {
            let long = words.iter().find(|word| word.starts_with("--")).unwrap_or(&words[0]);
            let subject = format!("{command} {}", long.split(['[', '=', '.']).next().unwrap());
            if *long != words[0] {
                facts.add(&subject, format!("short {}", words[0]));
            }
            subject
        } else {
            continue;
        };
        facts.add(
            &subject,
            if entry.synopsis.contains(['<', '[']) {
                "takes a value"
            } else {
                "switch"
            },
        );
        add_details(facts, &subject, &entry.description);
    }
    subcommands
}

struct HelpEntry<'a> {
    section: &'a str,
    synopsis: &'a str,
    description: Vec<&'a str>,
}

fn entries(sections: &str) -> Vec<HelpEntry<'_>> {
    let (mut entries, mut section) = (Vec::new(), "");
    for line in sections.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        if indent == 0 {
            section = line;
        } else if indent == 2 || line.starts_with("      --") {
            let (synopsis, rest) = text.split_once("  ").unwrap_or((text, ""));
            entries.push(HelpEntry {
                section,
                synopsis,
                description: vec![rest],
            });
        } else if let Some(entry) = entries.last_mut() {
            entry.description.push(text);
        }
    }
    entries
}

fn add_details(facts: &mut Facts, subject: &str, description: &[&str]) {
    let text = description.join(" ");
    let between = |start: &str, end: &[char]| text.split_once(start)?.1.split(end).next();
    if let Some(variable) = between("[env: ", &['=', ']']) {
        facts.add(subject, format!("variable {variable}"));
    }
    let inline = between("[possible values: ", &[']'])
        .into_iter()
        .flat_map(|list| list.split(", "));
    let listed = description.iter().skip_while(|line| **line != "Possible values:");
    for value in inline.chain(listed.filter_map(|line| line.strip_prefix("- ")?.split(':').next())) {
        facts.add_enum_value(subject, value);
    }
}

/// Each flag also stands for its `ETCD_*` variable and its key in the configuration file, which are derived from its name.
fn add_etcd_help(facts: &mut Facts, help: &str) {
    for entry in help.split("\n  --").skip(1) {
        let subject = format!("etcd --{}", entry.split(' ').next().unwrap());
        facts.add(&subject, "flag");
        let support = entry.lines().nth(1).unwrap().trim();
        if support.starts_with("as in etcd") {
            facts.add(&subject, "has effect");
        } else if !support.starts_with("accepted") {
            facts.require(&subject, "its default");
        }
    }
}

#[test]
fn a_command_line_may_grow_and_must_not_shrink() {
    let released = "Usage: x [OPTIONS]\n\nOptions:\n  -o, --output <FORM>  Format [env: X_OUTPUT=] [possible values: a, b]\n      --wait  Wait\n";
    let facts = |help: &str| {
        let mut facts = Facts::default();
        add_help(&mut facts, "x", help);
        facts
    };
    for (from, to, expected) in [
        ("--wait", "--block", "x --wait: lost `switch`"),
        ("--wait", "--wait <SECONDS>", "x --wait: lost `switch`"),
        ("-o,", "   ", "x --output: lost `short -o`"),
        ("X_OUTPUT", "X_FORMAT", "x --output: lost `variable X_OUTPUT`"),
        ("a, b", "a", "x --output: lost `value b`"),
        ("[OPTIONS]", "--output <FORM>", "x: now requires --output"),
        ("Wait", "Block\n      --new  New", ""),
        (
            "[possible values: a, b]",
            "\n          Possible values:\n          - a: A",
            "x --output: lost `value b`",
        ),
    ] {
        let changes = facts(released).breaking_changes(&facts(&released.replace(from, to)));
        assert_eq!(changes.join("\n"), expected, "{to}");
    }
}
