// Loads Grafana's packages into Node.js. ALTHING_SCENES names the folder in which those of `library` are installed.

import { createRequire } from 'node:module';
import { join } from 'node:path';

const library = process.env.ALTHING_SCENES ?? '';
const fromLibrary = createRequire(join(library, 'package.json'));

/** Defines what the packages expect of a browser while they load. */
function emulateBrowser() {
  const { JSDOM } = fromLibrary('jsdom');
  const { window } = new JSDOM('', { url: 'http://localhost/', pretendToBeVisual: true });
  window.grafanaBootData = { settings: {}, user: {} };
  window.matchMedia = () => new window.EventTarget();
  window.IntersectionObserver = window.ResizeObserver = class {};
  window.HTMLCanvasElement.prototype.getContext = () => ({});
  // jsdom refuses Node's own events.
  globalThis.Event = window.Event;
  globalThis.CustomEvent = window.CustomEvent;
  for (const name of Object.getOwnPropertyNames(window).filter(name => !(name in globalThis))) {
    Reflect.set(globalThis, name, window[name]);
  }
}

/**
 * Bundled, because the packages import style sheets.
 * @returns {{scenes: any, data: any, runtime: any, rxjs: any}}
 */
function load() {
  const contents = `module.exports = {
    scenes: require('@grafana/scenes'), data: require('@grafana/data'), runtime: require('@grafana/runtime'), rxjs: require('rxjs'),
  }`;
  const { outputFiles } = fromLibrary('esbuild').buildSync({
    stdin: { contents, resolveDir: library },
    bundle: true,
    write: false,
    platform: 'node',
    loader: { '.css': 'empty', '.svg': 'empty', '.ttf': 'empty' },
    logLevel: 'error',
  });
  emulateBrowser();
  return new Function('require', 'module', `${outputFiles[0].text}\nreturn module.exports;`)(fromLibrary, {});
}

export const { scenes, data, runtime, rxjs } = load();
