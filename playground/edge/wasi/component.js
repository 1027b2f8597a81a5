// The cache behind the interface of `cache.wit`.

import { open } from '../cache.js';
import { after, fetch, monotonic, runUntil } from './platform.js';

let opened;

const freshness = () => ({ revision: BigInt(opened.revision), age: opened.age(), error: opened.error ?? undefined });

export const cache = {
  async open(options) {
    opened?.close();
    try {
      opened = await runUntil(open({ ...options, headers: Object.fromEntries(options.headers) }, { after, fetch, monotonic }));
    } catch (error) {
      // The bindings make the error of a result from a thrown string, and a trap from an `Error`.
      throw error.message;
    }
  },
  follow: milliseconds => runUntil(new Promise(resolve => after(milliseconds, resolve))),
  get: key => [opened.get(key), freshness()],
  entries: () => [[...opened.entries()], freshness()],
};
