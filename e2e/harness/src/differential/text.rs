//! Programs as text, one request a line:
//!
//! ```text
//! # Line of a comment.
//! put key="a" value="1"
//! txn
//!   if key="a" of=mod is=greater than=1
//!   delete key="a" end="b" prev-kv
//! else
//!   range key="\x00" end="\x00"
//! end
//! ```
//!
//! Bytes are written as the command line writes keys, a space as `\x20`, and many equal ones as `"x"*1000`.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use althing_admin::text::{read_key, write_key};
use bytes::Bytes;

use super::program::{Comparison, Field, Fields, Op, Step, Txn};

/// The shortest value of equal bytes that is written with their number.
const REPEATED_MIN: usize = 16;
/// The longest value that a text may ask for: more than servers accept.
const REPEATED_MAX: usize = 16 << 20;

/// A program, to be written and read as text.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Program(pub Vec<Step>);

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|step| match step {
            Step::Op(op) => write_op(f, op, 0),
            Step::RangeStream(_)
            | Step::Compact(_)
            | Step::Grant(_)
            | Step::Revoke(_)
            | Step::KeepAlive(_)
            | Step::TimeToLive(_)
            | Step::Leases
            | Step::Expire(_)
            | Step::Watch(_)
            | Step::Cancel(_)
            | Step::Events => write_line(f, word(step), step, 0),
        })
    }
}

fn word_of_op(op: &Op) -> &'static str {
    match op {
        Op::Range(_) => "range",
        Op::Put(_) => "put",
        Op::Delete(_) => "delete",
        Op::Txn(_) => "txn",
        Op::Nothing => "nothing",
    }
}

fn word(step: &Step) -> &'static str {
    match step {
        Step::Op(op) => word_of_op(op),
        Step::RangeStream(_) => "range-stream",
        Step::Compact(_) => "compact",
        Step::Grant(_) => "grant",
        Step::Revoke(_) => "revoke",
        Step::KeepAlive(_) => "keep-alive",
        Step::TimeToLive(_) => "time-to-live",
        Step::Leases => "leases",
        Step::Expire(_) => "expire",
        Step::Watch(_) => "watch",
        Step::Cancel(_) => "cancel",
        Step::Events => "events",
    }
}

/// The request that begins with this word, without fields.
fn plain(word: &str) -> Option<Step> {
    Some(match word {
        "range" => Step::Op(Op::Range(Default::default())),
        "put" => Step::Op(Op::Put(Default::default())),
        "delete" => Step::Op(Op::Delete(Default::default())),
        "txn" => Step::Op(Op::Txn(Txn::default())),
        "nothing" => Step::Op(Op::Nothing),
        "range-stream" => Step::RangeStream(Default::default()),
        "compact" => Step::Compact(Default::default()),
        "grant" => Step::Grant(Default::default()),
        "revoke" => Step::Revoke(Default::default()),
        "keep-alive" => Step::KeepAlive(Default::default()),
        "time-to-live" => Step::TimeToLive(Default::default()),
        "leases" => Step::Leases,
        "expire" => Step::Expire(Default::default()),
        "watch" => Step::Watch(Default::default()),
        "cancel" => Step::Cancel(Default::default()),
        "events" => Step::Events,
        _ => return None,
    })
}

fn write_op(f: &mut fmt::Formatter<'_>, op: &Op, indent: usize) -> fmt::Result {
    let Op::Txn(txn) = op else {
        return write_line(f, word_of_op(op), op, indent);
    };
    let within = indent + 2;
    write_line(f, word_of_op(op), op, indent)?;
    for compare in &txn.compare {
        write_line(f, "if", compare, within)?;
    }
    txn.success.iter().try_for_each(|op| write_op(f, op, within))?;
    if !txn.failure.is_empty() {
        writeln!(f, "{:indent$}else", "")?;
        txn.failure.iter().try_for_each(|op| write_op(f, op, within))?;
    }
    writeln!(f, "{:indent$}end", "")
}

fn write_line(f: &mut fmt::Formatter<'_>, word: &str, item: &impl Fields, indent: usize) -> fmt::Result {
    write!(f, "{:indent$}{word}", "")?;
    let mut item = item.clone();
    for (name, field) in item.fields() {
        if let Some(value) = field.text() {
            write!(f, " {name}{value}")?;
        }
    }
    writeln!(f)
}

impl Field<'_> {
    /// What follows the name; `None` if the field has its default.
    fn text(&self) -> Option<String> {
        match self {
            Self::Bytes(bytes) => (!bytes.is_empty()).then(|| format!("={}", write_bytes(bytes))),
            Self::Number(number) | Self::Revision(number) | Self::Lease(number) => {
                (**number != 0).then(|| format!("={number}"))
            }
            Self::Flag(flag) => flag.then(String::new),
            Self::Choice(choice, names) => {
                let name = name_of(**choice, names);
                (!name.is_empty()).then(|| format!("={name}"))
            }
            Self::Choices(choices, names) => {
                let chosen: Vec<String> = choices.iter().map(|choice| name_of(*choice, names)).collect();
                (!chosen.is_empty()).then(|| format!("={}", chosen.join(",")))
            }
        }
    }

    /// Takes what follows the name.
    fn read(&mut self, text: Option<&str>) -> Result<(), String> {
        let given = text.ok_or("it needs a value");
        match self {
            Self::Bytes(bytes) => **bytes = read_bytes(given?)?,
            Self::Number(number) | Self::Revision(number) | Self::Lease(number) => {
                **number = given?.parse::<i64>().map_err(|error| error.to_string())?;
            }
            Self::Flag(flag) => {
                if let Some(text) = text {
                    return Err(format!("it takes no value, and has {text}"));
                }
                **flag = true;
            }
            Self::Choice(choice, names) => **choice = read_choice(given?, names)?,
            Self::Choices(choices, names) => {
                let chosen = given?.split(',').map(|name| read_choice(name, names));
                **choices = chosen.collect::<Result<_, _>>()?;
            }
        }
        Ok(())
    }
}

/// The name of a choice; its number if it is unknown.
fn name_of(choice: i32, names: &[&str]) -> String {
    let name = usize::try_from(choice).ok().and_then(|choice| names.get(choice));
    name.map_or_else(|| choice.to_string(), |name| (*name).to_owned())
}

fn read_choice(text: &str, names: &[&str]) -> Result<i32, String> {
    let known = names.iter().position(|name| *name == text);
    match known.and_then(|choice| i32::try_from(choice).ok()) {
        Some(choice) => Ok(choice),
        None => text.parse().map_err(|_| format!("{text:?} is none of {names:?}")),
    }
}

fn write_bytes(bytes: &[u8]) -> String {
    let mut text = String::from("\"");
    let repeated = bytes.len() >= REPEATED_MIN && bytes.iter().all(|byte| *byte == bytes[0]);
    let shown = if repeated { &bytes[..1] } else { bytes };
    // Words end at spaces.
    text.push_str(&write_key(shown).replace(' ', "\\x20"));
    text.push('"');
    if repeated {
        write!(text, "*{}", bytes.len()).expect("invariant: a String takes all that is written to it");
    }
    text
}

fn read_bytes(text: &str) -> Result<Bytes, String> {
    let quoted = text.strip_prefix('"').and_then(|text| text.rsplit_once('"'));
    let (inner, after) = quoted.ok_or_else(|| format!("{text} has no quotes around it; write a space as \\x20"))?;
    let bytes = read_key(inner).map_err(|error| error.to_string())?;
    if after.is_empty() {
        return Ok(bytes.into());
    }
    let times = after.strip_prefix('*').and_then(|times| times.parse::<usize>().ok());
    let times = times.filter(|times| bytes.len().saturating_mul(*times) <= REPEATED_MAX);
    let times =
        times.ok_or_else(|| format!("{after} is no `*` and a number that makes at most {REPEATED_MAX} bytes"))?;
    Ok(bytes.repeat(times).into())
}

/// The lines that say something, without indents.
type Lines<'l> = dyn Iterator<Item = &'l str> + 'l;

impl FromStr for Program {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let lines = text.lines().map(str::trim);
        let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        let mut steps = Vec::new();
        while let Some(line) = lines.next() {
            steps.push(read_step(line, &mut lines)?);
        }
        Ok(Self(steps))
    }
}

fn read_step(line: &str, lines: &mut Lines<'_>) -> Result<Step, String> {
    let word = line.split_whitespace().next().unwrap_or_default();
    let mut step = plain(word).ok_or_else(|| format!("`{line}` begins with no request"))?;
    read_fields(&mut step, line)?;
    if let Step::Op(Op::Txn(txn)) = &mut step {
        read_txn(txn, lines)?;
    }
    Ok(step)
}

/// Reads the lines of a transaction after the first one.
fn read_txn(txn: &mut Txn, lines: &mut Lines<'_>) -> Result<(), String> {
    let mut otherwise = false;
    while let Some(line) = lines.next() {
        if line == "end" {
            return Ok(());
        }
        if line == "else" {
            otherwise = true;
        } else if line.starts_with("if ") {
            let mut compare = Comparison::default();
            read_fields(&mut compare, line)?;
            txn.compare.push(compare);
        } else if let Step::Op(op) = read_step(line, lines)? {
            let branch = if otherwise { &mut txn.failure } else { &mut txn.success };
            branch.push(op);
        } else {
            return Err(format!("`{line}` cannot be in a transaction"));
        }
    }
    Err("a transaction has no `end`".to_owned())
}

/// Takes the fields of a line, which follow its first word.
fn read_fields(item: &mut impl Fields, line: &str) -> Result<(), String> {
    for word in line.split_whitespace().skip(1) {
        let (name, value) = match word.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (word, None),
        };
        let field = item.fields().into_iter().find(|(known, _)| *known == name);
        let (_, mut field) = field.ok_or_else(|| format!("`{line}`: there is no field `{name}`"))?;
        field.read(value).map_err(|why| format!("`{line}`: {name}: {why}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::draw::draw;

    #[test]
    fn a_program_is_the_same_after_it_was_written_and_read() {
        for seed in 0..300 {
            let program = Program(draw(seed, 0, true));
            let text = program.to_string();
            assert_eq!(text.parse::<Program>(), Ok(program), "{text}");
        }
    }

    #[test]
    fn a_text_is_the_same_after_it_was_read_and_written() {
        let text = r#"put key="a\x20\\\xff" value="x"*2000 lease=-1
txn
  if key="a" of=mod is=greater than=1
  if key="a" of=7 is=equal
  txn
    nothing
  end
else
  range key="\x00" end="\x00" order=descend by=9
end
watch key="a"b" without=put,delete
events
"#;
        assert_eq!(text.parse::<Program>().unwrap().to_string(), text);
    }

    #[test]
    fn a_text_that_cannot_be_read_says_which_line_is_wrong() {
        for (text, why) in [
            ("pat key=\"a\"", "`pat key=\"a\"` begins with no request"),
            ("put kay=\"a\"", "there is no field `kay`"),
            ("put key=a", "no quotes"),
            ("put key=\"a b\"", "no quotes"),
            ("put lease=a", "lease: invalid digit"),
            ("put prev-kv=1", "it takes no value"),
            ("range order=sideways", "none of"),
            ("put value=\"x\"*99999999999", "at most"),
            ("txn\nput key=\"a\"", "no `end`"),
            ("txn\nleases\nend", "cannot be in a transaction"),
        ] {
            let error = text.parse::<Program>().unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
