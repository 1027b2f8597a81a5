// What the cache needs of its surroundings, by calls of WASI: requests and timers.
//
// The engine has a `fetch` of its own, but that cannot be aborted: each watch that has ended would keep its connection. It also traps if a
// connection breaks while the request is sent.

import { now, subscribeDuration } from 'wasi:clocks/monotonic-clock@0.2.12';
import { handle } from 'wasi:http/outgoing-handler@0.2.12';
import { Fields, OutgoingBody, OutgoingRequest } from 'wasi:http/types@0.2.12';
import { poll } from 'wasi:io/poll@0.2.12';

/** Most bytes that one read takes of an answer. */
const READ_BYTES = 1n << 16n;

/** Turns in a row in which connections go before timers. A connection that is never silent must not stop time. It allows 4 MiB. */
export const TURNS_MAX = 64;

const UTF8 = new TextEncoder();
/** The pollables that are waited for, each with what is done then: a timer or two, and a connection. */
const waits = new Map();

const drop = resource => resource[Symbol.dispose ?? Symbol.for('dispose')]();

/** Calls `act` once a pollable is ready. Returns a function that prevents it. */
function when(pollable, act, isTimer = false) {
  const cancel = () => waits.delete(pollable) && drop(pollable);
  // What was served before it in the same turn may have cancelled it.
  const end = () => {
    if (!waits.has(pollable)) return;
    cancel();
    act();
  };
  waits.set(pollable, { isTimer, end });
  return cancel;
}

export const after = (milliseconds, act) => when(subscribeDuration(BigInt(Math.round(milliseconds * 1e6))), act, true);

export const monotonic = () => Number(now()) / 1e6;

/**
 * Of the waits that are ready, those to serve now, and for how many turns timers have been put off then. Between two calls of the
 * host, an answer may come and its timer may end. The timer would abort the request, so the answer goes first.
 */
export function serve(ready, putOff) {
  const connections = ready.filter(wait => !wait.isTimer);
  const putsOff = connections.length > 0 && connections.length < ready.length && putOff < TURNS_MAX;
  return putsOff ? { served: connections, putOff: putOff + 1 } : { served: ready, putOff: 0 };
}

/** Serves connections and timers until a promise is settled, and returns its result. */
export async function runUntil(promise) {
  let isSettled = false;
  const settle = () => {
    isSettled = true;
  };
  promise.then(settle, settle);
  let turn = { putOff: 0 };
  for (;;) {
    // All that can go on without waiting does so before the engine's timer ends.
    await new Promise(resolve => setTimeout(resolve));
    if (isSettled) return promise;
    const pollables = [...waits.keys()];
    turn = serve(Array.from(poll(pollables), at => waits.get(pollables[at])), turn.putOff);
    for (const wait of turn.served) wait.end();
  }
}

/** As much of `fetch` as the cache uses. The cache aborts each request at its end, which frees all that it holds. */
export async function fetch(url, { headers, body, signal }) {
  /** WASI wants resources dropped before those that they came from. */
  const held = [];
  const hold = resource => held[held.push(resource) - 1];
  let giveUp;
  signal.addEventListener('abort', () => {
    giveUp?.();
    while (held.length > 0) drop(held.pop());
  });
  const ready = source =>
    new Promise((resolve, reject) => {
      const cancel = when(source.subscribe(), resolve);
      giveUp = () => {
        cancel();
        reject(new Error('the request was aborted'));
      };
    });

  let rest = UTF8.encode(body);
  const fields = Object.entries({ ...headers, 'content-length': String(rest.length) });
  const request = new OutgoingRequest(Fields.fromList(fields.map(([name, value]) => [name, UTF8.encode(value)])));
  const { protocol, host, pathname } = new URL(url);
  request.setMethod({ tag: 'post' });
  request.setScheme({ tag: protocol === 'https:' ? 'HTTPS' : 'HTTP' });
  request.setAuthority(host);
  request.setPathWithQuery(pathname);
  const outgoing = request.body();
  const future = hold(handle(request, undefined));
  hold(outgoing);
  const output = hold(outgoing.write());
  try {
    while (rest.length > 0) {
      await ready(output);
      const part = rest.slice(0, Number(output.checkWrite()));
      output.write(part);
      rest = rest.subarray(part.length);
    }
    drop(held.pop());
    OutgoingBody.finish(held.pop(), undefined);
  } catch (error) {
    // The bindings put what WASI says into `payload`.
    if (error.payload?.tag === 'last-operation-failed') hold(error.payload.val);
    throw error.payload ? new Error('the request could not be sent') : error;
  }

  await ready(future);
  const { tag, val: answer } = future.get().val;
  if (tag === 'err') throw new Error(answer.tag);
  const status = hold(answer).status();
  const input = hold(hold(answer.consume()).stream());
  async function read() {
    await ready(input);
    try {
      return { done: false, value: input.read(READ_BYTES) };
    } catch (error) {
      if (error.payload?.tag === 'closed') return { done: true };
      throw error.payload?.val ? new Error(hold(error.payload.val).toDebugString()) : error;
    }
  }
  return { ok: status >= 200 && status < 300, status, body: { getReader: () => ({ read }) } };
}
