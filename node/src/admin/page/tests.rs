use super::*;
use althing_admin::paths;
use serde_json::Value;

/// Names that the scripts of the admin page give to JSON of the API, and to nothing else; and the type of that.
const VARIABLES: [(&str, &str); 17] = [
    ("overview", "Overview"),
    ("member", "MemberOverview"),
    ("status", "NodeStatus"),
    ("storage", "StorageStatus"),
    ("connections", "ClientsStatus"),
    ("layout", "LayoutStatus"),
    ("holder", "LayoutMember"),
    ("keyspace", "KeyspaceStatus"),
    ("shard", "ShardInfo"),
    ("operation", "OperationStatus"),
    ("load", "ShardLoad"),
    ("activity", "Activity"),
    ("heat", "Heat"),
    ("range", "HeatRange"),
    ("slow", "SlowRequest"),
    ("wait", "Wait"),
    ("client", "ClientActivity"),
];

fn document() -> Value {
    serde_json::to_value(Document::openapi()).unwrap()
}

/// The files of a type.
fn files(kind: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let files = FILES.into_iter().filter(move |(_, of, _)| *of == kind);
    files.map(|(path, _, content)| (path, content))
}

/// What a script reads of a variable: `lag` in `member.lag` and in `member?.lag`.
fn fields<'a>(script: &'a str, variable: &str) -> Vec<&'a str> {
    let found = script.match_indices(variable).filter_map(|(at, _)| {
        let is_part = |letter: char| letter.is_alphanumeric() || "_$.-/".contains(letter);
        if script[..at].ends_with(is_part) {
            return None;
        }
        let rest = &script[at + variable.len()..];
        let rest = rest.strip_prefix('?').unwrap_or(rest).strip_prefix('.')?;
        let end = rest.find(|letter: char| !letter.is_alphanumeric());
        Some(&rest[..end.unwrap_or(rest.len())])
    });
    found.filter(|field| !field.is_empty()).collect()
}

/// What stands in a text between `before` and the next quotation mark.
fn quoted<'a>(text: &'a str, before: &'a str) -> impl Iterator<Item = &'a str> {
    let rests = text.split(before).skip(1);
    rests.map(|rest| rest.split(['"', '\'', '`']).next().unwrap_or_default())
}

#[test]
fn the_document_names_every_path_of_the_contract() {
    let document = Document::openapi();
    for path in [
        paths::HEALTHZ,
        paths::READYZ,
        paths::METRICS,
        paths::STATUS,
        paths::HISTORY,
        paths::MEMORY,
        paths::OVERVIEW,
        paths::ACTIVITY,
        paths::BOOTSTRAP,
        paths::RECOVERY,
        paths::MEMBERS,
        paths::MEMBER,
        paths::PROMOTE,
        paths::DRAIN,
        paths::LABELS,
        paths::LAYOUT,
        paths::KEYSPACES,
        paths::KEYSPACE,
        paths::ROWS,
        paths::USERS,
        paths::LOADED,
        paths::FREEZE,
        paths::REVISION,
        paths::OPERATION,
        paths::SHARDS,
        paths::TRANSFER_LEADER,
    ] {
        assert!(document.paths.paths.contains_key(path), "{path}");
    }
}

#[test]
fn the_page_reads_only_fields_that_the_api_has() {
    let document = document();
    let schemas = &document["components"]["schemas"];
    let of_other_apis = ["/docs.js", "/cache.js", "/state.js"];
    let scripts: Vec<_> = files(SCRIPT)
        .filter(|(path, _)| !of_other_apis.contains(path))
        .collect();
    for (variable, kind) in VARIABLES {
        let known = schemas[kind]["properties"].as_object();
        let known = known.unwrap_or_else(|| panic!("the API has no {kind}"));
        let read: Vec<_> = scripts
            .iter()
            .flat_map(|(_, script)| fields(script, variable))
            .collect();
        assert!(!read.is_empty(), "the scripts read nothing of {variable}");
        for field in read {
            assert!(known.contains_key(field), "{kind} has no {field}");
        }
    }
}

#[test]
fn the_pages_ask_and_link_only_paths_that_are_served() {
    let document = document();
    let served = |path: &str| {
        // All scripts lie at the root, so `./state.js` is `/state.js`.
        let path = path.split('#').next().unwrap_or_default().trim_start_matches('.');
        path.is_empty()
            || path == paths::OPENAPI
            || FILES.iter().any(|(file, ..)| *file == path)
            || document["paths"].get(path).is_some()
    };
    let mut links = Vec::new();
    for (_, page) in files(HTML) {
        links.extend(quoted(page, "href=\"").chain(quoted(page, "src=\"")));
    }
    for (_, script) in files(SCRIPT) {
        links.extend(quoted(script, "from '"));
        links.extend(quoted(script, "fetch('"));
        links.extend(quoted(script, "follow('"));
    }
    assert!(links.len() > 15, "{links:?}");
    for link in links.into_iter().filter(|link| *link != "data:,") {
        assert!(served(link), "{link}");
    }
}

/// The content policy would keep browsers from it, and the page would be without it.
#[test]
fn the_pages_have_no_script_and_no_style_of_their_own() {
    for (path, page) in files(HTML) {
        for inline in ["<style", " style=", " onclick=", "javascript:", "<script>"] {
            assert!(!page.contains(inline), "{path} has {inline}");
        }
    }
}

#[test]
fn fields_are_found_behind_whole_names_only() {
    let script = "member.lag + member?.status; remember.this; one.member.other; member; 'no member.' member.id";
    assert_eq!(fields(script, "member"), ["lag", "status", "id"]);
}
