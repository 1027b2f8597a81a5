// node draw.mjs BROWSER FOLDER LIBRARY VIEW PROMETHEUS: draws each dashboard of the chart as FOLDER/NAME.png, in headless Chromium.
// BROWSER and LIBRARY are where the packages of `library` in `../browser` and here are installed. VIEW is the file with the time and
// the variables of a recording, and PROMETHEUS the URL of the server that has its data.

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, join, resolve } from 'node:path';
import { setTimeout as pass } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

import { fileOf, openPage, subjects, until, withBrowser } from '../browser/chromium.mjs';
import { shrink } from '../browser/shrink.mjs';
import { asker } from './answers.mjs';
import { views, WIDTH } from './layout.mjs';

const HERE = fileURLToPath(new URL('.', import.meta.url));
const DASHBOARDS = join(HERE, '../../charts/althing/dashboards');
/** Where the page seems to come from. No server is asked, and the browser trusts this address like one with TLS. */
const ADDRESS = 'http://localhost/';
/** Where the library asks for its icons. */
const ICONS = '/public/build/img/icons/';
/** Its fonts by the names that it asks for. They are not in its package. */
const FONTS = { 'Inter-Regular.woff2': '400-normal', 'Inter-Medium.woff2': '500-normal', 'Inter-Italic.woff2': '400-italic' };
/** Milliseconds in which the browser must have read the library. It is large, and the machine may be busy. */
const LOAD_LIMIT = 180_000;
/** A picture is done when it is the same after so many milliseconds. React shows what it has loaded later at shorter intervals. */
const REST = 1_000;

const packages = resolve(subjects[0], 'node_modules');
const recording = JSON.parse(readFileSync(subjects[1], 'utf8'));

/** The script and the styles of the page, by their paths there. */
async function bundle() {
  const require = createRequire(`${packages}/`);
  const { build } = require('esbuild');
  // As modules, Grafana's packages import the defaults of others in a way that only webpack resolves as they expect.
  const asCommonJs = {
    name: 'as CommonJS',
    setup: ({ onResolve }) => onResolve({ filter: /^@grafana\/(ui|data)(\/|$)/ }, ({ path }) => ({ path: require.resolve(path) })),
  };
  const asData = ['.svg', '.png', '.gif', '.jpg', '.ttf', '.eot', '.woff', '.woff2'];
  const { outputFiles } = await build({
    entryPoints: [join(HERE, 'page.jsx')],
    nodePaths: [packages],
    plugins: [asCommonJs],
    outfile: '/page.js',
    write: false,
    bundle: true,
    minify: true,
    format: 'esm',
    jsx: 'automatic',
    define: { 'process.env.NODE_ENV': '"production"', global: 'window' },
    loader: Object.fromEntries(asData.map(ending => [ending, 'dataurl'])),
    logLevel: 'error',
  });
  return Object.fromEntries(outputFiles.map(({ path, contents }) => [path, Buffer.from(contents)]));
}

/** The library looks for Grafana's settings, and for a process as Node.js has it. */
const HTML = `<!doctype html><html lang="en"><head><meta charset="utf-8"><link rel="icon" href="data:,"><link rel="stylesheet" href="/page.css"></head>
<body style="margin: 0"><div id="root"></div><script>
window.process = { env: {} };
window.grafanaBootData = { settings: { featureToggles: {} }, user: {} };
</script><script type="module" src="/page.js"></script></body></html>`;

/** A page that has loaded the library. */
async function open(browser) {
  const files = await bundle();
  const answers = {
    '/': ['text/html', HTML],
    '/page.js': ['text/javascript', files['/page.js']],
    '/page.css': ['text/css', files['/page.css']],
  };
  const page = await openPage(browser, { locale: 'en-US', timezoneId: 'UTC' });
  await page.route('**/*', route => {
    const { pathname } = new URL(route.request().url());
    const icon = join(packages, '@grafana/ui/dist/public/img/icons', pathname.slice(ICONS.length));
    if (pathname.startsWith(ICONS) && existsSync(icon)) return route.fulfill({ path: icon });
    const font = FONTS[basename(pathname)];
    if (font) return route.fulfill({ path: join(packages, `@fontsource/inter/files/inter-latin-${font}.woff2`) });
    const [contentType, body] = answers[pathname] ?? [];
    return body === undefined ? route.fulfill({ status: 404 }) : route.fulfill({ contentType, body });
  });
  await page.goto(ADDRESS, { timeout: LOAD_LIMIT });
  return page;
}

/** The page as a picture, once it no longer changes. */
const atRest = page =>
  until('the page comes to rest', async () => {
    await pass(REST);
    const before = await page.screenshot({ animations: 'disabled' });
    await pass(REST);
    const now = await page.screenshot({ animations: 'disabled' });
    return now.equals(before) && now;
  });

async function draw(browser) {
  const page = await open(browser);
  for (const json of readdirSync(DASHBOARDS)) {
    const dashboard = JSON.parse(readFileSync(join(DASHBOARDS, json), 'utf8'));
    const ask = asker(subjects[2], recording, dashboard);
    const marks = await Promise.all(dashboard.annotations.list.map(ask.mark));
    for (const [ending, view] of Object.entries(views(dashboard))) {
      for (const place of view.placed) place.answers = await ask.panel(place.panel);
      await page.setViewportSize({ width: WIDTH, height: view.height });
      const picture = JSON.stringify({ ...recording, ...view, step: ask.step, dashboard, marks });
      await page.evaluate(text => window.draw(JSON.parse(text)), picture);
      const file = fileOf(json.replace('.json', ending));
      writeFileSync(file, await atRest(page));
      shrink(file);
      console.log(file);
    }
  }
}

await withBrowser(draw);
