// What the cache saves: `node bench.js http://127.0.0.1:2379`. Prints reads a second and bytes over the wire, from the cache and
// by asking the cluster each time. It writes keys that begin with `edge-bench/`, and deletes them at the end.

import { open } from './cache.js';
import { base64, realMember, startProxy, until } from './testing.js';

const PREFIX = 'edge-bench/';
const KEYS = 1000;
const VALUE = 'x'.repeat(100);
/** Milliseconds of each measurement. */
const TIME = 2000;
/** Local reads between two looks at the clock. */
const BATCH = 10_000;
/** Keys that one transaction writes, and changes that are measured. */
const CHANGES = 100;
/** Milliseconds between two refreshes of an idle cache, and how many are measured. */
const REFRESH = 200;
const REFRESHES = 10;

const member = realMember(process.argv[2] ?? 'http://127.0.0.1:2379');
const proxy = await startProxy(member.host, member.port, () => 1, 0);
const options = { endpoint: proxy.endpoint, prefix: PREFIX };
const keyOf = number => `${PREFIX}${number % KEYS}`;
const show = number => Math.round(number).toLocaleString('en');

/** The bytes that pass the proxy during some work, both ways and with HTTP's headers. */
async function bytesOf(work) {
  const before = proxy.bytes;
  await work();
  return proxy.bytes - before;
}

/** Reads for some time. `read` gets the number of its first read, and returns how many it has done. */
async function measure(name, read) {
  const began = performance.now();
  let reads = 0;
  const bytes = await bytesOf(async () => {
    while (performance.now() - began < TIME) reads += await read(reads);
  });
  const rate = (reads / (performance.now() - began)) * 1000;
  console.log(`${name}: ${show(rate)} reads a second, ${show(bytes / reads)} bytes each`);
}

for (let first = 0; first < KEYS; first += CHANGES) {
  await member.write(Array.from({ length: CHANGES }, (_, at) => [keyOf(first + at), VALUE]));
}
let cache;
const opening = await bytesOf(async () => {
  cache = await open(options);
});
console.log(`to open the cache: ${show(opening)} bytes for ${show(KEYS)} keys with values of ${VALUE.length} bytes`);
await measure('from the cache', first => {
  for (let number = first; number < first + BATCH; number += 1) {
    if (cache.get(keyOf(number)) !== VALUE) throw new Error('a value is wrong');
  }
  return BATCH;
});
async function change(number) {
  const revision = await member.write([[keyOf(number), VALUE]]);
  await until(() => cache.revision >= revision);
}
// The watch is open after this one.
await change(0);
const changing = await bytesOf(async () => {
  for (let number = 0; number < CHANGES; number += 1) await change(number);
});
console.log(`to follow a change: ${show(changing / CHANGES)} bytes`);
cache.close();

let requests = 0;
const counted = (...request) => {
  requests += 1;
  return fetch(...request);
};
cache = await open({ ...options, refresh: REFRESH }, { fetch: counted });
const first = requests;
// A refresh is a read and a watch.
const idle = await bytesOf(() => until(() => requests >= first + 2 * REFRESHES));
console.log(`to refresh an idle cache: ${show(idle / REFRESHES)} bytes`);
cache.close();

const far = realMember(proxy.endpoint);
await measure('from the cluster, one request after another', async number => {
  await far.call('range', { key: base64(keyOf(number)) });
  return 1;
});
await member.call('deleterange', { key: base64(PREFIX), range_end: base64('edge-bench0') });
proxy.close();
