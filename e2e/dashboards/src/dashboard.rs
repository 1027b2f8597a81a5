//! A dashboard: its variables, marks and rows, and their places in Grafana's JSON.

use serde_json::{Value, json};

use super::panel::{Panel, datasource, uid};
use super::subject::Variable;
use super::words::fill;

/// Columns of Grafana's grid.
const GRID: usize = 24;

/// The version of the format. Newer releases of Grafana convert it when they read it.
const SCHEMA_VERSION: u32 = 39;

const TAG: &str = "althing";
/// Of the dashboards that can show several clusters.
const MULTI_CLUSTER_TAG: &str = "althing-multi-cluster";

/// Events that are marked in all panels. The query gives a number above zero at each of them.
pub(super) struct Mark {
    pub(super) name: &'static str,
    pub(super) colour: &'static str,
    pub(super) query: &'static str,
    /// With `{{label}}` for the value of a label.
    pub(super) text: &'static str,
}

/// Panels under a heading.
pub(super) struct Row {
    title: &'static str,
    is_open: bool,
    panels: Vec<Panel>,
}

pub(super) struct Dashboard {
    /// Name of its file, and of the dashboard in links.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) description: &'static str,
    pub(super) variables: &'static [Variable],
    pub(super) marks: &'static [Mark],
    pub(super) banner: Panel,
    pub(super) rows: Vec<Row>,
}

/// The first row of each dashboard: latency, traffic, errors and saturation, in this order.
pub(super) fn golden_signals(signals: [Panel; 4]) -> Row {
    let panels = signals.map(|signal| signal.sized(6, 8));
    open("Golden signals", panels.into())
}

/// A row that shows its panels at once.
pub(super) fn open(title: &'static str, panels: Vec<Panel>) -> Row {
    Row {
        title,
        is_open: true,
        panels,
    }
}

/// A row that asks for its data only when it is opened.
pub(super) fn closed(title: &'static str, panels: Vec<Panel>) -> Row {
    Row {
        title,
        is_open: false,
        panels,
    }
}

impl Row {
    /// For long legends.
    pub(super) fn in_two_columns(mut self) -> Self {
        self.panels.iter_mut().for_each(|panel| panel.width = GRID / 2);
        self
    }
}

impl Mark {
    fn json(&self) -> Value {
        json!({
            "name": self.name, "enable": true, "hide": false, "iconColor": self.colour, "datasource": datasource(),
            "expr": fill(self.query), "step": "15s", "titleFormat": self.name, "textFormat": self.text,
            "useValueForTime": false,
        })
    }
}

impl Dashboard {
    /// The dashboard in Grafana's JSON format.
    pub(super) fn json(&self) -> Value {
        let source = json!({
            "name": "datasource", "type": "datasource", "query": "prometheus", "label": "Data source", "hide": 0,
            "refresh": 1,
        });
        let variables: Vec<Value> = [source]
            .into_iter()
            .chain(self.variables.iter().map(Variable::json))
            .collect();
        let marks: Vec<Value> = self.marks.iter().map(Mark::json).collect();
        let is_multi_cluster = self.variables.iter().all(|variable| variable.several);
        let tags: &[&str] = if is_multi_cluster {
            &[TAG, MULTI_CLUSTER_TAG]
        } else {
            &[TAG]
        };
        json!({
            "uid": uid(self.name),
            "title": self.title,
            "description": self.description,
            "tags": tags,
            "schemaVersion": SCHEMA_VERSION,
            "version": 1,
            "editable": true,
            // A line at the same time in all panels.
            "graphTooltip": 1,
            "refresh": "30s",
            "time": {"from": "now-1h", "to": "now"},
            "timezone": "browser",
            "annotations": {"list": marks},
            "links": [
                // The others that can take its variables: a dashboard of one cluster cannot take "All".
                {"title": "Althing", "type": "dashboards", "tags": [tags.last()], "asDropdown": false, "includeVars": true,
                    "keepTime": true, "targetBlank": false, "icon": "external link", "url": "", "tooltip": ""},
                {"title": "Runbooks", "type": "link", "url": "RUNBOOKS", "icon": "doc", "targetBlank": true},
            ],
            "templating": {"list": variables},
            "panels": self.panels(),
        })
    }

    /// Rows and panels with ids and places.
    fn panels(&self) -> Vec<Value> {
        let (mut placed, mut id, mut top) = (Vec::new(), 1, self.banner.height);
        for row in &self.rows {
            let mut header = json!({
                "id": id, "type": "row", "title": row.title, "collapsed": !row.is_open,
                "gridPos": {"x": 0, "y": top, "w": GRID, "h": 1}, "panels": [],
            });
            let (panels, bottom) = place(&row.panels, id + 1, top + 1);
            id += 1 + panels.len();
            if row.is_open {
                placed.push(header);
                placed.extend(panels);
                top = bottom;
            } else {
                // They move the rows below when the row is opened.
                header["panels"] = json!(panels);
                placed.push(header);
                top += 1;
            }
        }
        placed.insert(0, self.banner.at(id, 0, 0));
        placed
    }
}

/// Puts panels side by side, and begins a new line when one does not fit. Returns them, and where the next row begins.
fn place(panels: &[Panel], first_id: usize, top: usize) -> (Vec<Value>, usize) {
    let (mut x, mut y, mut tallest) = (0, top, 0);
    let mut placed = Vec::new();
    for (panel, id) in panels.iter().zip(first_id..) {
        if x + panel.width > GRID {
            (x, y, tallest) = (0, y + tallest, 0);
        }
        placed.push(panel.at(id, x, y));
        x += panel.width;
        tallest = tallest.max(panel.height);
    }
    (placed, y + tallest)
}

#[cfg(test)]
mod tests {
    use super::super::panel::{Unit, graph};
    use super::*;

    fn panel(width: usize, height: usize) -> Panel {
        graph("t", Unit::Count, "d", &[("x", "")]).sized(width, height)
    }

    /// Id, column and line of each panel.
    fn places(panels: &Value) -> Vec<[u64; 3]> {
        let panels = panels.as_array().unwrap().iter();
        let place = |panel: &Value| [&panel["id"], &panel["gridPos"]["x"], &panel["gridPos"]["y"]].map(number);
        panels.map(place).collect()
    }

    fn number(value: &Value) -> u64 {
        value.as_u64().unwrap()
    }

    #[test]
    fn panels_stand_side_by_side_and_those_of_a_closed_row_take_no_place_until_it_is_opened() {
        let dashboard = Dashboard {
            name: "x",
            title: "X",
            description: "",
            variables: &[],
            marks: &[],
            banner: panel(24, 2),
            rows: vec![
                open("a", vec![panel(12, 4), panel(8, 6), panel(8, 5)]),
                closed("b", vec![panel(24, 8), panel(6, 8)]),
                open("c", vec![panel(6, 8)]),
            ],
        };
        let json = dashboard.json();
        let panels = &json["panels"];
        assert_eq!(
            places(panels),
            [
                [10, 0, 0],
                [1, 0, 2],
                [2, 0, 3],
                [3, 12, 3],
                [4, 0, 9],
                [5, 0, 14],
                [8, 0, 15],
                [9, 0, 16]
            ]
        );
        assert_eq!(places(&panels[5]["panels"]), [[6, 0, 15], [7, 0, 23]]);
        assert_eq!(
            (&panels[1]["collapsed"], &panels[5]["collapsed"]),
            (&json!(false), &json!(true))
        );
    }
}
