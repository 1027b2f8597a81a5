// node examples.mjs MEMBERS COMPONENT: runs the examples of the cache for the edge, in Node.js and in wasmtime, while a client writes all
// the time and their connections break. Then it measures the cache. MEMBERS is JSON with the URLs of each member.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { setTimeout as pass } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

import { randomFrom, realMember, startProxy } from '../../playground/edge/testing.js';

const CUTS = 100;
/** After one of so many cuts, new connections break at once too, for so many milliseconds. */
const OUTAGE_EVERY = 10;
const OUTAGE = 300;
/** Flags, and how many of them one transaction changes. */
const FLAGS = 20;
const CHANGED = 3;
/** Milliseconds between two writes. */
const INTERVAL = 10;
/** Milliseconds that an example may take. Most of it is for wasmtime, which first compiles the component. */
const LIMIT = 900_000;

const [members, component] = process.argv.slice(2);
const urls = JSON.parse(members).map(member => member.client);
/** The examples follow one member, and the client writes at another one. */
const [followed, written] = urls.map(realMember);
const pathOf = name => fileURLToPath(new URL(`../../playground/edge/${name}`, import.meta.url));

/** Changes flags until the signal, and counts that in `writes`. */
async function keepWriting(prefix, writes, signal) {
  const random = randomFrom(1);
  const change = () => [`${prefix}${Math.floor(random() * FLAGS)}`, random() < 0.2 ? undefined : `ü${writes.count}`];
  while (!signal.aborted) {
    writes.revision = await written.write([...new Map(Array.from({ length: CHANGED }, change))]);
    writes.count += 1;
    await pass(INTERVAL);
  }
}

/** Cuts the connection of an example whenever it has caught up. Each line that it prints must be true at its revision. */
async function check(name, program, ...words) {
  const prefix = `${name}/`;
  const proxy = await startProxy(followed.host, followed.port, () => 1, 0);
  const example = spawn(program, [...words, proxy.endpoint, prefix], { stdio: ['ignore', 'pipe', 'inherit'], timeout: LIMIT });
  const [said, writes, end] = [[], { count: 0, revision: 0 }, new AbortController()];
  let [cuts, cutAt, writing] = [0, 0];
  for await (const line of createInterface(example.stdout)) {
    said.push(JSON.parse(line));
    writing ??= keepWriting(prefix, writes, end.signal);
    // One write may have been under way at the cut. A later one has come over a new connection.
    if (said.at(-1).revision <= cutAt + 1) continue;
    if (cuts === CUTS) break;
    if (proxy.cutAll() > 0) cuts += 1;
    cutAt = writes.revision;
    if (cuts % OUTAGE_EVERY > 0) continue;
    proxy.isDown = true;
    setTimeout(() => { proxy.isDown = false; }, OUTAGE);
  }
  end.abort();
  example.kill();
  proxy.close();
  await writing;
  assert.equal(cuts, CUTS, `the example for ${name} has ended early`);
  for (const { revision, flags } of said) {
    assert.deepEqual(new Map(Object.entries(flags)), await written.stateAt(revision, prefix), `${name}, revision ${revision}`);
  }
  console.log(`${name}: ${cuts} cuts beside ${writes.count} transactions; all ${said.length} states that it named were true`);
}

await check('node', process.execPath, pathOf('examples/flags.js'));
await check('wasmtime', 'python3', pathOf('examples/flags.py'), component);
execFileSync(process.execPath, [pathOf('bench.js'), urls[0]], { stdio: 'inherit' });
