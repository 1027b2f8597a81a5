//! The attributes that name a process in all that it sends. Pure.

use crate::settings::OtelVariables;
use opentelemetry::KeyValue;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;

/// The variables override the process's `own` attributes.
pub(crate) fn resource(service: &str, own: &[(&str, &str)], variables: &mut OtelVariables<'_>) -> Resource {
    let attribute = |key: &str, value: &str| KeyValue::new(key.to_owned(), value.to_owned());
    let given = variables.pairs("OTEL_RESOURCE_ATTRIBUTES", |key, value| {
        Some((key.to_owned(), String::from_utf8(value).ok()?))
    });
    // Prometheus tells processes of one name apart by it.
    let namespace = given.iter().rfind(|(key, _)| key == "k8s.namespace.name");
    let name = variables.get("OTEL_SERVICE_NAME");
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(namespace.map(|(_, name)| attribute("service.namespace", name)))
        .with_attribute(attribute("service.name", service))
        .with_attribute(attribute("service.version", env!("CARGO_PKG_VERSION")))
        .with_attributes(own.iter().map(|(key, value)| attribute(key, value)))
        .with_attributes(given.iter().map(|(key, value)| attribute(key, value)))
        .with_attributes(name.map(|name| attribute("service.name", &name)))
        .build()
}
