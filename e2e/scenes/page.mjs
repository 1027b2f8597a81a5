// A dashboard of the chart as Grafana opens it, without drawing it.

import { readFileSync } from 'node:fs';
import { setTimeout as pass } from 'node:timers/promises';

import { ask } from './datasource.mjs';
import { data, runtime, rxjs, scenes } from './grafana.mjs';

/** @typedef {{url: string, labels: Record<string, string>}} Link `labels` are those of its line or row. */

/** Milliseconds in which all variables must have their values. */
const LOAD_LIMIT = 60_000;

/** @type {any[]} */
export const DASHBOARDS = ['overview', 'operator', 'cluster', 'shards', 'members', 'keyspaces'].map(name =>
  JSON.parse(readFileSync(new URL(`../../charts/althing/dashboards/${name}.json`, import.meta.url), 'utf8')),
);

const theme = data.createTheme();

/** @param {any} declared */
function variableOf({ multi, current, ...declared }) {
  if (declared.type === 'datasource') return new scenes.DataSourceVariable({ name: declared.name, pluginId: declared.query });
  return new scenes.QueryVariable({ ...declared, ...current, isMulti: multi, defaultToAll: declared.includeAll });
}

export class Page {
  /** @param {string} url */
  static async open(url) {
    const page = new Page(url);
    await page.#loaded();
    return page;
  }

  /** @param {string} url */
  constructor(url) {
    this.dashboard = DASHBOARDS.find(({ uid }) => url.split('?')[0] === `/d/${uid}`);
    /** @type {any[]} */
    this.panels = this.dashboard.panels.flatMap((/** @type {any} */ panel) => panel.panels ?? [panel]);
    /** @type {any[]} */
    this.variables = this.dashboard.templating.list.map(variableOf);
    this.scene = new scenes.EmbeddedScene({
      $timeRange: new scenes.SceneTimeRange(this.dashboard.time),
      $variables: new scenes.SceneVariableSet({ variables: this.variables }),
      body: new scenes.SceneCanvasText({ text: '' }),
    });
    runtime.locationService.push(url);
    const sync = new scenes.UrlSyncManager();
    sync.initSync(this.scene);
    // All pages share one address bar.
    sync.cleanUp(this.scene);
    this.scene.activate();
  }

  async #loaded() {
    const signal = AbortSignal.timeout(LOAD_LIMIT);
    do await pass(5, null, { signal });
    while (this.variables.some(variable => this.scene.state.$variables.isVariableLoadingOrWaitingToUpdate(variable)));
    const failed = this.variables.find(({ state }) => state.error);
    if (failed) throw new Error(`${failed.state.name}: ${failed.state.error}`);
  }

  async refresh() {
    this.scene.state.$timeRange.onRefresh();
    await this.#loaded();
  }

  /** @returns {Record<string, string>} the value of each variable */
  chosen() {
    return Object.fromEntries(this.variables.map(({ state }) => [state.name, `${state.value}`]));
  }

  /**
   * @param {string} name
   * @returns {string[]}
   */
  choices(name) {
    const { options } = this.variables.find(({ state }) => state.name === name).state;
    return options.map((/** @type {{value: string}} */ { value }) => value);
  }

  /**
   * What a stat shows.
   * @param {string} title
   * @returns {Promise<string>}
   */
  async text(title) {
    const { targets, fieldConfig } = this.panels.find(panel => panel.title === title);
    const [sample] = await ask(this.scene, targets[0].expr);
    const display = data.getDisplayProcessor({ field: { type: 'number', config: fieldConfig.defaults }, theme });
    return display(sample ? Number(sample.value[1]) : null).text;
  }

  /** @returns {Promise<Link[]>} those to dashboards: at the top, and of panels, lines and cells */
  async links() {
    const { tags, includeVars } = this.dashboard.links[0];
    const listed = DASHBOARDS.filter(other => other !== this.dashboard && other.tags.includes(tags[0]));
    const top = listed.map(({ uid }) => ({ url: `/d/${uid}?${includeVars ? '${__all_variables}' : ''}` }));
    const fixed = [...top, ...this.panels.flatMap(({ links }) => links)].filter(({ url }) => url.startsWith('/d/'));
    const links = fixed.map(({ url }) => ({ url: scenes.sceneGraph.interpolate(this.scene, url), labels: {} }));
    for (const panel of this.panels) links.push(...(await this.#dataLinks(panel)));
    return links;
  }

  /**
   * @param {any} panel
   * @returns {Promise<Link[]>}
   */
  async #dataLinks({ type, targets, transformations, fieldConfig: { defaults, overrides } }) {
    /** @type {any[]} */
    const properties = overrides.flatMap((/** @type {any} */ override) => override.properties);
    const [link] = defaults.links ?? properties.find(({ id }) => id === 'links')?.value ?? [];
    if (!link) return [];
    const links = [];
    for (const { metric: labels } of await ask(this.scene, targets[0].expr)) {
      const frame =
        type === 'table'
          ? await rowOf(labels, defaults, transformations.at(-1).options)
          : data.createDataFrame({ fields: [{ name: 'Value', labels, values: [1] }] });
      const __dataContext = { value: { data: [frame], frame, field: frame.fields[0], rowIndex: 0 } };
      links.push({ url: scenes.sceneGraph.interpolate(this.scene, link.url, { __dataContext }), labels });
    }
    return links;
  }
}

/**
 * A row of a table, with the columns' headings and the cells' formatting.
 * @param {Record<string, string>} labels
 * @param {object} config
 * @param {{renameByName: object}} options
 */
async function rowOf(labels, config, { renameByName }) {
  const fields = Object.entries(labels).map(([name, value]) => ({ name, type: 'string', values: [value], config }));
  const rename = data.standardTransformers.renameFieldsTransformer.operator({ renameByName }, { interpolate: String });
  const [frame] = await rxjs.lastValueFrom(rename(rxjs.of([data.createDataFrame({ fields })])));
  for (const field of frame.fields) field.display = data.getDisplayProcessor({ field, theme });
  return frame;
}
