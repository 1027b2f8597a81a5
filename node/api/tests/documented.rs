//! `docs/reference/etcd-api.md` has every call and every field.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The words between backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// What a `.proto` file declares: calls as `Service.Call`, fields as `Message.field`, and messages.
fn declared(proto: &str) -> Vec<String> {
    let (mut names, mut within) = (Vec::new(), Vec::new());
    for line in proto.lines().map(str::trim) {
        let words: Vec<&str> = line.split([' ', '(']).collect();
        match words[..] {
            ["message", name, ..] => {
                names.push(name.to_owned());
                within.push(name);
            }
            ["service", name, ..] => within.push(name),
            // Fields of a `oneof` are the message's, and values of an `enum` are no fields.
            ["oneof", ..] => within.extend(within.last().copied()),
            ["enum", ..] => within.push(""),
            ["rpc", name, ..] => names.push(format!("{}.{name}", within[within.len() - 1])),
            [.., field, "=", number] if !line.starts_with("//") && number.ends_with(';') => {
                if let Some(message) = within.last().filter(|message| !message.is_empty()) {
                    names.push(format!("{message}.{field}"));
                }
            }
            _ => {}
        }
        if !line.starts_with("//") && line.ends_with('}') {
            within.pop();
        }
    }
    names
}

#[test]
fn every_call_and_every_field_is_documented() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = fs::read_to_string(here.join("../../docs/reference/etcd-api.md")).expect("the page is there");
    let (mut documented, mut rows) = (BTreeSet::new(), Vec::new());
    for line in page.lines() {
        documented.extend(quoted(line).map(str::to_owned));
        if let [_, message, fields, ..] = line.split('|').collect::<Vec<_>>()[..]
            && let Some(message) = quoted(message).next()
        {
            let fields = quoted(fields).map(|field| format!("{message}.{field}"));
            rows.extend(fields.map(|field| (message.to_owned(), field)));
        }
    }
    documented.extend(rows.iter().map(|(_, field)| field.clone()));
    let (mut missing, mut all) = (Vec::new(), BTreeSet::new());
    for file in ["auth.proto", "kv.proto", "rpc.proto", "lock.proto", "election.proto"] {
        let proto = fs::read_to_string(here.join("proto").join(file)).expect("a file");
        let names = declared(&proto);
        assert!(names.len() > 5, "{file}: {names:?}");
        all.extend(names.iter().cloned());
        // All answers have a header.
        let fields = names.into_iter().filter(|name| !name.ends_with(".header"));
        missing.extend(fields.filter(|name| !documented.contains(name)));
    }
    assert!(missing.is_empty(), "docs/reference/etcd-api.md lacks {missing:?}");
    // Calls have dots in their names; what stands beside them is no field.
    rows.retain(|(message, field)| !message.contains('.') && all.contains(message) && !all.contains(field));
    assert!(
        rows.is_empty(),
        "docs/reference/etcd-api.md has fields that are not there: {rows:?}"
    );
}
