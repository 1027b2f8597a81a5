// Clients of a shop, so that the admin page has something to show. They use a member's JSON gateway.

import { setTimeout as pass } from 'node:timers/promises';

/** Keys in each folder. */
const KEYS = 1_000;
/** Time between two requests of a client, in milliseconds. */
const INTERVAL = 125;
/** Seconds in which the export reads all orders once. */
const EXPORT = 480;
/** The second from which on one article is in demand. */
const SALE = 300;

const coded = text => Buffer.from(text).toString('base64');
const key = (folder, number) => coded(`/${folder}/${String(Math.floor(number) % KEYS).padStart(4, '0')}`);
const get = key => ['kv/range', { key }];
const put = key => ['kv/put', { key, value: coded('x'.repeat(100)) }];
const any = () => Math.random() * KEYS;

/** What each client asks at a second. The export is a diagonal in the heat map, and the sale a bright row. */
const CLIENTS = [
  () => put(key('carts', any())),
  () => (Math.random() < 0.5 ? put : get)(key('orders', any())),
  () => get(key('stock', any())),
  second => get(key('orders', (second / EXPORT) * KEYS)),
  second => (second < SALE ? get(key('carts', any())) : get(key('stock', 420))),
];

/** Starts the clients of the member at `url`, with watches and leases. Returns a function that stops them. */
export function startClients(url) {
  const end = new AbortController();
  const began = Date.now();
  // Some requests fail when a member is lost, and the page is what counts.
  const send = ([path, request]) =>
    fetch(`${url}/v3/${path}`, { method: 'POST', body: JSON.stringify(request), signal: end.signal })
      .then(answer => answer.text())
      .catch(() => '');
  const repeat = async (next, interval) => {
    while (!end.signal.aborted) {
      await send(next((Date.now() - began) / 1000));
      await pass(interval, undefined, { signal: end.signal }).catch(() => {});
    }
  };
  const watch = folder => () => ['watch', { create_request: { key: key(folder, 0), range_end: key(folder, 10) } }];
  const clients = [
    ...CLIENTS.map(next => repeat(next, INTERVAL)),
    ...['carts', 'orders', 'stock'].map(folder => repeat(watch(folder), INTERVAL)),
    repeat(() => ['lease/grant', { TTL: 60 }], 10_000),
  ];
  return () => {
    end.abort();
    return Promise.all(clients);
  };
}
