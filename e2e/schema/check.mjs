// node check.mjs LIBRARY FOLDER: lets TypeScript's compiler compare each dashboard in FOLDER with the types of Grafana's schema. LIBRARY
// is where the packages of `library` are installed.

import { spawnSync } from 'node:child_process';
import { mkdtempDisposableSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';

const [library, folder] = process.argv.slice(2).map(path => resolve(path));

const KINDS = ['timeseries', 'stat', 'table', 'heatmap'];
const TYPES = `
import type * as schema from '@grafana/schema';
${KINDS.map(kind => `import type * as ${kind} from './node_modules/@grafana/schema/dist/types/raw/composable/${kind}/panelcfg/x/types.gen';`).join('\n')}
// JSON has the values of enums. Grafana has a default for each field that is left out.
type Json<T> = T extends string ? \`\${T}\` : T extends object ? { [Name in keyof T]?: Json<T[Name]> } : T;
// The fields of a mark that belong to the data source for Prometheus.
type Mark = schema.AnnotationQuery & { expr: string; step: string; titleFormat: string; textFormat: string; useValueForTime: boolean };
type Dashboard = Omit<schema.Dashboard, 'annotations'> & { annotations: { list: Mark[] } };
type Settings<Custom> = Omit<schema.FieldConfig, 'custom'> & { custom: Custom };
`;

/** What is set for one line or column, in the form of the settings for all. */
const asSettings = ({ id, value }) => id.split('.').reduceRight((inner, name) => ({ [name]: inner }), value);

/** The parts of a dashboard, each with its type. The schema of a dashboard leaves open what depends on the kind of a panel. */
function* parts(dashboard) {
  yield ['the dashboard', 'Dashboard', dashboard];
  const panels = dashboard.panels.flatMap(panel => (panel.type === 'row' ? panel.panels : [panel]));
  for (const { title, type, options, fieldConfig } of panels) {
    yield [title, `${type}.Options`, options];
    for (const settings of [fieldConfig.defaults, ...fieldConfig.overrides.flatMap(({ properties }) => properties.map(asSettings))]) {
      yield [title, `Settings<${type === 'stat' ? 'never' : `${type}.FieldConfig`}>`, settings];
    }
  }
}

const lines = TYPES.split('\n').map(text => ({ text, place: 'the types' }));
for (const file of readdirSync(folder)) {
  for (const [title, type, value] of parts(JSON.parse(readFileSync(join(folder, file), 'utf8')))) {
    lines.push({ text: `(${JSON.stringify(value)}) satisfies Json<${type}>;`, place: `${file}, ${title}` });
  }
}

// The source lies beside the packages, so that it finds them.
using scratch = mkdtempDisposableSync(join(tmpdir(), 'althing-schema-'));
symlinkSync(join(library, 'node_modules'), join(scratch.path, 'node_modules'));
writeFileSync(join(scratch.path, 'dashboards.ts'), lines.map(({ text }) => text).join('\n'));
const options = ['--noEmit', '--strict', '--skipLibCheck', '--lib', 'es2020', '--module', 'preserve', '--pretty', 'false'];
const tsc = spawnSync(join(library, 'node_modules/.bin/tsc'), [...options, 'dashboards.ts'], { cwd: scratch.path, encoding: 'utf8' });
if (tsc.status !== 0) {
  const printed = tsc.error?.message ?? tsc.stdout + tsc.stderr;
  console.error(printed.replaceAll(/^dashboards\.ts\((\d+),\d+\): error TS\d+/gm, (_, line) => lines[line - 1].place));
  process.exitCode = 1;
}
