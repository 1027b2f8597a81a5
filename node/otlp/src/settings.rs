//! What the flags and OpenTelemetry's environment variables say of the export. Pure.
//!
//! As the specification asks, an empty variable is not set, and an invalid one is a warning: a process starts all the same.
//! No value that the SDK reads itself has an effect.

mod endpoint;

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The specification's default for one export.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Between two exports of metrics. With the specification's minute, the alerts would have no rates, and take members for silent.
const INTERVAL: Duration = Duration::from_secs(15);
/// The bounds of every time, in milliseconds. With less, an idle process is busy.
const MILLISECONDS: RangeInclusive<u32> = 10..=24 * 60 * 60 * 1000;
/// The bounds of a queue or a batch of spans. The SDK allocates both at its start, some 400 bytes for each span.
const SPANS: RangeInclusive<u32> = 1..=32_768;
/// The bounds of a span's attributes, events and links, which a full queue multiplies.
const SPAN_PARTS: RangeInclusive<u32> = 0..=1024;
/// The specification's defaults for traces.
const QUEUE_SIZE: u32 = 2048;
const BATCH_SIZE: u32 = 512;
const BATCH_DELAY: Duration = Duration::from_secs(5);
const SPAN_PARTS_MAX: u32 = 128;

/// A kind of telemetry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Signal {
    Traces,
    Metrics,
}

impl Signal {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Metrics => "metrics",
        }
    }

    /// What a collector counts when it rejects some.
    pub(crate) fn items(self) -> &'static str {
        match self {
            Self::Traces => "spans",
            Self::Metrics => "series",
        }
    }

    pub(crate) fn grpc_path(self) -> &'static str {
        match self {
            Self::Traces => "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
            Self::Metrics => "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
        }
    }
}

/// Where one signal goes, and how.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CollectorSettings {
    pub(crate) signal: Signal,
    /// Without a login. For HTTP, with the signal's path.
    pub(crate) url: String,
    /// Otherwise protobuf over HTTP.
    pub(crate) is_grpc: bool,
    pub(crate) timeout: Duration,
    /// The values are marked as sensitive, so `Debug` hides them.
    pub(crate) headers: HeaderMap,
    pub(crate) compresses: bool,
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

/// How large spans get, and how they wait for their export.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpanSettings {
    pub(crate) queue_size: usize,
    pub(crate) batch_size: usize,
    pub(crate) delay: Duration,
    pub(crate) attributes_max: u32,
    pub(crate) events_max: u32,
    pub(crate) links_max: u32,
}

/// How metrics are sent.
#[derive(Clone, Copy)]
pub(crate) struct MetricSettings {
    pub(crate) interval: Duration,
    /// Whether counters and histograms have only their increase since the last export.
    pub(crate) sends_deltas: bool,
}

/// Reads the variables, and notes what is wrong with them.
pub(crate) struct OtelVariables<'a> {
    lookup: &'a dyn Fn(&str) -> Option<String>,
    pub(crate) warnings: Vec<String>,
}

impl<'a> OtelVariables<'a> {
    pub(crate) fn new(lookup: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self {
            lookup,
            warnings: Vec::new(),
        }
    }

    /// Both signals may meet the same mistake.
    pub(crate) fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<String> {
        let value = (self.lookup)(name)?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// `parse` gets the value in lower case.
    fn parsed<T>(&mut self, name: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let value = self.get(name)?;
        let parsed = parse(&value.to_ascii_lowercase());
        if parsed.is_none() {
            self.warn(format!("{name}={value:?} is ignored: it must be {expected}"));
        }
        parsed
    }

    /// A number beyond the bounds counts as the nearest one. But 0 often means "no limit", so below the bounds it is ignored.
    fn bounded(&mut self, name: &str, unit: &str, bounds: RangeInclusive<u32>) -> Option<u32> {
        let (min, max) = bounds.into_inner();
        let expected = format!("from {min} to {max} {unit}");
        let given: u64 = self.parsed(name, &expected, |value| {
            value.parse().ok().filter(|number| *number > 0 || min == 0)
        })?;
        let number = u32::try_from(given).unwrap_or(u32::MAX).clamp(min, max);
        if u64::from(number) != given {
            self.warn(format!("{name}={given} counts as {number}: it must be {expected}"));
        }
        Some(number)
    }

    fn time(&mut self, name: &str) -> Option<Duration> {
        let millis = self.bounded(name, "milliseconds", MILLISECONDS)?;
        Some(Duration::from_millis(millis.into()))
    }

    /// The items of `NAME=VALUE,...`. `parse` gets each value percent-decoded. A warning quotes none: it may be a token.
    pub(crate) fn pairs<T>(&mut self, name: &str, parse: impl Fn(&str, Vec<u8>) -> Option<T>) -> Vec<T> {
        let list = self.get(name).unwrap_or_default();
        let items = list.split(',').filter(|item| !item.trim().is_empty());
        let pairs = items.filter_map(|item| {
            let pair = item.split_once('=').filter(|(key, _)| !key.trim().is_empty());
            let pair = pair.and_then(|(key, value)| parse(key.trim(), percent_decode_str(value.trim()).collect()));
            if pair.is_none() {
                self.warn(format!("an item of {name} is ignored: it must be NAME=VALUE"));
            }
            pair
        });
        pairs.collect()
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

    /// Where a signal goes; `None`: nowhere. `flag` takes the place of `OTEL_EXPORTER_OTLP_ENDPOINT`.
    pub(crate) fn collector(&mut self, kind: Signal, flag: Option<&str>) -> Option<CollectorSettings> {
        let (name, signal) = (kind.name(), &kind.name().to_ascii_uppercase());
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
        let mut url = match own {
            Some(url) => url,
            None if is_grpc => base?,
            None => format!("{}/v1/{name}", base?.trim_end_matches('/')),
        };
        if is_grpc && !url.contains("://") {
            let is_insecure = self.is_true(&self.option(signal, "INSECURE"));
            url.insert_str(0, if is_insecure { "http://" } else { "https://" });
        }
        let Some((url, login)) = endpoint::split_login(&url, is_grpc) else {
            // Not quoted: what is no URL may have a password anywhere.
            self.warn(format!(
                "{name} are not exported: their OTLP endpoint must be a URL such as https://HOST:PORT, with a path only for http/protobuf, and any password percent-encoded"
            ));
            return None;
        };
        let mut headers = HeaderMap::from_iter(login.map(|login| (AUTHORIZATION, login)));
        for (name, value) in self.pairs(&self.option(signal, "HEADERS"), header) {
            headers.insert(name, value);
        }
        let compresses = self.parsed(&self.option(signal, "COMPRESSION"), "gzip or none", |value| {
            matches!(value, "gzip" | "none").then_some(value == "gzip")
        });
        Some(CollectorSettings {
            signal: kind,
            url,
            is_grpc,
            timeout: self.time(&self.option(signal, "TIMEOUT")).unwrap_or(TIMEOUT),
            headers,
            compresses: compresses == Some(true),
            ca_file: self.get(&self.option(signal, "CERTIFICATE")),
            certificate_file: self.get(&self.option(signal, "CLIENT_CERTIFICATE")),
            key_file: self.get(&self.option(signal, "CLIENT_KEY")),
        })
    }

    pub(crate) fn metrics(&mut self) -> MetricSettings {
        let temporality = "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE";
        let sends_deltas = self.parsed(temporality, "cumulative, delta or lowmemory", |value| {
            matches!(value, "cumulative" | "delta" | "lowmemory").then_some(value == "delta")
        });
        MetricSettings {
            interval: self.time("OTEL_METRIC_EXPORT_INTERVAL").unwrap_or(INTERVAL),
            sends_deltas: sends_deltas == Some(true),
        }
    }

    pub(crate) fn spans(&mut self) -> SpanSettings {
        let mut size = |name, default| self.bounded(name, "spans", SPANS).unwrap_or(default) as usize;
        let queue_size = size("OTEL_BSP_MAX_QUEUE_SIZE", QUEUE_SIZE);
        let batch_size = size("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", BATCH_SIZE);
        let [attributes_max, events_max, links_max] = ["ATTRIBUTE", "EVENT", "LINK"].map(|part| {
            let limit = self.bounded(&format!("OTEL_SPAN_{part}_COUNT_LIMIT"), "for each span", SPAN_PARTS);
            limit.unwrap_or(SPAN_PARTS_MAX)
        });
        SpanSettings {
            queue_size,
            batch_size,
            delay: self.time("OTEL_BSP_SCHEDULE_DELAY").unwrap_or(BATCH_DELAY),
            attributes_max,
            events_max,
            links_max,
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

fn header(name: &str, value: Vec<u8>) -> Option<(HeaderName, HeaderValue)> {
    let mut value = HeaderValue::try_from(value).ok()?;
    value.set_sensitive(true);
    Some((name.parse().ok()?, value))
}

#[cfg(test)]
mod tests;
