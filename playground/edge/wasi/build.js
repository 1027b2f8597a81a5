// Builds the component: `node build.js FILE`.

import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

import { _addPreopen } from '@bytecodealliance/preview2-shim/filesystem';

/** The interfaces of WASI, which `cache.wit` imports. */
const WASI = 'wasi/node_modules/@bytecodealliance/jco/lib/wit/builtin/0.2.12';

const file = resolve(process.argv[2]);
// The engine finds only modules below the working folder, and `component.js` imports `../cache.js`.
process.chdir(fileURLToPath(new URL('..', import.meta.url)));
const wit = mkdtempSync(join(tmpdir(), 'althing-wit-'));
cpSync('wasi/cache.wit', join(wit, 'cache.wit'));
cpSync(WASI, join(wit, 'deps'), { recursive: true });
// A part of componentize-js is WebAssembly itself, and sees only folders that are opened for it.
_addPreopen(wit, wit);
const { componentize } = await import('@bytecodealliance/componentize-js');
const { component } = await componentize({
  sourcePath: resolve('wasi/component.js'),
  witPath: wit,
  // The component sends requests, and serves none.
  disableFeatures: ['fetch-event'],
});
rmSync(wit, { recursive: true });
writeFileSync(file, component);
console.log(`${file} has ${component.length} bytes.`);
