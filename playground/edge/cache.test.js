import assert from 'node:assert/strict';
import test from 'node:test';

import { open } from './cache.js';
import { base64, checkThroughCuts, randomFrom, startMember, until } from './testing.js';

/** Far above what a test takes. */
const timeout = 60_000;

test('what the cache says is the state at the revision that it names, through a hundred cuts', { timeout }, async () => {
  const random = randomFrom(1);
  const member = await startMember(random);
  const revisions = await checkThroughCuts({ host: '127.0.0.1', ...member }, random, 100);
  assert.ok(revisions > 100, `${revisions} revisions were seen`);
  member.close();
});

/** A platform whose time stands still, and whose timers end when the test says so. `answer` gives the text for a path. */
function standStill(answer) {
  const timers = new Set();
  const platform = {
    time: 0,
    requests: [],
    random: () => 1,
    setBack: 0,
    now: () => platform.time - platform.setBack,
    monotonic: () => platform.time,
    after(milliseconds, act) {
      const timer = { milliseconds, act };
      timers.add(timer);
      return () => timers.delete(timer);
    },
    /** How long the only timer takes. */
    waits: () => [...timers][0]?.milliseconds,
    /** Lets time pass up to the end of the only timer. Returns how long that took. */
    pass() {
      const [timer] = timers;
      assert.equal(timers.size, 1);
      timers.delete(timer);
      platform.time += timer.milliseconds;
      timer.act();
      return timer.milliseconds;
    },
    async fetch(url, { headers, signal }) {
      platform.requests.push([url, headers.authorization]);
      const { status = 200, text } = answer(url);
      const body = new ReadableStream({
        start(stream) {
          platform.send = more => stream.enqueue(new TextEncoder().encode(more));
          platform.end = () => stream.close();
          platform.send(text);
          // A watch goes on until one side ends it.
          if (!url.endsWith('watch')) stream.close();
          else signal.addEventListener('abort', () => stream.error(new Error('aborted')));
        },
      });
      return new Response(body, { status });
    },
  };
  return platform;
}

const HEADER = { cluster_id: '12', revision: '5' };
const LIST = JSON.stringify({ header: HEADER, count: '1', kvs: [{ key: base64('f/a'), value: base64('on'), mod_revision: '5' }] });
const CREATED = `${JSON.stringify({ result: { header: HEADER, created: true } })}\n`;
const quiet = url => ({ text: url.endsWith('watch') ? CREATED : LIST });

/** Lets the cache take all that has been sent. */
const settle = () => new Promise(setImmediate);

/** A cache that watches, and its platform. */
async function watching(answer = quiet) {
  const platform = standStill(answer);
  const cache = await open({ endpoint: 'http://m', prefix: 'f/', refresh: 1000 }, platform);
  await settle();
  return { platform, cache };
}

test('the cache asks now and then whether it has everything, and says how long that is ago', { timeout }, async () => {
  const platform = standStill(quiet);
  let token = 0;
  const headers = () => ({ authorization: `token ${(token += 1)}` });
  const cache = await open({ endpoint: 'http://m', prefix: 'f/', refresh: 1000, headers }, platform);
  assert.deepEqual([cache.get('f/a'), cache.get('f/b'), cache.revision, cache.age()], ['on', undefined, 5, 0]);
  await until(() => platform.requests.length === 2);
  platform.time = 400;
  assert.equal(cache.age(), 400);
  assert.equal(platform.pass(), 1000);
  await until(() => platform.requests.length === 4);
  assert.deepEqual([cache.error, cache.age()], [null, 0]);
  const [read, watch] = ['http://m/v3/kv/range', 'http://m/v3/watch'];
  assert.deepEqual(platform.requests, [[read, 'token 1'], [watch, 'token 2'], [read, 'token 3'], [watch, 'token 4']]);
  cache.close();
});

test('a cache that cannot be filled is refused with the reason', { timeout }, async () => {
  for (const [answer, options, reason] of [
    [{ status: 502, text: '<html>' }, {}, 'http://m: HTTP status 502'],
    [{ status: 403, text: '{"error":"permission denied","message":"permission denied","code":7}' }, {}, 'http://m: permission denied'],
    [{ status: 401, text: '{"error":"no token"}' }, {}, 'http://m: no token'],
    [
      { text: LIST },
      { maxBytes: 10 },
      'http://m: the prefix needs more than 10 bytes: raise maxBytes or name a longer prefix',
    ],
  ]) {
    const platform = standStill(() => answer);
    const opened = assert.rejects(open({ endpoint: 'http://m', ...options }, platform), { message: reason });
    for (const [tries, wait] of [[1, 250], [2, 500]]) {
      await until(() => platform.requests.length === tries && platform.waits() === wait);
      platform.pass();
    }
    await opened;
  }
});

test('options that would switch a bound off are refused', async () => {
  for (const options of [{ maxBytes: '1MB' }, { maxBytes: 0 }, { refresh: Infinity }, { refresh: 2 ** 31 }]) {
    await assert.rejects(open({ endpoint: 'http://m', ...options }), RangeError);
  }
});

test('an error stays until the last page of the next list has come', { timeout }, async () => {
  const seen = [];
  let pages;
  const { platform, cache } = await watching(url => {
    if (!pages || url.endsWith('watch')) return quiet(url);
    seen.push(cache.error);
    return { text: pages.shift() };
  });
  pages = [JSON.stringify({ ...JSON.parse(LIST), more: true }), LIST];
  platform.send(`${JSON.stringify({ result: { header: HEADER, canceled: true, cancel_reason: 'gone' } })}\n`);
  await settle();
  platform.pass();
  await until(() => cache.error === null && pages.length === 0);
  assert.deepEqual(seen, ['gone', 'gone']);
  cache.close();
});

test('after a broken watch the cache drops the keys of a keyspace that was made again', { timeout }, async () => {
  let list = LIST;
  const { platform, cache } = await watching(url => ({ text: url.endsWith('watch') ? CREATED : list }));
  list = JSON.stringify({ header: { ...HEADER, revision: '9' } });
  platform.end();
  for (const pause of [250, 500]) {
    await settle();
    assert.equal(platform.pass(), pause);
  }
  await settle();
  assert.deepEqual([[...cache.entries()], cache.revision, cache.error], [[], 9, null]);
  cache.close();
});

test('headers that never come count as a request without an answer', { timeout }, async () => {
  const platform = standStill(quiet);
  const options = { endpoint: 'http://m', refresh: 1000, headers: () => new Promise(() => {}) };
  const opened = assert.rejects(open(options, platform), { message: 'http://m: no answer came in time' });
  for (const wait of [1000, 250, 1000, 500, 1000]) {
    await settle();
    assert.equal(platform.pass(), wait);
  }
  await opened;
});

test('a watch outlasts its time while an answer arrives, and no longer', { timeout }, async () => {
  const line = (value, fragment) => {
    const events = [{ kv: { key: base64('f/a'), value: base64(value), mod_revision: '6' } }];
    return `${JSON.stringify({ result: { header: HEADER, events, fragment } })}\n`;
  };
  const last = line('off');
  for (const [parts, value] of [
    [[last.slice(0, 9), last.slice(9, 20), last.slice(20)], 'off'],
    [[line('half', true), last], 'off'],
    [[last.slice(0, 9), undefined], 'on'],
  ]) {
    const { platform, cache } = await watching();
    for (const [at, part] of parts.entries()) {
      assert.equal(platform.requests.length, 2);
      if (part) platform.send(part);
      await settle();
      if (!part || at < parts.length - 1) platform.pass();
      await settle();
    }
    assert.deepEqual([cache.get('f/a'), platform.requests[2][0]], [value, 'http://m/v3/kv/range']);
    cache.close();
  }
});

test('the age grows when the clock is set back, and while the machine sleeps', { timeout }, async () => {
  const { platform, cache } = await watching();
  Object.assign(platform, { time: 400, setBack: 3_600_000 });
  assert.equal(cache.age(), 400);
  platform.setBack = -5000;
  assert.equal(cache.age(), 5400);
  cache.close();
});
