//! What our SQL has beyond that of Postgres: `TABLE AS OF MOMENT`. The parsers know nothing of it, so it becomes the call of a
//! function before they see the text. And `#> '{a,b}'` becomes `-> 'a' -> 'b'`, because the library takes that path for the name of
//! one field. Pure.

use crate::error::Error;
use crate::tables::table_at;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::{Keyword, RESERVED_FOR_TABLE_ALIAS};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};
use datafusion_postgres::datafusion_pg_catalog::pg_catalog::PG_CATALOG_TABLES;

/// Words, numbers and signs of a text. DataFusion descends once for each operator of `1 + 1 + ...`, so a longer text could use up
/// the stack, which ends the program.
const TOKENS_MAX: usize = 10_000;
/// Bytes of a text: room for several of the largest values.
const BYTES_MAX: usize = 4 << 20;

/// A text that the parsers take.
pub(crate) struct Plain {
    pub(crate) text: String,
    /// Whether it names something of Postgres' catalog.
    pub(crate) is_about_catalog: bool,
}

fn keyword(token: &Token) -> Keyword {
    if let Token::Word(word) = token {
        word.keyword
    } else {
        Keyword::NoKeyword
    }
}

/// Whether a token is a word that cannot begin the next clause.
fn is_name(token: &Token) -> bool {
    matches!(token, Token::Word(word) if !RESERVED_FOR_TABLE_ALIAS.contains(&word.keyword))
}

/// Replaces each `TABLE AS OF MOMENT`, and each path into JSON.
pub(crate) fn plain(sql: &str) -> Result<Plain, Error> {
    if sql.len() > BYTES_MAX {
        return Err(Error::LongText);
    }
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, sql).tokenize_with_location();
    let mut tokens = tokens.map_err(ParserError::from)?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    if tokens.len() > TOKENS_MAX {
        return Err(Error::LongText);
    }
    let byte = |location| byte_of(sql, location);
    let (mut text, mut copied, mut at) = (String::new(), 0, 0);
    while at < tokens.len() {
        if let Some(arrows) = path_as_arrows(&tokens[at..]) {
            text += &sql[copied..byte(tokens[at].span.start)];
            text += &arrows?;
            copied = byte(tokens[at + 1].span.end);
            at += 2;
            continue;
        }
        let Some((table, moment)) = as_of(&tokens[at..]) else {
            at += 1;
            continue;
        };
        let mut parser = Parser::new(&PostgreSqlDialect {}).with_tokens_with_locations(moment.to_vec());
        parser.parse_expr()?;
        let (moment, behind) = moment.split_at(parser.index().clamp(1, moment.len()));
        text += &sql[copied..byte(tokens[at + 1].span.start)];
        copied = byte(moment[moment.len() - 1].span.end);
        text += &table_at(&table, &sql[byte(moment[0].span.start)..copied]);
        if !behind.first().is_some_and(|next| is_name(&next.token)) {
            text += &format!(" AS \"{}\"", table.replace('"', "\"\""));
        }
        at = tokens.len() - behind.len();
    }
    // A question for the user or for a function of Postgres may be part of one about the store.
    let has_table = tokens.iter().any(|token| keyword(&token.token) == Keyword::FROM);
    let is_of_catalog = |(at, token): (usize, &TokenWithSpan)| {
        let Token::Word(word) = &token.token else { return false };
        let word = word.value.to_lowercase();
        let is_call = tokens.get(at + 1).is_some_and(|next| next.token == Token::LParen);
        (!has_table && (word == "current_user" || is_call && word.starts_with("pg_")))
            || PG_CATALOG_TABLES.contains(&&*word)
            || ["pg_catalog", "information_schema"].contains(&&*word)
    };
    Ok(Plain {
        text: text + &sql[copied..],
        is_about_catalog: tokens.iter().enumerate().any(is_of_catalog),
    })
}

/// If the tokens begin as `#>> '{containers,0,name}'` does: the same with an arrow for each step.
fn path_as_arrows(tokens: &[TokenWithSpan]) -> Option<Result<String, Error>> {
    let [operator, path] = tokens.first_chunk()?;
    let is_text = operator.token == Token::HashLongArrow;
    let Token::SingleQuotedString(path) = &path.token else {
        return None;
    };
    if !is_text && operator.token != Token::HashArrow {
        return None;
    }
    let inner = path.trim().strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    let Some(inner) = inner.filter(|inner| !inner.trim().is_empty() && !inner.contains(['"', '\\', '{'])) else {
        let why = "`#>` and `#>>` take a path of plain names and numbers, such as '{spec,containers,0}'\n  write other paths with `->`";
        return Some(Err(Error::Flags(why)));
    };
    let last = inner.matches(',').count();
    let arrow = |(at, step): (usize, &str)| {
        let arrow = if is_text && at == last { "->>" } else { "->" };
        match step.trim().parse::<u32>() {
            Ok(index) => format!("{arrow} {index} "),
            Err(_) => format!("{arrow} '{}' ", step.trim().replace('\'', "''")),
        }
    };
    Some(Ok(inner.split(',').enumerate().map(arrow).collect()))
}

/// If the tokens begin as `FROM pods AS OF 5` does: the table, and the tokens from the moment on.
fn as_of(tokens: &[TokenWithSpan]) -> Option<(String, &[TokenWithSpan])> {
    let (before, mut rest) = tokens.split_first()?;
    if before.token != Token::Comma && ![Keyword::FROM, Keyword::JOIN].contains(&keyword(&before.token)) {
        return None;
    }
    if let [schema, period, behind @ ..] = rest
        && keyword(&schema.token) == Keyword::PUBLIC
        && period.token == Token::Period
    {
        rest = behind;
    }
    let ([table, first, second], moment) = rest.split_first_chunk()?;
    let Token::Word(table) = &table.token else { return None };
    // Otherwise `of` is the new name of a table or a column.
    let begins = &moment.first()?.token;
    let is_moment = is_name(begins)
        || matches!(
            begins,
            Token::Number(..) | Token::SingleQuotedString(_) | Token::LParen | Token::Placeholder(_)
        );
    let name = match table.quote_style {
        Some(_) => table.value.clone(),
        None => table.value.to_lowercase(),
    };
    let is_as_of = [keyword(&first.token), keyword(&second.token)] == [Keyword::AS, Keyword::OF];
    (is_as_of && is_moment).then_some((name, moment))
}

/// The position of a line and a column, which the tokenizer counts in letters from 1.
fn byte_of(sql: &str, location: Location) -> usize {
    let lines = sql.split_inclusive('\n').take(location.line as usize - 1);
    let line: usize = lines.map(str::len).sum();
    let letters = sql[line..].chars().take(location.column as usize - 1);
    line + letters.map(char::len_utf8).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_of_becomes_a_function_that_has_the_name_of_the_table() {
        for (written, expected) in [
            ("FROM keys AS OF 5", r#"FROM keys_at(5) AS "keys""#),
            ("from public.Pods as of 5 p;", "from objects_at('pods', 5) p;"),
            (
                "SELECT 'ä'\nFROM keys AS OF now() - interval '1 hour'\nWHERE 'ö'",
                "SELECT 'ä'\nFROM keys_at(now() - interval '1 hour') AS \"keys\"\nWHERE 'ö'",
            ),
            (
                r#"FROM keys AS OF 1 AS a, keys AS OF 2 b JOIN "it's" AS OF 'x' ON true"#,
                r#"FROM keys_at(1) AS a, keys_at(2) b JOIN objects_at('it''s', 'x') AS "it's" ON true"#,
            ),
        ] {
            assert_eq!(plain(written).unwrap().text, expected);
        }
    }

    #[test]
    fn a_path_into_json_becomes_arrows_or_is_refused() {
        let text = |written| plain(written).ok().map(|plain| plain.text);
        assert_eq!(text("a#>>'{b, 0,c''d}'=1").unwrap(), "a-> 'b' -> 0 ->> 'c''d' =1");
        assert_eq!(text("a #> '{b}'").unwrap(), "a -> 'b' ");
        for refused in ["a #>> '{}'", "a #> 'b'", r#"a #> '{"b,c"}'"#] {
            assert_eq!(text(refused), None, "{refused}");
        }
    }

    #[test]
    fn only_names_of_the_catalog_make_a_text_one_about_the_catalog() {
        for (written, expected) in [
            ("SELECT name AS pg_name FROM pods pg_pods", false),
            ("SELECT * FROM pg_class", true),
            ("SELECT * FROM pg_catalog.anything", true),
            ("SELECT pg_backend_pid()", true),
            ("SELECT current_user, pg_backend_pid(), key FROM keys", false),
        ] {
            assert_eq!(plain(written).unwrap().is_about_catalog, expected, "{written}");
        }
    }

    #[test]
    fn other_texts_stay_as_they_are() {
        for written in [
            "SELECT 'FROM keys AS OF 5' -- FROM keys AS OF 5",
            "SELECT a, b AS of FROM keys AS of WHERE true",
            "SELECT a, b AS of, c FROM keys AS of",
        ] {
            assert_eq!(plain(written).unwrap().text, written);
        }
    }
}
