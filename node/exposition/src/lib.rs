//! Serves a page of OpenMetrics in the format that the scraper accepts.

use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use std::collections::BTreeMap;

const OPEN_METRICS: &str = "application/openmetrics-text";
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// An exposition format of Prometheus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetricsFormat {
    /// Text 0.0.4, which etcd serves.
    Text,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

impl MetricsFormat {
    /// The one with the highest weight in `Accept`; `None` if it names neither.
    #[must_use]
    pub fn accepted(headers: &HeaderMap) -> Option<Self> {
        let lists = headers
            .get_all(header::ACCEPT)
            .iter()
            .filter_map(|list| list.to_str().ok());
        let weighted = lists.flat_map(|list| list.split(',')).filter_map(|range| {
            let mut parts = range.split(';').map(str::trim);
            let format = match parts.next()?.to_lowercase().as_str() {
                OPEN_METRICS => Self::OpenMetrics,
                "text/plain" | "text/*" => Self::Text,
                _ => return None,
            };
            let weight: f32 = parts
                .find_map(|part| part.strip_prefix("q="))
                .unwrap_or("1")
                .parse()
                .ok()?;
            (weight > 0.0).then_some((weight, format))
        });
        weighted
            .min_by(|one, other| other.0.total_cmp(&one.0))
            .map(|(_, format)| format)
    }

    /// The response with a page that has this content type.
    #[must_use]
    pub fn respond(self, content_type: &'static str, page: Bytes) -> Response {
        if self == Self::Text && content_type.starts_with(OPEN_METRICS) {
            return self.respond(TEXT, to_text(&String::from_utf8_lossy(&page)).into());
        }
        ([(header::CONTENT_TYPE, content_type), (header::VARY, "accept")], page).into_response()
    }
}

/// The samples stay. In text 0.0.4 a family has the name of its samples, and there are fewer types.
fn to_text(page: &str) -> String {
    let types = page
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let types: BTreeMap<&str, &str> = types.collect();
    let mut text = String::with_capacity(page.len());
    for line in page.lines() {
        let Some(comment) = line.strip_prefix("# ") else {
            text.extend([line, "\n"]);
            continue;
        };
        let mut words = comment.splitn(3, ' ');
        let [keyword, name, help] = [(); 3].map(|()| words.next().unwrap_or_default());
        let (suffix, kind) = match types.get(name).copied() {
            Some("counter") => ("_total", "counter"),
            Some("info") => ("_info", "gauge"),
            Some(kind @ ("gauge" | "histogram" | "summary")) => ("", kind),
            Some(_) | None => ("", "untyped"),
        };
        match keyword {
            "HELP" => text.extend(["# HELP ", name, suffix, " ", help, "\n"]),
            "TYPE" => text.extend(["# TYPE ", name, suffix, " ", kind, "\n"]),
            _ => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_weight_decides() {
        for (accept, expected) in [
            ("*/*", None),
            ("application/openmetrics-text;q=0", None),
            (
                "application/openmetrics-text;version=1.0.0,text/plain;q=0.5",
                Some(MetricsFormat::OpenMetrics),
            ),
            (
                "application/openmetrics-text; q=0.2, Text/Plain",
                Some(MetricsFormat::Text),
            ),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT, accept.parse().unwrap())]);
            assert_eq!(MetricsFormat::accepted(&headers), expected, "{accept}");
        }
    }

    #[test]
    fn families_get_the_names_and_types_of_the_text_format() {
        assert_eq!(
            to_text("# HELP a All calls.\n# TYPE a counter\na_total 1\n# TYPE b unknown\nb 2\n# EOF\n"),
            "# HELP a_total All calls.\n# TYPE a_total counter\na_total 1\n# TYPE b untyped\nb 2\n"
        );
    }
}
