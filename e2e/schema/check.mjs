// node check.mjs LIBRARY FOLDER: lets TypeScript's compiler compare each dashboard in FOLDER with the types of Grafana's schema. LIBRARY
// is where the packages of `library` are installed.

import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';

const [library, folder] = process.argv.slice(2).map(path => resolve(path));
const ts = createRequire(`${library}/`)('typescript');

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

// As if it lay beside the packages, so that it finds them.
const source = join(library, 'dashboards.ts');
const options = { strict: true, skipLibCheck: true, types: [], lib: ['lib.es2020.d.ts'], moduleResolution: ts.ModuleResolutionKind.Bundler };
const host = ts.createCompilerHost(options);
const { readFile } = host;
host.readFile = path => (path === source ? lines.map(({ text }) => text).join('\n') : readFile(path));
for (const { file, start, messageText } of ts.getPreEmitDiagnostics(ts.createProgram([source], options, host))) {
  const place = lines[file?.getLineAndCharacterOfPosition(start).line]?.place;
  console.error(`${place}: ${ts.flattenDiagnosticMessageText(messageText, '\n')}`);
  process.exitCode = 1;
}
