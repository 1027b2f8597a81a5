// From the answers of Prometheus to what a panel shows. Grafana's own transformations do what the panel asks for.

import {
  createTheme,
  FieldType,
  getDisplayProcessor,
  getFieldDisplayName,
  standardTransformers,
  standardTransformersRegistry,
  transformDataFrame,
} from '@grafana/data';
import { lastValueFrom } from 'rxjs';

export const theme = createTheme({ colors: { mode: 'dark' } });

const { mergeTransformer, organizeFieldsTransformer, renameByRegexTransformer } = standardTransformers;
standardTransformersRegistry.setInit(() =>
  [mergeTransformer, organizeFieldsTransformer, renameByRegexTransformer].map(one => ({ id: one.id, name: one.name, transformation: () => one })),
);

const column = (name, type, values, config = {}) => ({ name, type, values, config });
const number = ([, value]) => (Number.isFinite(Number(value)) ? Number(value) : null);

/** A frame for each series, as Grafana's data source makes them. Where Prometheus has no value, the line has a gap. */
const lines = ({ legendFormat }, answer, { step, variables }) =>
  answer.map(({ metric, values }) => {
    const points = values.flatMap((point, at) => (values[at + 1]?.[0] > point[0] + step ? [point, [point[0] + step]] : [point]));
    const displayNameFromDS = legendFormat.replace(/\{\{\s*(\w+)\s*\}\}/g, (_, label) => metric[label] ?? '').replace(/\$(\w+)/g, (_, name) => variables[name]);
    const times = column('Time', FieldType.time, points.map(([time]) => time * 1000));
    const numbers = { ...column('Value', FieldType.number, points.map(number), { displayNameFromDS }), labels: metric };
    return { fields: [times, numbers], length: points.length };
  });

/** One frame with a row for each series, as the data source makes it for the format `table`. */
function rows({ refId }, answer) {
  const labels = [...new Set(answer.flatMap(({ metric }) => Object.keys(metric)))].sort();
  const fields = [
    column('Time', FieldType.time, answer.map(({ values }) => values[0][0] * 1000)),
    ...labels.map(label => column(label, FieldType.string, answer.map(({ metric }) => metric[label]))),
    column(`Value #${refId}`, FieldType.number, answer.map(({ values }) => number(values[0]))),
  ];
  return [{ refId, fields, length: answer.length }];
}

/** The settings of a field: those of the panel, and those for its name. */
function settings({ type, fieldConfig: { defaults, overrides } }, field, name) {
  const color = { mode: type === 'timeseries' ? 'palette-classic' : 'thresholds' };
  const config = { color, ...field.config, ...defaults, custom: { ...defaults.custom } };
  const own = overrides.filter(({ matcher }) => matcher.options === name).flatMap(({ properties }) => properties);
  for (const { id, value } of own) {
    const [first, second] = id.split('.');
    if (second) config[first][second] = value;
    else config[first] = value;
  }
  if (config.thresholds) {
    // JSON has no word for the lowest number.
    const steps = config.thresholds.steps.map(level => ({ ...level, value: level.value ?? -Infinity }));
    config.thresholds = { ...config.thresholds, steps };
  }
  return config;
}

/** The frames of a panel, ready to be drawn. `answers` has the series of each of its queries, `picture.step` seconds apart. */
export async function framesOf(panel, answers, picture) {
  const { targets, transformations = [] } = panel;
  const raw = targets.flatMap((target, at) => (target.format === 'table' ? rows : lines)(target, answers[at], picture));
  const frames = await lastValueFrom(transformDataFrame(transformations, raw));
  return frames.map((frame, seriesIndex) => ({
    ...frame,
    fields: frame.fields.map(field => {
      const displayName = getFieldDisplayName(field, frame, frames);
      const config = field.type === FieldType.time ? {} : settings(panel, field, displayName);
      // The library's graph drops display names when it joins frames, and then colours a line by its field's name.
      const made = { ...field, name: displayName, config, state: { displayName, seriesIndex } };
      return { ...made, display: getDisplayProcessor({ field: made, theme, timeZone: 'utc' }) };
    }),
  }));
}
