//! The reference of a binary's commands and flags, from what `-h` prints.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::checkout;
use crate::table::{escape, table};

/// clap indents a flag by at most this, and the further lines of its description by more.
const NAME_INDENT_MAX: usize = 6;

/// A subcommand, argument or flag.
#[derive(Clone, PartialEq, Debug)]
struct HelpEntry {
    is_command: bool,
    name: String,
    description: String,
}

pub(crate) fn reference(binary: &str) -> Result<String> {
    section(&checkout::binary(binary)?, &[binary], &[])
}

/// A command and all below it. Flags that a parent has listed are left out.
fn section(binary: &Path, command: &[&str], inherited: &[HelpEntry]) -> Result<String> {
    // The help shows the values of variables, and wraps by `COLUMNS`.
    let help = checkout::stdout(Command::new(binary).args(&command[1..]).arg("-h").env_clear())?;
    let title = command.join(" ");
    let parts = help
        .split_once("Usage: ")
        .and_then(|(about, rest)| Some((about, rest.split_once("\n\n")?)));
    let (about, (usage, lists)) = parts.with_context(|| format!("`{title} -h` shows no usage"))?;
    let (commands, mut flags): (Vec<_>, Vec<_>) = entries(lists).into_iter().partition(|entry| entry.is_command);
    flags.retain(|flag| !inherited.contains(flag) && flag.name != "-h, --help");

    let mut text = format!("## {title}\n\n{}\n\n```text\n{usage}\n```\n\n", escape(about));
    if !flags.is_empty() {
        let row = |flag: &HelpEntry| vec![format!("`{}`", flag.name), flag.description.replace("=]", "]")];
        text += &table(&["argument", "description"], &flags.iter().map(row).collect::<Vec<_>>());
    }
    flags.extend_from_slice(inherited);
    for below in commands.iter().filter(|below| below.name != "help") {
        text += &section(binary, &[command, &[&below.name]].concat(), &flags)?;
    }
    Ok(text)
}

fn entries(lists: &str) -> Vec<HelpEntry> {
    let (mut entries, mut is_command) = (Vec::<HelpEntry>::new(), false);
    for line in lists.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        if indent == 0 {
            is_command = text == "Commands:";
        } else if indent <= NAME_INDENT_MAX {
            let (name, description) = text.split_once("  ").unwrap_or((text, ""));
            entries.push(HelpEntry {
                is_command,
                name: name.to_owned(),
                description: description.trim().to_owned(),
            });
        } else if let Some(entry) = entries.last_mut() {
            entry.description = format!("{} {text}", entry.description).trim().to_owned();
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::entries;

    #[test]
    fn both_layouts_of_clap_give_the_same_entry() {
        let beside = entries("Options:\n      --dir <DIR>  Implies\n                   --local\n");
        assert_eq!(
            (&*beside[0].name, &*beside[0].description),
            ("--dir <DIR>", "Implies --local")
        );
        assert_eq!(
            beside,
            entries("Options:\n      --dir <DIR>\n          Implies --local\n")
        );
    }
}
