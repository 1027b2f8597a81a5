//! One line of this member's page of metrics. Pure.

use std::collections::BTreeMap;

pub(super) struct Sample<'a> {
    pub(super) name: &'a str,
    pub(super) labels: BTreeMap<&'a str, &'a str>,
    pub(super) value: f64,
}

impl<'a> Sample<'a> {
    pub(super) fn read(line: &'a str) -> Option<Self> {
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        // `NAME="VALUE",NAME="VALUE"}`; no value of ours has quotes in it.
        let mut parts = labels.split('"');
        let mut read = BTreeMap::new();
        while let (Some(label), Some(value)) = (parts.next(), parts.next()) {
            read.insert(label.trim_matches([',', '=']), value);
        }
        Some(Self {
            name,
            labels: read,
            value: value.parse().ok()?,
        })
    }

    pub(super) fn label(&self, name: &str) -> &'a str {
        self.labels.get(name).copied().unwrap_or_default()
    }
}
