// Asks Prometheus what Grafana would ask for a dashboard.

/** Points of a line. More would not be seen in a panel of some hundred pixels. */
const POINTS = 120;

/** Asks the Prometheus at `url` for a dashboard, with the time and the variables of a recording. */
export function asker(url, { from, to, variables }, { templating }) {
  const all = Object.fromEntries(templating.list.filter(({ multi }) => multi).map(({ name, allValue }) => [name, allValue]));
  const finest = Math.ceil((to - from) / POINTS);

  /** The series of a query, each with its labels as `metric`, and pairs of time and value as `values`. */
  async function ask({ expr, instant }, step) {
    const known = { ...variables, ...all, __interval: `${step}s`, __range: `${to - from}s` };
    const query = expr.replace(/\$(\w+)/g, (_, name) => known[name]);
    const [path, times] = instant ? ['query', { time: to }] : ['query_range', { start: from, end: to, step }];
    const answer = await fetch(`${url}/api/v1/${path}`, { method: 'POST', body: new URLSearchParams({ query, ...times }) });
    const { data, error } = await answer.json();
    if (error) throw new Error(`Prometheus refuses ${query}: ${error}`);
    return data.result.map(({ metric, value, values }) => ({ metric, values: values ?? [value] }));
  }

  /** For each query of a panel its series. Only a graph that says why may have none. */
  async function panel({ title, type, fieldConfig, targets = [] }) {
    const answers = await Promise.all(targets.map(target => ask(target, finest)));
    const empty = targets.find((_, at) => answers[at].length === 0);
    const saysWhy = type === 'timeseries' && fieldConfig.defaults.noValue;
    if (empty && !saysWhy) throw new Error(`the panel "${title}" has no data for ${empty.expr}`);
    return answers;
  }

  /** The events of a mark, each as its first and its last second. Grafana joins points that follow each other. */
  async function mark({ name, expr, step: least, iconColor }) {
    const step = Math.max(finest, Number.parseInt(least, 10));
    const events = [];
    for (const { values } of await ask({ expr }, step)) {
      values.forEach(([time], at) => {
        if (time - values[at - 1]?.[0] <= step) events.at(-1)[1] = time;
        else events.push([time, time]);
      });
    }
    if (events.length === 0) throw new Error(`the mark "${name}" finds no event, and a recording has some of each kind`);
    return { name, colour: iconColor, events };
  }

  return { panel, mark, step: finest };
}
