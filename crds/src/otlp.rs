//! `spec.telemetry.otlp`.
#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An OTLP collector.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!self.endpoint.matches('://[^/]*/.') || (has(self.protocol) && self.protocol == 'http/protobuf')")
    .message("spec.telemetry.otlp.endpoint has a path: set protocol to http/protobuf, or use a URL such as http://otel-collector:4317"))]
pub struct Otlp {
    /// Its URL. With http/protobuf, members append /v1/traces and /v1/metrics.
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^https?://([A-Za-z0-9._-]+|\\\\[[0-9A-Fa-f:.]+\\\\])(:[0-9]{1,5})?(/[A-Za-z0-9._~%/-]*)?$') && self.matches('^https|:[0-9]+(/|$)')")
        .message("spec.telemetry.otlp.endpoint must be the URL of an OTLP collector such as http://otel-collector:4317; only https:// needs no port"))]
    pub endpoint: String,
    /// How members send; grpc if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<OtlpProtocol>,
    /// A Secret whose entry `headers` has NAME=VALUE pairs, separated by commas. Members read it when they start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub headers_secret_name: Option<String>,
    /// A Secret with the collector's CA in ca.crt; public CAs if not given. Members read it when they start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
}

/// A transport of OTLP.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OtlpProtocol {
    /// Usually at port 4317.
    #[serde(rename = "grpc")]
    Grpc,
    /// Usually at port 4318.
    #[serde(rename = "http/protobuf")]
    HttpProtobuf,
}

impl Otlp {
    /// Whether more than the endpoint is declared.
    #[must_use]
    pub fn has_options(&self) -> bool {
        self.protocol.is_some() || self.headers_secret_name.is_some() || self.ca_secret_name.is_some()
    }

    /// The environment variable that tells a member the declared protocol, and its value.
    #[must_use]
    pub fn protocol_variable(&self) -> Option<(&'static str, &'static str)> {
        let value = match self.protocol? {
            OtlpProtocol::Grpc => "grpc",
            OtlpProtocol::HttpProtobuf => "http/protobuf",
        };
        Some(("OTEL_EXPORTER_OTLP_PROTOCOL", value))
    }
}
