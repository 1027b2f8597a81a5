//! Markdown tables.

/// A table, followed by an empty line.
pub(crate) fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let mut text = format!("| {} |\n|{}\n", header.join(" | "), "---|".repeat(header.len()));
    for row in rows {
        let cells: Vec<String> = row.iter().map(|text| escape(text).replace('|', "\\|")).collect();
        text.push_str(&format!("| {} |\n", cells.join(" | ")));
    }
    text + "\n"
}

/// One line in which nothing but code spans is markup.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut in_code = false;
    for character in text.split_whitespace().collect::<Vec<_>>().join(" ").chars() {
        in_code ^= character == '`';
        if !in_code && matches!(character, '<' | '*' | '\\' | '$') {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_cell_cannot_end_its_row_or_open_a_tag() {
        let rows = [vec!["`<a|b>` or\n <c>".to_owned()]];
        assert_eq!(super::table(&["h"], &rows), "| h |\n|---|\n| `<a\\|b>` or \\<c> |\n\n");
    }
}
