//! Tables of measured figures, from the result files in `docs/bench`. [`LAYOUTS`] has their columns.

mod cell;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::checkout;
use crate::table::table;

const LAYOUTS: &str = "e2e/manual/figures.yaml";

/// The tables of one result file, and the conditions that it records. For pages one level below `docs`.
pub(crate) fn of_file(name: &str) -> Result<String> {
    let result = read(name)?;
    let layouts = checkout::read_yaml(LAYOUTS)?;
    // `etcd-tls` has the layout of `etcd`.
    let layouts = layouts.get(name).or_else(|| layouts.get(name.split('-').next()?));
    let mut text = String::new();
    for layout in layouts
        .and_then(Value::as_array)
        .with_context(|| format!("{LAYOUTS} lacks {name}"))?
    {
        text += &render(layout, &result)?;
    }
    Ok(format!(
        "{text}Source: [{name}.json](../bench/{name}.json). {}",
        conditions(&result)
    ))
}

fn render(layout: &Value, result: &Value) -> Result<String> {
    let pointer = layout["rows"].as_str().unwrap_or_default();
    let records = result
        .pointer(pointer)
        .with_context(|| format!("the result lacks {pointer}"))?;
    let records = records.as_array().map_or(std::slice::from_ref(records), Vec::as_slice);
    let columns = layout["columns"].as_str().context("a layout lacks columns")?.lines();
    let columns = columns.map(|line| line.split_once(" = ").with_context(|| format!("`{line}` lacks ` = `")));
    let (header, templates): (Vec<&str>, Vec<&str>) = columns.collect::<Result<_>>()?;
    let name = |record: &Value| cell::fill(layout["by"].as_str().unwrap_or_default(), record).unwrap_or_default();
    let find = |wanted: &str| {
        records
            .iter()
            .find(|record| name(record) == wanted)
            .with_context(|| format!("the result lacks {wanted}"))
    };
    let records: Vec<&Value> = match layout["only"].as_str() {
        Some(names) => names.lines().map(find).collect::<Result<_>>()?,
        None => records.iter().collect(),
    };
    let row = |record| templates.iter().map(|template| cell::fill(template, record)).collect();
    Ok(table(
        &header,
        &records.into_iter().map(row).collect::<Result<Vec<_>>>()?,
    ))
}

/// What a file says about its run.
fn conditions(result: &Value) -> String {
    let show = |(name, value): &(&String, &Value)| format!("`{name}={}`", value.to_string().trim_matches('"'));
    let recorded: Vec<String> = recorded(result).iter().map(show).collect();
    format!("Recorded: {}. ", recorded.join(", "))
}

fn recorded(result: &Value) -> Vec<(&String, &Value)> {
    let sections = ["setting", "place", "provenance"]
        .into_iter()
        .filter_map(|name| result[name].as_object());
    let mut recorded: Vec<_> = sections.flatten().collect();
    recorded.retain(|(_, value)| !(value.is_object() || value.is_array() || value.is_null()));
    recorded.sort_by_key(|(name, _)| *name);
    recorded
}

/// No figure is shown that nobody could measure again.
fn check_provenance(result: &Value) -> Result<()> {
    let (recorded, mut missing) = (recorded(result), vec!["commit", "cpu", "command"]);
    missing.retain(|wanted| !recorded.iter().any(|(name, _)| name == wanted));
    ensure!(missing.is_empty(), "it does not record: {}", missing.join(", "));
    Ok(())
}

/// The README's comparison with etcd.
pub(crate) fn headline() -> Result<String> {
    let mut rows = Vec::new();
    for (title, file, clients, ratio) in [
        ("throughput, 1000 clients", "etcd", 1000, "throughputRatio"),
        ("the same with four shards", "etcd-4-shards", 1000, "throughputRatio"),
        (
            "the same with one shard and 16 KiB values",
            "etcd-16384-bytes",
            1000,
            "throughputRatio",
        ),
        ("CPU per request, 1000 clients", "etcd", 1000, "cpuRatio"),
        ("median latency, one client", "etcd", 1, "p50Ratio"),
    ] {
        let result = read(file)?;
        let mut row = vec![title.to_owned()];
        for case in ["put", "range-linearizable"] {
            let line = line(&result, |line| line["case"] == case && line["clients"] == clients)?;
            row.push(format!(
                "{:.2}x",
                line[ratio].as_f64().with_context(|| format!("{file} lacks {ratio}"))?
            ));
        }
        row.push(cell::fill("{setting/rounds}", &result)?);
        rows.push(row);
    }
    Ok(format!(
        "{}Memory depends on the load: {}, but {}.",
        table(&["Althing / etcd", "put", "linearizable range", "rounds"], &rows),
        memory("large", "written", "{setting/keys} keys")?,
        memory("watchers", "allRead", "{setting/watchers} watchers")?,
    ))
}

/// The README's cost of a tenant, against an etcd cluster of its own.
pub(crate) fn tenant_cost() -> Result<String> {
    let mut rows = Vec::new();
    for (title, side, count) in [
        ("etcd", "etcd", 12),
        ("Althing", "althing", 12),
        ("Althing", "althing", 100),
    ] {
        let result = read(&format!("tenants-{count}"))?;
        let each = |figure: &str| -> Result<f64> {
            let line = line(&result, |line| line["phase"] == "steady" && line["figure"] == figure)?;
            Ok(cell::median(&cell::numbers(&line[side]["rounds"])?) / f64::from(count))
        };
        rows.push(vec![
            format!("{title}, one of {count}"),
            format!("{:.0}", each("anonymous memory, MiB")?),
            format!("{:.1}", 100.0 * each("cores")?),
            format!("{:.0}", each("disk, MiB")?),
            format!("{:.1}", each("small requests")? / each("seconds")? / f64::from(count)),
        ]);
    }
    Ok(table(
        &[
            "a tenant on three members",
            "memory, MiB",
            "CPU, % of a core",
            "disk, MiB",
            "at requests/s",
        ],
        &rows,
    ))
}

fn memory(file: &str, phase: &str, load: &str) -> Result<String> {
    let result = read(file)?;
    let rss = |system: &str| -> Result<f64> {
        let line = line(&result, |line| line["system"] == system)?;
        Ok(cell::median(&cell::numbers(&line[phase]["rssMib"])?))
    };
    Ok(format!(
        "{:.1}x etcd's with {}",
        rss("Althing")? / rss("etcd")?,
        cell::fill(load, &result)?
    ))
}

fn line(result: &Value, is_wanted: impl Fn(&&Value) -> bool) -> Result<&Value> {
    let mut lines = result["lines"].as_array().into_iter().flatten();
    lines
        .find(is_wanted)
        .context("a result file lacks a case that the README shows")
}

fn read(name: &str) -> Result<Value> {
    let path = format!("docs/bench/{name}.json");
    let result = serde_json::from_str(&checkout::read(&path)?).with_context(|| format!("{path} is not JSON"))?;
    check_provenance(&result).with_context(|| format!("{path} must be measured again"))?;
    Ok(result)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_file_without_commit_cpu_or_command_is_refused() {
        let result = serde_json::json!({"setting": {"cores": 2}, "provenance": {"commit": "abc", "cpu": null}});
        let refusal = super::check_provenance(&result).unwrap_err();
        assert_eq!(refusal.to_string(), "it does not record: cpu, command");
    }
}
