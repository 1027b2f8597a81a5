// The kinds of panels, made of Grafana's components. Each gets the panel, its frames, its size, and the picture that it is part of.

import { dateTime, formattedValueToString, getValueFormat } from '@grafana/data';
import { BigValue, Table, TimeSeries } from '@grafana/ui';

import { theme } from './frames.js';

/** Opacity of the time that an event lasts. */
const SHADE = 0.08;
/** Seconds between two labels of the time axis. For a recording of minutes, Grafana would write a single one. */
const TICK = 120;
/** Seconds before the end in which a label would be cut off. */
const EDGE = 30;

const ticks = ({ from, to }) => Array.from({ length: Math.floor((to - EDGE) / TICK) - Math.floor(from / TICK) }, (_, at) => (Math.floor(from / TICK) + at + 1) * TICK);
/** Hour and minute of so many seconds since 1970. */
export const clock = seconds => dateTime(seconds * 1000).format('HH:mm');

/** Draws events as Grafana does: dashed lines, a triangle below, and a shade for those that last. */
function mark(plot, marks) {
  const { ctx, bbox } = plot;
  const bottom = bbox.top + bbox.height;
  ctx.save();
  ctx.lineWidth = 1;
  ctx.setLineDash([4, 4]);
  for (const { colour, events } of marks) {
    ctx.strokeStyle = ctx.fillStyle = theme.visualization.getColorByName(colour);
    for (const event of events) {
      const [first, last] = event.map(time => Math.round(plot.valToPos(time * 1000, 'x', true)) + 0.5);
      ctx.stroke(new Path2D(`M${first} ${bbox.top}V${bottom}M${last} ${bbox.top}V${bottom}`));
      ctx.fill(new Path2D(first === last ? `M${first} ${bottom}l4 5h-8z` : `M${first} ${bottom}H${last}v4H${first}z`));
      ctx.globalAlpha = SHADE;
      ctx.fillRect(first, bbox.top, last - first, bbox.height);
      ctx.globalAlpha = 1;
    }
  }
  ctx.restore();
}

function Graph({ panel, frames, width, height, picture }) {
  if (frames.length === 0) {
    const style = { width, height, display: 'grid', placeItems: 'center', color: theme.colors.text.secondary };
    return <div style={style}>{panel.fieldConfig.defaults.noValue}</div>;
  }
  const [from, to] = [dateTime(picture.from * 1000), dateTime(picture.to * 1000)];
  const range = { from, to, raw: { from, to } };
  return (
    <TimeSeries frames={frames} timeRange={range} timeZone="utc" width={width} height={height} legend={panel.options.legend}>
      {builder => {
        builder.addHook('drawAxes', plot => mark(plot, picture.marks));
        const times = ticks(picture);
        Object.assign(builder.axes.xutc.props, { splits: () => times.map(time => time * 1000), values: () => times.map(clock) });
        return null;
      }}
    </TimeSeries>
  );
}

function Stat({ panel, frames, width, height }) {
  const field = frames[0].fields[1];
  const { colorMode, graphMode, text } = panel.options;
  return <BigValue value={field.display(field.values[0])} {...{ width, height, theme, colorMode, graphMode, text }} textMode="value" justifyMode="center" />;
}

function Rows({ panel, frames, width, height }) {
  if (frames.length !== 1) throw new Error(`the queries of "${panel.title}" do not merge into one table`);
  return <Table data={frames[0]} width={width} height={height} columnMinWidth={60} initialSortBy={panel.options.sortBy} />;
}

/** Grafana's library has no heatmap, so this one is ours. */
function Heatmap({ panel, frames, width, height, picture: { from, to, step } }) {
  const limit = ({ fields }) => Number(fields[1].labels.le.replace('Inf', 'Infinity'));
  const buckets = [...frames].sort((one, other) => limit(one) - limit(other));
  const times = buckets[0].fields[0].values;
  const upTo = buckets.map(({ fields }) => fields[1].values);
  // A bucket counts all below its limit.
  const counts = upTo.map((bucket, at) => bucket.map((count, column) => count - (upTo[at - 1]?.[column] ?? 0)));
  const most = Math.max(...counts.flat());
  const [left, below] = [62, 22];
  const [plotWidth, rowHeight] = [width - left, (height - below) / counts.length];
  const x = time => left + (plotWidth * (time - from)) / (to - from + step);
  const rowsPerLabel = Math.ceil(20 / rowHeight);
  const label = bucket => (limit(bucket) === Infinity ? '+Inf' : formattedValueToString(getValueFormat(panel.options.yAxis.unit)(limit(bucket))));
  return (
    <svg width={width} height={height} fontSize={12} fill={theme.colors.text.primary}>
      {counts.map((row, at) => (
        <g key={at} transform={`translate(0 ${height - below - (at + 1) * rowHeight})`}>
          <text x={left - 6} y={rowHeight / 2 + 4} textAnchor="end">
            {at % rowsPerLabel === 0 && label(buckets[at])}
          </text>
          <g fill={theme.visualization.getColorByName('orange')} shapeRendering="crispEdges">
            {row.map((count, column) => (
              <rect
                key={column}
                x={x(times[column] / 1000)}
                width={x(from + step) - left}
                height={rowHeight - 1}
                opacity={count > 1e-9 ? 0.2 + Math.round((8 * count) / most) / 10 : 0}
              />
            ))}
          </g>
        </g>
      ))}
      {ticks({ from, to }).map(time => (
        <text key={time} x={x(time)} y={height - 4} textAnchor="middle">
          {clock(time)}
        </text>
      ))}
    </svg>
  );
}

export const KINDS = { timeseries: Graph, stat: Stat, table: Rows, heatmap: Heatmap };
