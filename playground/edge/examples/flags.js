// Follows feature flags in Node.js: `node flags.js http://127.0.0.1:2379`.

import { open } from '../cache.js';

const [endpoint, prefix = 'flags/'] = process.argv.slice(2);
const cache = await open({ endpoint, prefix });

function show() {
  console.log(JSON.stringify({ revision: cache.revision, age: cache.age(), flags: Object.fromEntries(cache.entries()) }));
}

show();
cache.on('change', show);
