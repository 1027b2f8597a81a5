// Keeps a prefix of a keyspace in memory, by etcd's JSON gateway. `state.js` decides; this file sends its questions.

import { again, ask, begin, changes, failed, pause, take, timeIsUp } from './state.js';

/** Defaults of the options: bytes, and milliseconds. */
const MAX_BYTES = 16 << 20;
const REFRESH = 30_000;

/** The longest time of a timer. A longer one ends at once. */
const TIMER_MAX = 2 ** 31 - 1;

/** Failures after which `open` gives up. Behind a load balancer, each try may reach another member. */
const OPEN_TRIES = 3;

/** Most characters of an answer. Base64 takes a third more than its bytes, and members split what is larger than two MiB. */
const charsMaxOf = maxBytes => 2 * maxBytes + (4 << 20);

/** What the cache needs of its surroundings. Tests have their own. */
const PLATFORM = {
  fetch: (...request) => globalThis.fetch(...request),
  now: () => Date.now(),
  /** Milliseconds of a clock that is never set back. It may stand still while the machine sleeps. */
  monotonic: () => performance.now(),
  random: () => Math.random(),
  /** Calls `act` in some milliseconds. Returns a function that prevents it. */
  after(milliseconds, act) {
    const timer = setTimeout(act, milliseconds);
    return () => clearTimeout(timer);
  },
};

/**
 * The JSON objects of a response: one, or a line for each answer of a stream. `null` stands for one that is too long.
 * `heard` is called whenever something arrives, with whether that ends within an object.
 */
async function* answers(response, charsMax, heard) {
  const reader = response.body.getReader();
  const decoder = new TextDecoder();
  let rest = '';
  for (;;) {
    const { done, value } = await reader.read();
    if (done) break;
    const lines = decoder.decode(value, { stream: true }).split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop();
    heard(rest !== '');
    for (const line of lines) yield JSON.parse(line);
    if (rest.length > charsMax) yield null;
  }
  if (rest) yield JSON.parse(rest);
}

/** A promise that fails when a signal aborts. */
const aborted = signal => new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('the request was aborted'))));

/** Lists a prefix, and follows its changes until the cache is closed. `cache.d.ts` has the options. */
export async function open(options, platform) {
  const { endpoint, prefix = '', maxBytes = MAX_BYTES, refresh = REFRESH, headers = {}, escapeBytes } = options;
  if (!(maxBytes > 0)) throw new RangeError(`maxBytes is ${maxBytes}, and must be a number of bytes`);
  if (!(refresh > 0 && refresh <= TIMER_MAX)) throw new RangeError(`refresh is ${refresh}, and must be 1 to ${TIMER_MAX} milliseconds`);
  const { fetch, now, monotonic, random, after } = { ...PLATFORM, ...platform };
  const charsMax = charsMaxOf(maxBytes);
  const listeners = new Set();
  let state = begin(prefix, maxBytes, escapeBytes);
  /** The error for the user. A list that follows a failure has succeeded only with its last page. */
  let error = null;
  let isClosed = false;
  /** Ends what the cache waits for. */
  let interrupt;

  function become(next) {
    if (isClosed) return;
    const before = state.held.entries;
    state = next;
    error = state.error ?? (state.step === 'list' ? error : null);
    const changed = listeners.size > 0 && before !== state.held.entries ? changes(before, state.held.entries) : [];
    if (changed.length === 0) return;
    for (const listener of listeners) {
      try {
        listener(changed);
      } catch (thrown) {
        // It is the listener's, and must not end the watch.
        queueMicrotask(() => { throw thrown; });
      }
    }
  }

  /** Sends one request, and takes its answers until it has the last one, fails, or is to be sent again. */
  async function request() {
    const asked = { wall: now(), monotonic: monotonic() };
    const { path, body } = ask(state);
    const isWatch = path === 'watch';
    const connection = new AbortController();
    interrupt = () => connection.abort();
    let response;
    let isDue = false;
    let isHeard = false;
    let isWithinAnswer = false;
    let cancel;
    function setDue() {
      cancel?.();
      isHeard = false;
      cancel = after(refresh, () => {
        isDue = true;
        // The next watch would begin the same answer again, and get no further.
        if (isHeard && (isWithinAnswer || state.draft)) setDue();
        else connection.abort();
      });
    }
    // A page may take long on a slow line. A watch ends in time, or with the answer that is arriving then.
    function heard(isWithin) {
      if (isWatch) [isHeard, isWithinAnswer] = [true, isWithin];
      else setDue();
    }
    setDue();
    try {
      response = await fetch(`${endpoint}/v3/${path}`, {
        method: 'POST',
        // Without a content type of its own, a browser need not ask first whether the page may send this.
        headers: typeof headers === 'function' ? await Promise.race([headers(), aborted(connection.signal)]) : headers,
        body,
        signal: connection.signal,
      });
      for await (const answer of answers(response, charsMax, heard)) {
        become(take(state, answer, asked));
        if (state.error || !isWatch) return;
        if (isDue && !state.draft) return become(timeIsUp(state));
      }
      throw new Error('the answer ended early');
    } catch (thrown) {
      const isRefused = response && !response.ok;
      const why = isRefused ? `HTTP status ${response.status}` : thrown.cause?.message || thrown.message;
      become(isDue ? timeIsUp(state) : failed(state, why));
    } finally {
      cancel();
      connection.abort();
    }
  }

  async function step() {
    if (state.error) {
      await new Promise(resolve => {
        const cancel = after(pause(state, random()), resolve);
        interrupt = () => {
          cancel();
          resolve();
        };
      });
      become(again(state));
    }
    if (!isClosed) await request();
  }

  async function follow() {
    while (!isClosed) await step();
  }

  while (state.held.revision === 0) {
    if (state.failures === OPEN_TRIES) throw new Error(`${endpoint}: ${state.error}`);
    await step();
  }
  follow();

  return {
    get: key => state.held.entries.get(key),
    entries: () => state.held.entries.entries(),
    get revision() {
      return state.held.revision;
    },
    age: () => Math.max(0, now() - state.asOf.wall, Math.floor(monotonic() - state.asOf.monotonic)),
    get error() {
      return error;
    },
    on(event, listener) {
      if (event !== 'change') throw new TypeError(`there is no event ${event}`);
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    close() {
      isClosed = true;
      interrupt();
    },
  };
}
