//! A panel, from its line in the table of a dashboard to Grafana's JSON.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::words::fill_live;

/// Lines of a ranked graph: as many as a legend can tell apart.
const LINES_MAX: usize = 10;

/// The legend of a keyspace of the chosen cluster. Its colour follows from this text, so "All clusters" shows the same.
pub(super) const TENANT: &str = "{{keyspace}} ($namespace/$cluster)";

/// Which lines a graph keeps.
#[derive(Clone, Copy)]
pub(super) enum Rank {
    HighestPeak,
    LowestValue,
    LowestAverage,
}

/// What the numbers of a panel are.
#[derive(Clone, Copy)]
pub(super) enum Unit {
    Count,
    Share,
    Seconds,
    Bytes,
    BytesPerSecond,
    RequestsPerSecond,
    PerSecond,
}

impl Unit {
    /// Grafana's name of it.
    fn name(self) -> &'static str {
        match self {
            Self::Count => "short",
            Self::Share => "percentunit",
            Self::Seconds => "s",
            Self::Bytes => "bytes",
            Self::BytesPerSecond => "Bps",
            Self::RequestsPerSecond => "reqps",
            Self::PerSecond => "ops",
        }
    }

    /// An axis reaches at least so far. For lines that stay at zero, Grafana would choose 100, which is 10,000 % of a share.
    fn least_top(self) -> f64 {
        match self {
            Self::Count | Self::RequestsPerSecond | Self::PerSecond => 1.0,
            Self::Share => 0.01,
            Self::Seconds => 0.001,
            Self::Bytes | Self::BytesPerSecond => 1024.0,
        }
    }
}

/// A query, and the legend of its lines, with `{{label}}` for the value of a label.
pub(super) type Query<'a> = (&'a str, &'a str);

/// Colours, each from a number on; the first one has no number, and is for all below the second.
pub(super) type Levels = &'static [(&'static str, Option<f64>)];

/// A column of a table: its heading, how it looks, and its query.
pub(super) type Column = (&'static str, Look, &'static str);

/// How a column of a table looks.
#[derive(Clone, Copy)]
pub(super) enum Look {
    Number(Unit),
    /// 1 is yes and good, 0 is no and bad.
    YesNo,
    /// A share that is bad below this number.
    AtLeast(f64),
    /// A share of a limit, which is bad from this number on. 0 stands for no limit.
    AtMost(f64),
    /// Seconds, or -1 without a backup.
    BackupAge,
    /// Not the query's values, but those of a label.
    Label(&'static str),
}

impl Look {
    /// What Grafana sets for the column.
    fn properties(self) -> Value {
        let coloured = json!({"id": "custom.cellOptions", "value": {"type": "color-text"}});
        let share = json!({"id": "unit", "value": Unit::Share.name()});
        let levels = |below, limit, above| json!({"id": "thresholds", "value": thresholds(&[(below, None), (above, Some(limit))])});
        match self {
            Self::Number(unit) => json!([
                {"id": "unit", "value": unit.name()},
                {"id": "mappings", "value": [missing("–", "text")]},
            ]),
            Self::YesNo => {
                let words = json!({
                    "0": {"text": "no", "color": "red", "index": 0},
                    "1": {"text": "yes", "color": "green", "index": 1},
                    "-1": {"text": "unknown", "color": "orange", "index": 2},
                });
                json!([{"id": "mappings", "value": [{"type": "value", "options": words}, missing("unknown", "orange")]}, coloured])
            }
            Self::AtLeast(limit) => json!([share, levels("red", limit, "green"), coloured]),
            Self::AtMost(limit) => {
                let words = json!({"id": "mappings", "value": [word(0, "–", "text")]});
                json!([share, levels("green", limit, "red"), words, coloured])
            }
            Self::BackupAge => json!([
                {"id": "unit", "value": Unit::Seconds.name()},
                {"id": "thresholds", "value": thresholds(&[("text", None)])},
                {"id": "mappings", "value": [word(-1, "no backup", "red"), missing("unknown", "orange")]},
                coloured,
            ]),
            Self::Label(_) => json!([]),
        }
    }
}

/// A panel without a place.
pub(super) struct Panel {
    /// Of the 24 columns of a dashboard.
    pub(super) width: usize,
    pub(super) height: usize,
    links: Vec<Value>,
    /// All other fields.
    json: Value,
}

/// Lines over time, from zero on.
pub(super) fn graph(title: &str, unit: Unit, description: &str, queries: &[Query<'_>]) -> Panel {
    let mut panel = trend(title, unit, description, queries);
    panel.defaults()["min"] = json!(0);
    panel.reaches(unit.least_top())
}

/// One line, on a band that shows where it was for nine tenths of the last six hours. No alert depends on the band: what is
/// unusual may be right.
pub(super) fn baseline(title: &str, unit: Unit, description: &str, expr: &str) -> Panel {
    const TOP: &str = "usually below";
    const BOTTOM: &str = "usually above";
    // `>= 0` leaves out the times without requests, at which a percentile is no number.
    let [top, bottom] = [0.95, 0.05].map(|share| format!("quantile_over_time({share}, ({expr} >= 0)[6h:])"));
    let description =
        format!("{description} The band has nine tenths of the values of the last six hours. No alert depends on it.");
    let mut panel = graph(
        title,
        unit,
        &description,
        &[(expr, "now"), (&top, TOP), (&bottom, BOTTOM)],
    );
    panel.defaults()["custom"]["fillOpacity"] = json!(0);
    for edge in [TOP, BOTTOM] {
        panel.set(edge, "custom.lineWidth", &json!(0));
        panel = panel.coloured(edge, "blue");
    }
    panel.set(TOP, "custom.fillBelowTo", &json!(BOTTOM));
    panel.set(TOP, "custom.fillOpacity", &json!(20));
    panel
}

/// The same for large numbers of which only the change counts.
pub(super) fn trend(title: &str, unit: Unit, description: &str, queries: &[Query<'_>]) -> Panel {
    let target = |(&(expr, legend), id): (&Query<'_>, char)| json!({"refId": id, "expr": fill_live(expr), "legendFormat": legend});
    let targets = queries.iter().zip('A'..='Z').map(target).collect();
    let is_p99 = queries
        .iter()
        .all(|(expr, _)| expr.starts_with("histogram_quantile(0.99,"));
    let title = if is_p99 {
        format!("{title}, p99")
    } else {
        title.to_owned()
    };
    let mut panel = Panel::new("timeseries", &title, unit, description, (8, 8), targets);
    panel.defaults()["custom"] = json!({
        "drawStyle": "line", "lineInterpolation": "linear", "lineWidth": 1, "fillOpacity": 5, "showPoints": "never",
    });
    if queries.iter().any(|(_, legend)| legend.contains("{{method}}")) {
        // `Put` instead of `etcdserverpb.KV/Put`.
        let options = json!({"regex": r"/^.*\//", "renamePattern": ""});
        panel.json["transformations"] = json!([{"id": "renameByRegex", "options": options}]);
    }
    panel.json["options"] = json!({
        "legend": {"showLegend": true, "displayMode": "list", "placement": "bottom", "calcs": []},
        "tooltip": {"mode": "multi", "sort": "desc"},
    });
    panel
}

/// How many of something took how long, from the buckets of a histogram.
pub(super) fn heatmap(title: &str, description: &str, expr: &str) -> Panel {
    let target = json!({"refId": "A", "expr": fill_live(expr), "legendFormat": "{{le}}", "format": "heatmap"});
    let mut panel = Panel::new("heatmap", title, Unit::Seconds, description, (8, 8), vec![target]);
    panel.json["options"] = json!({
        "calculate": false,
        "cellGap": 1,
        "color": {"mode": "scheme", "scheme": "Oranges", "steps": 64},
        "yAxis": {"unit": Unit::Seconds.name(), "axisPlacement": "left"},
        "rowsFrame": {"layout": "auto"},
        "legend": {"show": true},
        "tooltip": {"mode": "single"},
    });
    panel
}

/// One number as it is now.
pub(super) fn stat(title: &str, unit: Unit, description: &str, expr: &str, levels: Levels) -> Panel {
    let target = json!({"refId": "A", "expr": fill_live(expr), "legendFormat": "", "instant": true});
    let mut panel = Panel::new("stat", title, unit, description, (4, 4), vec![target]);
    panel.defaults()["thresholds"] = thresholds(levels);
    panel.defaults()["decimals"] = json!(0);
    panel.json["options"] = json!({
        "colorMode": "value", "graphMode": "none", "reduceOptions": {"calcs": ["lastNotNull"]},
    });
    panel.if_unknown("unknown")
}

/// A table as of now. `keys` are labels that all queries give, with their headings: together they name a line.
pub(super) fn table(title: &str, description: &str, keys: &[(&str, &str)], columns: &[Column]) -> Panel {
    let mut hidden = BTreeMap::from([("Time".to_owned(), true)]);
    // Fields by their names in the answers, with their headings.
    let mut shown: Vec<(String, &str)> = keys.iter().map(|(label, name)| ((*label).to_owned(), *name)).collect();
    let (mut targets, mut overrides) = (Vec::new(), Vec::new());
    for (&(name, look, expr), id) in columns.iter().zip('A'..='Z') {
        let expr = fill_live(expr);
        targets.push(json!({"refId": id, "expr": expr, "legendFormat": "", "instant": true, "format": "table"}));
        // Grafana calls it so if there are several queries.
        let value = format!("Value #{id}");
        if let Look::Label(label) = look {
            hidden.insert(value, true);
            shown.push((label.to_owned(), name));
        } else {
            shown.push((value, name));
            overrides.push(json!({"matcher": {"id": "byName", "options": name}, "properties": look.properties()}));
        }
    }
    let names: BTreeMap<&str, &str> = shown.iter().map(|(field, name)| (field.as_str(), *name)).collect();
    let order: BTreeMap<&str, usize> = shown.iter().map(|(field, _)| field.as_str()).zip(0..).collect();
    let mut panel = Panel::new("table", title, Unit::Count, description, (24, 10), targets);
    panel.json["fieldConfig"]["overrides"] = json!(overrides);
    // Otherwise Grafana shows the name 12345 as 12.3 K, also in links.
    panel.defaults()["unit"] = json!("string");
    panel.json["options"] = json!({"showHeader": true});
    panel.json["transformations"] = json!([
        {"id": "merge", "options": {}},
        {"id": "organize", "options": {"excludeByName": hidden, "indexByName": order, "renameByName": names}},
    ]);
    panel
}

/// Without this, Grafana gives a missing value the lowest level's colour, which is often green.
fn missing(text: &str, colour: &str) -> Value {
    let result = json!({"text": text, "color": colour});
    json!({"type": "special", "options": {"match": "null+nan", "result": result}})
}

fn word(number: i64, text: &str, colour: &str) -> Value {
    json!({"type": "value", "options": {number.to_string(): {"text": text, "color": colour}}})
}

/// `variables` are those of the address there.
fn data_links(dashboard: &str, variables: &str) -> Value {
    let url = format!(
        "/d/{}?${{__url_time_range}}&${{datasource:queryparam}}&{variables}",
        uid(dashboard)
    );
    json!([{"title": format!("Open {dashboard}"), "url": url}])
}

fn thresholds(levels: &[(&str, Option<f64>)]) -> Value {
    let step = |(colour, from): &(&str, Option<f64>)| json!({"color": colour, "value": from});
    let steps: Vec<Value> = levels.iter().map(step).collect();
    json!({"mode": "absolute", "steps": steps})
}

/// The Prometheus that is chosen at the top of the dashboard.
pub(super) fn datasource() -> Value {
    json!({"type": "prometheus", "uid": "${datasource}"})
}

/// The name of a dashboard in links, from that of its file.
pub(super) fn uid(dashboard: &str) -> String {
    format!("althing-{dashboard}")
}

impl Panel {
    fn new(
        kind: &str,
        title: &str,
        unit: Unit,
        description: &str,
        (width, height): (usize, usize),
        targets: Vec<Value>,
    ) -> Self {
        let json = json!({
            "type": kind,
            "title": title,
            "description": description,
            "datasource": datasource(),
            "fieldConfig": {"defaults": {"unit": unit.name()}, "overrides": []},
            "targets": targets,
        });
        Self {
            width,
            height,
            links: Vec::new(),
            json,
        }
    }

    fn defaults(&mut self) -> &mut Value {
        &mut self.json["fieldConfig"]["defaults"]
    }

    /// Sets a property of the line or the column with this name.
    fn set(&mut self, name: &str, property: &str, value: &Value) {
        let properties = json!([{"id": property, "value": value}]);
        if let Some(overrides) = self.json["fieldConfig"]["overrides"].as_array_mut() {
            overrides.push(json!({"matcher": {"id": "byName", "options": name}, "properties": properties}));
        }
    }

    /// Gives the line with this legend a colour of its own.
    pub(super) fn coloured(mut self, legend: &str, colour: &str) -> Self {
        self.set(legend, "color", &json!({"mode": "fixed", "fixedColor": colour}));
        self
    }

    /// Lets the axis reach at least this number, such as the whole of a share.
    pub(super) fn reaches(mut self, value: f64) -> Self {
        self.defaults()["custom"]["axisSoftMax"] = json!(value);
        self
    }

    pub(super) fn sized(mut self, width: usize, height: usize) -> Self {
        (self.width, self.height) = (width, height);
        self
    }

    /// Links to the page about an alert. The chart's template inserts the address, or names the page in the description.
    pub(super) fn runbook(mut self, alert: &str) -> Self {
        let url = format!("RUNBOOKS/{alert}.md");
        self.links
            .push(json!({"title": format!("Runbook {alert}"), "url": url, "targetBlank": true}));
        self
    }

    /// Links to a dashboard that has more about this, for the same time and the same cluster.
    pub(super) fn see(mut self, dashboard: &str) -> Self {
        let url = format!("/d/{}?${{__url_time_range}}&${{__all_variables}}", uid(dashboard));
        self.links
            .push(json!({"title": format!("More: {dashboard}"), "url": url}));
        self
    }

    /// Draws a line at the number where an alert begins.
    pub(super) fn limit(mut self, value: f64) -> Self {
        let defaults = self.defaults();
        defaults["custom"]["thresholdsStyle"] = json!({"mode": "dashed"});
        defaults["thresholds"] = thresholds(&[("green", None), ("red", Some(value))]);
        self.reaches(value)
    }

    /// For whole numbers, which jump: draws steps instead of slopes.
    pub(super) fn steps(mut self) -> Self {
        self.defaults()["custom"]["lineInterpolation"] = json!("stepAfter");
        self.defaults()["decimals"] = json!(0);
        self
    }

    /// Shows a text instead of a number.
    pub(super) fn word(mut self, number: i64, text: &str, colour: &str) -> Self {
        if let Some(mappings) = self.defaults()["mappings"].as_array_mut() {
            mappings.push(word(number, text, colour));
        }
        self
    }

    /// In pixels, for a stat.
    pub(super) fn text_size(mut self, size: u8) -> Self {
        self.json["options"]["text"] = json!({"valueSize": size});
        self
    }

    /// What a stat without a value shows.
    pub(super) fn if_unknown(mut self, text: &str) -> Self {
        self.defaults()["mappings"] = json!([missing(text, "orange")]);
        self.if_empty(text)
    }

    /// Says why a graph has no line.
    pub(super) fn if_empty(mut self, reason: &str) -> Self {
        self.defaults()["noValue"] = json!(reason);
        self
    }

    /// Keeps [`LINES_MAX`] lines, and colours them by their legends. They are ranked once for the whole time range: a plain `topk`
    /// chooses others at each step.
    pub(super) fn top(mut self, rank: Rank) -> Self {
        let (choose, summary, words) = match rank {
            Rank::HighestPeak => ("topk", "max", "highest peak"),
            Rank::LowestValue => ("bottomk", "min", "lowest value"),
            Rank::LowestAverage => ("bottomk", "avg", "lowest average"),
        };
        for target in self.json["targets"].as_array_mut().into_iter().flatten() {
            if let Value::String(expr) = &mut target["expr"] {
                *expr = format!(
                    "({expr}) and {choose}({LINES_MAX}, {summary}_over_time(({expr})[$__range:$__interval] @ end()))"
                );
            }
        }
        if let Value::String(text) = &mut self.json["description"] {
            *text = format!("{text} Shows the {LINES_MAX} with the {words} in the time range.");
        }
        self.defaults()["color"] = json!({"mode": "palette-classic-by-name"});
        self
    }

    /// Lets each line lead to a dashboard.
    pub(super) fn lines_open(mut self, dashboard: &str, variables: &str) -> Self {
        self.defaults()["links"] = data_links(dashboard, variables);
        self
    }

    /// Lets each line lead to its keyspace in the chosen cluster.
    pub(super) fn lines_open_keyspace(self) -> Self {
        self.lines_open(
            "keyspaces",
            "${namespace:queryparam}&${cluster:queryparam}&var-keyspace=${__field.labels.keyspace}",
        )
    }

    /// Orders the lines of a table by a column.
    pub(super) fn sorted(mut self, column: &str, descending: bool) -> Self {
        self.json["options"]["sortBy"] = json!([{"displayName": column, "desc": descending}]);
        self
    }

    /// Lets a cell of a table lead to a dashboard.
    pub(super) fn opens(mut self, column: &str, dashboard: &str, variables: &str) -> Self {
        self.set(column, "links", &data_links(dashboard, variables));
        self
    }

    /// The panel with its id at its place.
    pub(super) fn at(&self, id: usize, x: usize, y: usize) -> Value {
        let mut panel = self.json.clone();
        panel["id"] = json!(id);
        panel["gridPos"] = json!({"x": x, "y": y, "w": self.width, "h": self.height});
        panel["links"] = json!(self.links);
        panel
    }
}
