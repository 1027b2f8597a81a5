//! What the flags and OpenTelemetry's environment variables say of the export. Pure.
//!
//! As the specification asks, an empty variable is not set, and an invalid one is a warning: a process starts all the same.
//! The SDK itself reads the variables for the resource, and for the headers, compression, batches and limits of traces.

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use std::time::Duration;

/// The specification's default for one export.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Between two exports of metrics. With the specification's minute, the alerts would have no rates, and take members for silent.
const INTERVAL: Duration = Duration::from_secs(15);

/// Where one signal goes, and how.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CollectorSettings {
    /// For HTTP, with the signal's path.
    pub(crate) url: String,
    /// Otherwise protobuf over HTTP.
    pub(crate) is_grpc: bool,
    pub(crate) timeout: Duration,
    pub(crate) ca_file: Option<String>,
    pub(crate) certificate_file: Option<String>,
    pub(crate) key_file: Option<String>,
}

/// Which requests are traced.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct SamplerSettings {
    pub(crate) ratio: f64,
    /// Whether a caller's decision comes before the ratio.
    pub(crate) follows_parent: bool,
    /// Whether `traceparent` is read and sent.
    pub(crate) propagates: bool,
}

/// How metrics are sent.
pub(crate) struct MetricSettings {
    pub(crate) interval: Duration,
    pub(crate) headers: HeaderMap,
    pub(crate) compresses: bool,
    /// Whether counters and histograms have only their increase since the last export.
    pub(crate) sends_deltas: bool,
}

/// Reads the variables, and notes what is wrong with them.
pub(crate) struct OtelVariables<'a> {
    pub(crate) lookup: &'a dyn Fn(&str) -> Option<String>,
    pub(crate) warnings: Vec<String>,
}

impl OtelVariables<'_> {
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        let value = (self.lookup)(name)?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// `parse` gets the value in lower case.
    fn parsed<T>(&mut self, name: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let value = self.get(name)?;
        let parsed = parse(&value.to_ascii_lowercase());
        let warning = format!("{name}={value:?} is ignored: it must be {expected}");
        if parsed.is_none() && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
        parsed
    }

    fn is_true(&mut self, name: &str) -> bool {
        self.parsed(name, "true or false", |value| value.parse().ok()) == Some(true)
    }

    /// Whether a variable with a list has an item; `None` if it is not set.
    fn lists(&self, name: &str, item: &str) -> Option<bool> {
        Some(
            self.get(name)?
                .split(',')
                .any(|listed| listed.trim().eq_ignore_ascii_case(item)),
        )
    }

    /// The name of the variable for an exporter's option: the signal's own if that is set.
    fn option(&self, signal: &str, option: &str) -> String {
        let own = format!("OTEL_EXPORTER_OTLP_{signal}_{option}");
        self.get(&own).map_or(format!("OTEL_EXPORTER_OTLP_{option}"), |_| own)
    }

    /// Where `TRACES` or `METRICS` go; `None`: nowhere. `flag` takes the place of `OTEL_EXPORTER_OTLP_ENDPOINT`.
    pub(crate) fn collector(&mut self, signal: &str, flag: Option<&str>) -> Option<CollectorSettings> {
        let exporter = format!("OTEL_{signal}_EXPORTER");
        let is_asked_for = self.lists(&exporter, "otlp") == Some(true);
        let is_none = |value: &str| (value == "none").then_some(());
        if self.is_true("OTEL_SDK_DISABLED")
            || (!is_asked_for && self.parsed(&exporter, "otlp or none", is_none).is_some())
        {
            return None;
        }
        let protocol = self.option(signal, "PROTOCOL");
        let is_grpc = self.parsed(&protocol, "grpc or http/protobuf", |value| {
            matches!(value, "grpc" | "http/protobuf").then_some(value == "grpc")
        });
        let is_grpc = is_grpc.unwrap_or(flag.is_some());
        let own = self.get(&format!("OTEL_EXPORTER_OTLP_{signal}_ENDPOINT"));
        let local = is_asked_for.then(|| format!("http://localhost:{}", if is_grpc { 4317 } else { 4318 }));
        let base = flag
            .map(str::to_owned)
            .or(self.get("OTEL_EXPORTER_OTLP_ENDPOINT"))
            .or(local);
        let name = signal.to_ascii_lowercase();
        let mut url = match own {
            Some(url) => url,
            None if is_grpc => base?,
            None => format!("{}/v1/{name}", base?.trim_end_matches('/')),
        };
        if is_grpc && !url.contains("://") {
            let is_insecure = self.is_true(&self.option(signal, "INSECURE"));
            url.insert_str(0, if is_insecure { "http://" } else { "https://" });
        }
        let is_usable =
            |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")) && (!is_grpc || uri.path() == "/");
        if !url.parse().is_ok_and(is_usable) {
            // Not quoted: what is no URL may have a password anywhere.
            self.warnings.push(format!(
                "{name} are not exported: their OTLP endpoint must be a URL such as https://HOST:PORT, with a path only for http/protobuf"
            ));
            return None;
        }
        let timeout = self.parsed(&self.option(signal, "TIMEOUT"), "milliseconds above 0", milliseconds);
        Some(CollectorSettings {
            url,
            is_grpc,
            timeout: timeout.unwrap_or(TIMEOUT),
            ca_file: self.get(&self.option(signal, "CERTIFICATE")),
            certificate_file: self.get(&self.option(signal, "CLIENT_CERTIFICATE")),
            key_file: self.get(&self.option(signal, "CLIENT_KEY")),
        })
    }

    pub(crate) fn metrics(&mut self) -> MetricSettings {
        let (name, mut headers) = (self.option("METRICS", "HEADERS"), HeaderMap::new());
        for item in self.get(&name).unwrap_or_default().split_terminator(',') {
            match header(item) {
                Some((name, value)) => drop(headers.insert(name, value)),
                None => self
                    .warnings
                    .push(format!("an item of {name} is ignored: it must be NAME=VALUE")),
            }
        }
        let compresses = self.parsed(&self.option("METRICS", "COMPRESSION"), "gzip or none", |value| {
            matches!(value, "gzip" | "none").then_some(value == "gzip")
        });
        let temporality = "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE";
        let sends_deltas = self.parsed(temporality, "cumulative, delta or lowmemory", |value| {
            matches!(value, "cumulative" | "delta" | "lowmemory").then_some(value == "delta")
        });
        let interval = self.parsed("OTEL_METRIC_EXPORT_INTERVAL", "milliseconds above 0", milliseconds);
        MetricSettings {
            interval: interval.unwrap_or(INTERVAL),
            headers,
            compresses: compresses == Some(true),
            sends_deltas: sends_deltas == Some(true),
        }
    }

    /// The sampler that the variables name, or else a parent-based one with the process's own ratio.
    pub(crate) fn sampler(&mut self, own_ratio: f64) -> SamplerSettings {
        let expected = "always_on, always_off or traceidratio, with or without parentbased_";
        let named = self.parsed("OTEL_TRACES_SAMPLER", expected, |value| {
            let root = value.strip_prefix("parentbased_");
            let ratio = match root.unwrap_or(value) {
                "always_on" => Some(1.0),
                "always_off" => Some(0.0),
                "traceidratio" => None,
                _ => return None,
            };
            Some((ratio, root.is_some()))
        });
        let (ratio, follows_parent) = named.unwrap_or((Some(own_ratio), true));
        let ratio = ratio.or_else(|| {
            self.parsed("OTEL_TRACES_SAMPLER_ARG", "a number from 0 to 1", |value| {
                value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio))
            })
        });
        SamplerSettings {
            ratio: ratio.unwrap_or(1.0),
            follows_parent,
            propagates: self.lists("OTEL_PROPAGATORS", "tracecontext").unwrap_or(true),
        }
    }
}

fn milliseconds(text: &str) -> Option<Duration> {
    let millis: u32 = text.parse().ok()?;
    (millis > 0).then(|| Duration::from_millis(millis.into()))
}

fn header(item: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = item.split_once('=')?;
    let mut value = HeaderValue::from_bytes(&Vec::from_iter(percent_decode_str(value.trim()))).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `*` stands for `OTEL_EXPORTER_OTLP_`. Also returns the number of warnings.
    fn read<T>(variables: &str, read: impl FnOnce(&mut OtelVariables<'_>) -> T) -> (T, usize) {
        let variables = variables.replace('*', "OTEL_EXPORTER_OTLP_");
        let lookup = |name: &str| {
            let mut all = variables.split(' ');
            all.find_map(|one| Some(one.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
        };
        let mut variables = OtelVariables {
            lookup: &lookup,
            warnings: Vec::new(),
        };
        (read(&mut variables), variables.warnings.len())
    }

    #[test]
    fn the_collector_is_found_as_the_specification_says() {
        let flag = Some("http://flag:1");
        for (variables, flag, url, warnings) in [
            ("*ENDPOINT=", None, "", 0),
            ("*ENDPOINT=http://a", flag, "http://flag:1", 0),
            ("*PROTOCOL=http/protobuf", flag, "http://flag:1/v1/traces", 0),
            ("*ENDPOINT=https://a/otlp/", None, "https://a/otlp/v1/traces", 0),
            ("*ENDPOINT=http://a *TRACES_ENDPOINT=http://b/t", None, "http://b/t", 0),
            ("*METRICS_ENDPOINT=http://b", None, "", 0),
            ("*ENDPOINT=a:1 *TRACES_PROTOCOL=GRPC", None, "https://a:1", 0),
            ("*ENDPOINT=a:1 *PROTOCOL=grpc *INSECURE=true", None, "http://a:1", 0),
            ("OTEL_TRACES_EXPORTER=otlp", None, "http://localhost:4318/v1/traces", 0),
            ("OTEL_TRACES_EXPORTER=none", flag, "", 0),
            ("OTEL_SDK_DISABLED=TRUE", flag, "", 0),
            ("OTEL_SDK_DISABLED=1 *PROTOCOL=x *TIMEOUT=5s", flag, "http://flag:1", 3),
            ("*ENDPOINT=a:1", None, "", 1),
            ("*ENDPOINT=http://a/otlp *PROTOCOL=grpc", None, "", 1),
        ] {
            let found = read(variables, |variables| variables.collector("TRACES", flag));
            let found_url = found.0.map(|collector| collector.url).unwrap_or_default();
            assert_eq!((found_url.as_str(), found.1), (url, warnings), "{variables}");
        }
    }

    #[test]
    fn an_endpoint_that_is_refused_is_not_quoted() {
        for endpoint in [
            "user:secret@a:1",
            "ftp://user:secret@a",
            "http://a/x?key=secret *PROTOCOL=grpc",
        ] {
            let (warnings, _) = read(&format!("*ENDPOINT={endpoint}"), |variables| {
                variables.collector("TRACES", None);
                variables.warnings.clone()
            });
            assert!(warnings.len() == 1 && !warnings[0].contains("secret"), "{warnings:?}");
        }
    }

    #[test]
    fn a_named_sampler_replaces_the_members_own() {
        for (sampler, argument, ratio, follows_parent, warnings) in [
            ("", "0.5", 0.05, true, 0),
            ("always_off", "", 0.0, false, 0),
            ("parentbased_always_on", "", 1.0, true, 0),
            ("traceidratio", "0.5", 0.5, false, 0),
            ("parentbased_traceidratio", "NaN", 1.0, true, 1),
            ("xray", "", 0.05, true, 1),
        ] {
            let variables = format!("OTEL_TRACES_SAMPLER={sampler} OTEL_TRACES_SAMPLER_ARG={argument}");
            let expected = (
                SamplerSettings {
                    ratio,
                    follows_parent,
                    propagates: true,
                },
                warnings,
            );
            assert_eq!(read(&variables, |variables| variables.sampler(0.05)), expected);
        }
    }

    #[test]
    fn a_header_is_decoded_and_never_quoted_in_a_warning() {
        let variables = "*HEADERS=other=1 *METRICS_HEADERS=a=b%20c=,secret *COMPRESSION=gzip";
        let ((settings, warnings), _) = read(variables, |variables| (variables.metrics(), variables.warnings.clone()));
        assert!(settings.compresses && settings.headers.len() == 1 && settings.headers["a"] == "b c=");
        assert!(warnings.len() == 1 && !warnings[0].contains("secret"), "{warnings:?}");
    }
}
