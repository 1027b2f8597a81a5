# Configuration of an OpenTelemetry Collector that passes the metrics of members and operators to Prometheus 3. The manual's page
# "Telemetry" has the steps.
receivers:
  otlp:
    protocols:
      grpc: {endpoint: "[${env:POD_IP}]:4317"}
      http: {endpoint: "[${env:POD_IP}]:4318"}

processors:
  # The labels that the chart's ServiceMonitors give to scraped series.
  transform/althing:
    error_mode: ignore
    metric_statements:
      - context: datapoint
        conditions:
          - resource.attributes["althing.cluster.name"] != nil
        statements:
          - set(datapoint.attributes["namespace"], resource.attributes["k8s.namespace.name"])
          - set(datapoint.attributes["pod"], resource.attributes["k8s.pod.name"])
          - set(datapoint.attributes["althing_cluster"], resource.attributes["althing.cluster.name"])
      - context: datapoint
        conditions:
          - resource.attributes["service.name"] == "althing-operator"
        statements:
          # A metric about a cluster keeps that cluster's namespace.
          - set(datapoint.attributes["namespace"], resource.attributes["k8s.namespace.name"]) where datapoint.attributes["namespace"] == nil
          - set(datapoint.attributes["pod"], resource.attributes["k8s.pod.name"])
          - set(datapoint.attributes["service"], resource.attributes["k8s.deployment.name"])

exporters:
  otlp_http/prometheus:
    endpoint: ${env:PROMETHEUS_URL}/api/v1/otlp
    sending_queue:
      # By default, Prometheus refuses samples that are out of order.
      num_consumers: 1
      # At most 64 MiB wait while Prometheus is away.
      sizer: bytes
      queue_size: 67108864
  # Logs the number of spans. Replace it with the exporter for your tracing backend.
  debug: {}

service:
  pipelines:
    metrics: {receivers: [otlp], processors: [transform/althing], exporters: [otlp_http/prometheus]}
    traces: {receivers: [otlp], exporters: [debug]}
