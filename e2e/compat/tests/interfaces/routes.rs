//! Facts of the admin API, from a running member.

use althing_harness::http;

use super::facts::Facts;
use super::schemas::{add_schema, fields, items};
use crate::build::Build;
use crate::cluster::Cluster;

const OPENAPI: &str = "/openapi.json";

pub(super) fn routes(build: &Build) -> Facts {
    let cluster = Cluster::bootstrap(build);
    // Handlers explain their refusals. Only the router sends these two codes without a body.
    let is_served = |method: &str, path: &str| {
        let response = http::call(method, cluster.admin_address(0), &path.replace(['{', '}'], ""), "");
        !response.is_err_and(|error| error.ends_with(": 404 ") || error.ends_with(": 405 "))
    };
    assert!(!is_served("GET", "/v1/no-such-route") && !is_served("PUT", OPENAPI));

    let mut facts = Facts::default();
    for path in ["/", OPENAPI].into_iter().filter(|path| is_served("GET", path)) {
        facts.add(&format!("GET {path}"), "served");
    }
    let document = cluster.get(0, OPENAPI);
    for (path, methods) in fields(&document["paths"]) {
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
