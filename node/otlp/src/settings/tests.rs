use super::*;

/// `*` stands for `OTEL_EXPORTER_OTLP_`. Also returns the number of warnings.
fn read<T>(variables: &str, read: impl FnOnce(&mut OtelVariables<'_>) -> T) -> (T, usize) {
    let variables = variables.replace('*', "OTEL_EXPORTER_OTLP_");
    let lookup = |name: &str| {
        let mut all = variables.split(' ');
        all.find_map(|one| Some(one.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    };
    let mut variables = OtelVariables::new(&lookup);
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
        ("*ENDPOINT=http://user:p@ss@a:1", None, "http://a:1/v1/traces", 0),
        ("*ENDPOINT=http://a/otlp *PROTOCOL=grpc", None, "", 1),
    ] {
        let found = read(variables, |variables| variables.collector(Signal::Traces, flag));
        let found_url = found.0.map(|collector| collector.url).unwrap_or_default();
        assert_eq!((found_url.as_str(), found.1), (url, warnings), "{variables}");
    }
}

#[test]
fn an_endpoint_that_is_refused_is_not_quoted() {
    for endpoint in [
        "user:secret@a:1",
        "ftp://user:secret@a",
        "http://user:secret/word@a",
        "http://secret:1/word@a",
        "http://user:secret@a:99999",
        "http://a/x?key=secret *PROTOCOL=grpc",
    ] {
        let (warnings, _) = read(&format!("*ENDPOINT={endpoint}"), |variables| {
            variables.collector(Signal::Traces, None);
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
fn both_signals_get_the_same_headers_and_none_is_quoted() {
    for (signal, own) in [(Signal::Traces, "*TRACES"), (Signal::Metrics, "*METRICS")] {
        for (variables, expected, warnings) in [
            ("*HEADERS=other=1 #_HEADERS=a=b%20c=,secret", ("a", "b c="), 1),
            ("*HEADERS=a=1 #_HEADERS=", ("a", "1"), 0),
            ("#_ENDPOINT=http://u:p%2F@a", ("authorization", "Basic dTpwLw=="), 0),
            (
                "#_ENDPOINT=http://u:p@a *HEADERS=Authorization=b",
                ("authorization", "b"),
                0,
            ),
        ] {
            let ((collector, said), _) = read(&variables.replace('#', own), |variables| {
                (
                    variables.collector(signal, Some("http://a")),
                    variables.warnings.clone(),
                )
            });
            let headers = collector.unwrap().headers;
            assert!(headers.len() == 1 && headers[expected.0] == expected.1, "{variables}");
            assert!(headers[expected.0].is_sensitive(), "{variables}");
            assert!(said.len() == warnings && !said.concat().contains("secret"), "{said:?}");
        }
    }
}

#[test]
fn the_queue_of_spans_and_its_delay_have_bounds() {
    for (variables, expected, warnings) in [
        ("", (2048, 512, 5000), 0),
        (
            "#MAX_QUEUE_SIZE=9 #MAX_EXPORT_BATCH_SIZE=3 #SCHEDULE_DELAY=50",
            (9, 3, 50),
            0,
        ),
        ("#MAX_QUEUE_SIZE=1000000", (32_768, 512, 5000), 1),
        (
            "#MAX_QUEUE_SIZE=2147483647 #MAX_EXPORT_BATCH_SIZE=99999999999",
            (32_768, 32_768, 5000),
            2,
        ),
        (
            "#MAX_QUEUE_SIZE=0 #MAX_EXPORT_BATCH_SIZE=-1 #SCHEDULE_DELAY=0",
            (2048, 512, 5000),
            3,
        ),
        ("#SCHEDULE_DELAY=1", (2048, 512, 10), 1),
    ] {
        let (spans, count) = read(&variables.replace('#', "OTEL_BSP_"), |variables| variables.spans());
        let found = (spans.queue_size, spans.batch_size, spans.delay.as_millis());
        assert_eq!((found, count), (expected, warnings), "{variables}");
    }
}
