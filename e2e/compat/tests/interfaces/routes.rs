//! Facts of the admin API, from a running member.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};

use althing_harness::http;

use super::facts::Facts;
use super::schemas::{add_schema, fields, items};
use crate::build::Build;
use crate::cluster::Cluster;

const OPENAPI: &str = "/openapi.json";

/// Whether a handler has responded. It may refuse a request without a body, and then says why.
fn is_served(address: SocketAddr, method: &str, path: &str) -> bool {
    let Err(error) = http::call(method, address, path, "") else {
        return true;
    };
    let refusal = error.strip_prefix(&format!("{address}{path}: ")).unwrap();
    // Only the router sends these two codes without a body.
    let is_served = refusal.starts_with('4') && !["404 ", "405 "].contains(&refusal);
    if !is_served {
        println!("{method} {error}");
    }
    is_served
}

#[test]
fn a_path_is_shown_with_any_parameters_and_not_by_a_longer_one() {
    let page = "Ask `http://$HOST:2381/v1/members/orders-1/disruption`, or GET /v1/status.";
    assert!(is_shown(page, "/v1/members/{id}/disruption") && is_shown(page, "/v1/status"));
    assert!(!is_shown(page, "/v1/members/{id}") && !is_shown(page, "/v1/members/{id}/drain"));
}

#[test]
fn a_route_that_fails_or_does_not_respond_is_not_served() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    for (response, expected) in [
        ("HTTP/1.0 200 OK\r\n\r\n", true),
        ("HTTP/1.0 404 Not Found\r\n\r\nno such keyspace", true),
        ("HTTP/1.0 404 Not Found\r\n\r\n", false),
        ("HTTP/1.0 500 Internal Server Error\r\n\r\nit failed", false),
        ("", false),
    ] {
        let client = std::thread::spawn(move || is_served(address, "GET", "/"));
        let (mut socket, _) = listener.accept().unwrap();
        BufReader::new(&socket)
            .lines()
            .find(|line| line.as_ref().unwrap().is_empty());
        socket.write_all(response.as_bytes()).unwrap();
        drop(socket);
        assert_eq!(client.join().unwrap(), expected, "{response}");
    }
}

/// Whether a user page names a path, with anything in the places of its parameters.
fn is_shown(pages: &str, path: &str) -> bool {
    let is_in_path = |c: char| c.is_ascii_alphanumeric() || "/-_{}$.".contains(c);
    pages.split(|c| !is_in_path(c)).any(|word| {
        let shown = word
            .find('/')
            .map_or("", |at| &word[at..])
            .trim_end_matches('.')
            .split('/');
        shown.clone().count() == path.split('/').count()
            && shown
                .zip(path.split('/'))
                .all(|(shown, part)| shown == part || part.starts_with('{'))
    })
}

/// Of a release, only those that its user pages show.
pub(super) fn routes(build: &Build) -> Facts {
    let cluster = Cluster::bootstrap(build);
    let is_served =
        |method: &str, path: &str| is_served(cluster.admin_address(0), method, &path.replace(['{', '}'], ""));
    assert!(!is_served("GET", "/v1/no-such-route") && !is_served("PUT", OPENAPI));

    let mut facts = Facts::default();
    for path in ["/", OPENAPI].into_iter().filter(|path| is_served("GET", path)) {
        facts.add(&format!("GET {path}"), "served");
    }
    let document = cluster.get(0, OPENAPI);
    let mut pages = build.source_files("docs");
    pages.retain(|page| page.ends_with(".md") && !page.starts_with("docs/internals/"));
    let pages = Vec::from_iter(pages.iter().map(|page| build.source(page))).join("\n");
    let is_promised = |path: &str| matches!(build, Build::Current) || is_shown(&pages, path);
    for (path, methods) in fields(&document["paths"]).filter(|(path, _)| is_promised(path)) {
        for (method, operation) in fields(methods) {
            let method = method.to_uppercase();
            let route = format!("{method} {path}");
            if is_served(&method, path) {
                facts.add(&route, "served");
            }
            for parameter in items(&operation["parameters"]) {
                let name = parameter["name"].as_str().unwrap();
                add_schema(
                    &mut facts,
                    &format!("{route} parameter {name}"),
                    &parameter["schema"],
                    &document,
                );
                if parameter["required"] == true {
                    facts.require(&route, name);
                }
            }
            let responses = fields(&operation["responses"]).map(|(code, body)| (code.as_str(), body));
            for (name, body) in responses.chain([("request", &operation["requestBody"])]) {
                if let Some(schema) = body["content"]["application/json"].get("schema") {
                    // All routes share the schema of errors.
                    let subject = if name.starts_with(['4', '5']) {
                        "error".to_owned()
                    } else {
                        format!("{route} {name}")
                    };
                    add_schema(&mut facts, &subject, schema, &document);
                }
            }
        }
    }
    facts
}
