// What the tests of the cache share: a member in memory, connections that break, and a check of everything the cache says.

import assert from 'node:assert/strict';
import http from 'node:http';
import net from 'node:net';

import { open } from './cache.js';

/** Numbers from 0 to 1 that follow from a seed (mulberry32). */
export function randomFrom(seed) {
  let state = seed;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}

export const base64 = text => Buffer.from(text).toString('base64');
export const plain = text => Buffer.from(text ?? '', 'base64').toString();

async function listen(server) {
  await new Promise(resolve => server.listen(0, '127.0.0.1', resolve));
  return server.address().port;
}

/**
 * Passes connections on to a member. Each breaks after a random number of bytes from there, `cutsMax` times in all. After
 * `goDown()` all are refused, until `isDown` is false again. `bytes` counts what passes, both ways.
 */
export async function startProxy(host, port, random, cutsMax) {
  const clients = new Set();
  const proxy = { cuts: 0, isDown: false, bytes: 0 };
  const server = net.createServer(client => {
    if (proxy.isDown) return client.destroy();
    clients.add(client);
    const member = net.connect(port, host);
    // From one byte to some hundred KiB, so that small and large answers are cut.
    let left = 2 ** (18 * random());
    client.on('error', () => {}).on('close', () => {
      clients.delete(client);
      member.destroy();
    });
    member.on('error', () => {}).on('close', () => client.end());
    client.on('data', data => {
      proxy.bytes += data.length;
      member.write(data);
    });
    member.on('data', data => {
      proxy.bytes += data.length;
      left -= data.length;
      if (left > 0 || proxy.cuts >= cutsMax) {
        client.write(data);
      } else if (!client.writableEnded) {
        proxy.cuts += 1;
        // The client gets what comes before the cut.
        client.end(data.subarray(0, data.length + left), () => client.destroy());
      }
    });
  });
  proxy.endpoint = `http://127.0.0.1:${await listen(server)}`;
  /** Breaks the connections that are open, and returns how many. */
  proxy.cutAll = () => {
    const alive = [...clients].filter(client => !client.destroyed);
    alive.forEach(client => client.destroy());
    return alive.length;
  };
  proxy.goDown = () => {
    proxy.isDown = true;
    proxy.cutAll();
  };
  proxy.close = () => {
    proxy.goDown();
    server.close();
  };
  return proxy;
}

/**
 * A member with a keyspace in memory. It answers ranges and watches as the JSON gateway does, and splits the responses of
 * watches at random. A test writes by `write`, and asks `stateAt` what the keyspace was.
 */
export async function startMember(random) {
  const states = [new Map(), new Map()];
  /** The changes of each revision, with their keys as text. */
  const history = [[], []];
  const watches = new Set();
  let compacted = 0;
  const header = () => ({ cluster_id: '12', revision: String(states.length - 1) });
  /** Of some pairs with keys, those that a request means. */
  function within(pairs, request) {
    const [first, end] = [plain(request.key), plain(request.range_end)];
    return [...pairs].filter(([key]) => key >= first && key < end);
  }

  function range(request) {
    const revision = request.revision || states.length - 1;
    if (revision < compacted) return { error: 'compacted', message: 'compacted', code: 11, details: [] };
    const all = within(states[revision], request).sort(([one], [other]) => (one < other ? -1 : 1));
    if (request.sort_target === 'MOD') all.sort(([, one], [, other]) => other.mod_revision - one.mod_revision);
    const kvs = all.slice(0, request.limit).map(([, kv]) => kv);
    return { header: header(), kvs, count: String(all.length), more: all.length > kvs.length || undefined };
  }

  function send(watch) {
    for (; watch.next < states.length; watch.next += 1) {
      const events = within(history[watch.next], watch).map(([, event]) => event);
      while (events.length > 0) {
        const part = events.splice(0, 1 + Math.floor(random() * KEYS_OF_A_WRITE));
        const result = { header: header(), events: part, fragment: events.length > 0 || undefined };
        watch.response.write(`${JSON.stringify({ result })}\n`);
      }
    }
  }

  function watch(requests, response) {
    const { create_request: created } = JSON.parse(requests.slice(0, requests.indexOf('{"progress_request"')));
    const say = result => response.write(`${JSON.stringify({ result: { header: header(), ...result } })}\n`);
    say({ created: true });
    if (created.start_revision < compacted) {
      return say({ header: { cluster_id: '12' }, canceled: true, compact_revision: String(compacted) });
    }
    const own = { ...created, next: created.start_revision, response };
    send(own);
    say({ watch_id: '-1' });
    watches.add(own);
    response.on('close', () => watches.delete(own));
  }

  const server = http.createServer(async (request, response) => {
    let body = '';
    for await (const data of request) body += data;
    response.setHeader('content-type', 'application/json');
    if (request.url === '/v3/watch') {
      watch(body, response);
    } else {
      response.end(JSON.stringify(range(JSON.parse(body))));
    }
  });
  const port = await listen(server);
  return {
    port,
    /** Puts keys with their values at one revision. Without a value, a key is deleted. */
    async write(changes) {
      const state = new Map(states.at(-1));
      const revision = states.length;
      const events = [];
      for (const [key, value] of changes) {
        const kv = { key: base64(key), mod_revision: String(revision) };
        if (value === undefined) {
          if (state.delete(key)) events.push([key, { type: 'DELETE', kv }]);
        } else {
          state.set(key, { ...kv, value: base64(value) });
          events.push([key, { kv: state.get(key) }]);
        }
      }
      states.push(state);
      history.push(events);
      watches.forEach(send);
      // The connections have their turn.
      await new Promise(setImmediate);
      return revision;
    },
    async compact(revision) {
      compacted = revision;
    },
    async stateAt(revision, prefix) {
      return new Map([...states[revision]].filter(([key]) => key.startsWith(prefix)).map(([key, kv]) => [key, plain(kv.value)]));
    },
    close() {
      server.closeAllConnections();
      server.close();
    },
  };
}

/** A real member at a URL, with the functions of `startMember`. `call` sends any request of the service KV. */
export function realMember(url) {
  const { hostname: host, port } = new URL(url);
  async function call(path, request) {
    const response = await fetch(`${url}/v3/kv/${path}`, { method: 'POST', body: JSON.stringify(request) });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return response.json();
  }
  return {
    host,
    port,
    call,
    async write(changes) {
      const success = changes.map(([text, value]) => {
        const key = base64(text);
        return value === undefined ? { request_delete_range: { key } } : { request_put: { key, value: base64(value) } };
      });
      return Number((await call('txn', { success })).header.revision);
    },
    compact: revision => call('compaction', { revision }),
    async stateAt(revision, prefix) {
      // Not by the range that the cache works out for the prefix: that is checked too.
      const { kvs = [] } = await call('range', { key: base64('\0'), range_end: base64('\0'), revision });
      return new Map(kvs.map(({ key, value }) => [plain(key), plain(value)]).filter(([key]) => key.startsWith(prefix)));
    },
  };
}

/** Waits until something is so. The test's own time limit ends this if it never is. */
export async function until(isSo) {
  while (!isSo()) await new Promise(resolve => setTimeout(resolve, 1));
}

/** Keys below the prefix: more than one page of a list has. */
const KEYS = 1200;

/** Keys that one write changes, most of them below the prefix. */
const KEYS_OF_A_WRITE = 100;

/** Revisions that the cache may be behind while the next key is written. */
const BEHIND_MAX = 5;

/**
 * Follows a prefix while it changes all the time and the connection to the member breaks again and again. Then it is cut off
 * until what it needs is compacted. Everything that the cache has said must be the state at the revision that it named.
 */
export async function checkThroughCuts({ host, port, write, compact, stateAt }, random, cuts) {
  const prefix = 'edge/é/';
  const draw = most => Math.floor(random() * most);
  const change = () => {
    const key = `${draw(10) > 0 ? prefix : 'edge/f/'}${draw(KEYS)}`;
    return [key, draw(4) > 0 ? `ü${draw(1000)}` : undefined];
  };
  // A transaction may change each key once.
  const writeSome = () => write([...new Map(Array.from({ length: KEYS_OF_A_WRITE }, change))]);
  for (let first = 0; first < KEYS; first += 100) {
    await write(Array.from({ length: 100 }, (_, at) => [`${prefix}${first + at}`, 'first']));
  }

  const proxy = await startProxy(host, port, random, cuts);
  let cache;
  while (!cache) {
    // It gives up after some tries.
    cache = await open({ endpoint: proxy.endpoint, prefix, refresh: 1000 }, { random: () => 0 }).catch(() => undefined);
  }
  const said = new Map();
  const copy = new Map(cache.entries());
  const look = () => said.set(cache.revision, new Map(cache.entries()));
  cache.on('change', changes => {
    for (const { key, value } of changes) {
      assert.notEqual(copy.get(key), value, `${key} has not changed`);
      if (value === undefined) copy.delete(key);
      else copy.set(key, value);
    }
    assert.deepEqual(copy, new Map(cache.entries()));
    look();
  });
  look();
  let last = 0;
  while (proxy.cuts < cuts) {
    last = await writeSome();
    await until(() => cache.revision >= last - BEHIND_MAX);
  }
  await until(() => cache.revision >= last);
  for (const [revision, entries] of said) assert.deepEqual(entries, await stateAt(revision, prefix), `revision ${revision}`);

  const before = new Map(cache.entries());
  proxy.goDown();
  for (let writes = 0; writes < 3; writes += 1) last = await writeSome();
  await compact(last);
  await until(() => cache.error !== null);
  assert.deepEqual(new Map(cache.entries()), before);
  proxy.isDown = false;
  await until(() => cache.revision >= last);
  assert.deepEqual(new Map(cache.entries()), await stateAt(cache.revision, prefix));
  cache.close();
  proxy.close();
  return said.size;
}
