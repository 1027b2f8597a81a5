//! Scripts of statements with their answers. Pure.
//!
//! ```text
//! # A comment.
//! > SELECT name FROM pods      a statement; `> question 3` is the third one of docs/use/sql.md
//! >> WHERE namespace = 'shop'  more of it
//! web-*                        all rows, in their order; a star stands for any text
//! ~ web-0                      or: one of the rows
//! ! permission denied          or: a part of the error
//! ```

use std::process::Output;

/// The heading in docs/use/sql.md below which the questions are.
const HEADING: &str = "## Ten questions of an incident";
/// Lines of an answer that an error shows.
const SHOWN_MAX: usize = 30;

/// What a client has printed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Answer {
    rows: String,
    error: String,
}

impl Answer {
    pub(super) fn of(output: &Output) -> Self {
        Self {
            rows: String::from_utf8_lossy(&output.stdout).into_owned(),
            error: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// The statements of a script, each with the lines below it. A script that asks one question of the page must ask all of them.
pub(super) fn cases<'a>(script: &'a str, page: &str) -> Result<Vec<(String, Vec<&'a str>)>, String> {
    let blocks = page.split(HEADING).nth(1).unwrap_or_default().split("```sql\n").skip(1);
    let questions: Vec<&str> = blocks.filter_map(|block| block.split("```").next()).collect();
    let (mut cases, mut asked) = (Vec::<(String, Vec<&str>)>::new(), 0);
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if line == format!("> question {}", asked + 1) {
            let question = questions.get(asked).ok_or(format!("the page lacks `{line}`"))?;
            cases.push(((*question).to_owned(), Vec::new()));
            asked += 1;
        } else if let Some(statement) = line.strip_prefix("> ") {
            cases.push((statement.to_owned(), Vec::new()));
        } else if let Some((statement, expected)) = cases.last_mut() {
            match line.strip_prefix(">>") {
                Some(more) => statement.push_str(more),
                None => expected.push(line),
            }
        }
    }
    if asked != 0 && asked != questions.len() {
        return Err(format!(
            "the page has {} questions, and the script {asked}",
            questions.len()
        ));
    }
    Ok(cases)
}

/// How an answer differs from the lines of a script; `None`: it does not.
pub(super) fn differs(what: &str, expected: &[&str], answer: &Answer) -> Option<String> {
    let rows: Vec<&str> = answer.rows.lines().collect();
    let holds = |line: &&str| match line.split_at_checked(2) {
        Some(("! ", error)) => answer.error.contains(error),
        Some(("~ ", row)) => rows.iter().any(|found| matches(row, found)),
        Some(_) | None => false,
    };
    let are_all = answer.error.is_empty()
        && rows.len() == expected.len()
        && expected.iter().zip(&rows).all(|(row, found)| matches(row, found));
    if are_all || (!expected.is_empty() && expected.iter().all(holds)) {
        return None;
    }
    let found: Vec<&str> = answer.error.lines().chain(rows).take(SHOWN_MAX).collect();
    Some(format!(
        "{what}\n-- expected:\n{}\n-- found:\n{}",
        expected.join("\n"),
        found.join("\n")
    ))
}

fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let Some(text) = text.strip_prefix(first) else {
        return false;
    };
    (0..=text.len()).any(|at| text.get(at..).is_some_and(|text| matches(rest, text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_has_all_rows_or_one_of_them_or_an_error() {
        let answer = |rows: &str, error: &str| Answer {
            rows: rows.to_owned(),
            error: error.to_owned(),
        };
        for (expected, answer, agrees) in [
            (&["a|*|c", "d"][..], answer("a|b|c\nd\n", ""), true),
            (&["a|*|c"], answer("a|b|c\nd\n", ""), false),
            (&["~ d"], answer("a|b|c\nd\n", ""), true),
            (&[], answer("", "ERROR: no"), false),
            (&["! no"], answer("", "ERROR: no"), true),
            (&["! no"], answer("no\n", ""), false),
        ] {
            assert_eq!(
                differs("", expected, &answer).is_none(),
                agrees,
                "{expected:?} {answer:?}"
            );
        }
    }

    #[test]
    fn a_script_asks_all_questions_of_the_page() {
        let page = format!("{HEADING}\n```sql\nA```\n```sql\nB```\n");
        let found = cases("> question 1\nx\n> question 2\n> C\n>> D\ny", &page).unwrap();
        let expected = [("A", vec!["x"]), ("B", vec![]), ("C D", vec!["y"])];
        assert_eq!(found, expected.map(|(statement, rows)| (statement.to_owned(), rows)));
        assert!(cases("> question 1", &page).is_err());
    }
}
