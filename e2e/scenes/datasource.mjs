// Takes the place of Grafana's data source for Prometheus, whose queries need a Grafana server. ALTHING_PROMETHEUS is the URL to ask.

import { runtime, scenes } from './grafana.mjs';

/** @typedef {{metric: Record<string, string>, value: [number, string]}} Sample */

/**
 * The samples of a query at the end of a scene's time range.
 * @param {object} scene
 * @param {string} expr
 * @returns {Promise<Sample[]>}
 */
export async function ask(scene, expr) {
  const { from, to } = scenes.sceneGraph.getTimeRange(scene).state.value;
  const times = { __range: { value: `${to.unix() - from.unix()}s` }, __interval: { value: '1m' }, __rate_interval: { value: '4m' } };
  const alternatives = (/** @type {string | string[]} */ value) => [value].flat().join('|');
  const query = scenes.sceneGraph.interpolate(scene, expr, times, alternatives);
  const body = new URLSearchParams({ query, time: to.unix() });
  const response = await fetch(`${process.env.ALTHING_PROMETHEUS}/api/v1/query`, { method: 'POST', body });
  const { data, error } = await response.json();
  if (error) throw new Error(`Prometheus refuses ${query}: ${error}`);
  return data.result;
}

/**
 * The lines from which a variable's regular expression takes its values.
 * @param {{query: string}} target
 * @param {{scopedVars: {__sceneObject: {value: object}}}} request
 */
async function metricFindQuery({ query }, { scopedVars }) {
  const samples = await ask(scopedVars.__sceneObject.value.valueOf(), query.replace(/^query_result/, ''));
  return samples.map(({ metric, value: [time, value] }) => {
    const labels = Object.entries(metric).map(([name, text]) => `${name}="${text}"`);
    return { text: `{${labels}} ${value} ${time * 1000}` };
  });
}

const sources = ['first', 'second'].map(uid => ({ uid, name: uid, type: 'prometheus', meta: { id: 'prometheus' } }));
runtime.setDataSourceSrv({ get: async () => ({ metricFindQuery }), getList: () => sources });
