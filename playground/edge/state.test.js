import assert from 'node:assert/strict';
import test from 'node:test';

import { again, ask, begin, changes, failed, pause, take, timeIsUp } from './state.js';
import { base64 } from './testing.js';

const at = revision => ({ cluster_id: '12', revision: String(revision) });
const put = (key, value, revision) => ({
  kv: { key: base64(key), value: base64(value), mod_revision: String(revision) },
});
const deleted = (key, revision) => ({ type: 'DELETE', kv: { key: base64(key), mod_revision: String(revision) } });
const page = (revision, entries, more) => ({ header: at(revision), kvs: entries.map(([key, value]) => put(key, value, 1).kv), more });
/** The answer to a check. By default it fits `LISTED`. */
const checked = (revision, count = 2, key = 'f/a', written = 1) => ({ header: at(revision), count: String(count), kvs: [put(key, '', written).kv] });
const news = result => ({ result: { header: at(0), ...result } });

/** Most bytes in these tests: there is room for a few entries. */
const MAX_BYTES = 1000;

/** The state after some answers to requests that were sent at the times 1, 2 and so on. `timeIsUp` stands for the end of one. */
function after(...answers) {
  const next = (state, answer, number) => (answer === timeIsUp ? timeIsUp(state) : take(state, answer, number + 1));
  return answers.reduce(next, begin('f/', MAX_BYTES));
}

/** A cache that has listed two keys at revision 5, and watches. */
const LISTED = [page(5, [['f/a', '1'], ['f/b', '2']])];
const CREATED = news({ header: at(7), created: true });

test('after each answer the cache holds one revision, and knows what to ask next', () => {
  const [a, b] = [['f/a', '1'], ['f/b', '2']];
  for (const [name, answers, entries, revision, asOf, next, error] of [
    ['nothing yet', [], [], 0, -Infinity, 'list from f/ at 0', null],
    ['one page', LISTED, [a, b], 5, 1, 'watch from 6', null],
    ['an empty prefix', [{ header: at(5) }], [], 5, 1, 'watch from 6', null],
    ['the first of two pages', [page(5, [a], true)], [], 0, -Infinity, 'list from f/a\0 at 5', null],
    ['two pages', [page(5, [a], true), page(9, [b])], [a, b], 5, 1, 'watch from 6', null],
    [
      'a list whose revision is compacted',
      [page(5, [a], true), { error: 'compacted', message: 'compacted', code: 11 }],
      [], 0, -Infinity, 'list from f/ at 0', 'compacted',
    ],
    [
      'a list that was interrupted',
      [page(5, [a], true), { error: 'no leader', message: 'no leader', code: 14 }],
      [], 0, -Infinity, 'list from f/a\0 at 5', 'no leader',
    ],
    ['a new watch', [...LISTED, CREATED], [a, b], 5, 1, 'watch from 6', null],
    ['news without changes', [...LISTED, CREATED, news({ header: at(8) })], [a, b], 8, 1, 'watch from 9', null],
    ['a watch whose time is up', [...LISTED, CREATED, timeIsUp], [a, b], 5, 1, 'check', null],
    ['a check that finds nothing new', [...LISTED, CREATED, timeIsUp, checked(5)], [a, b], 5, 4, 'watch from 6', null],
    ['a check that finds a newer revision', [...LISTED, CREATED, timeIsUp, checked(9)], [a, b], 5, 1, 'watch from 6', null],
    [
      'a watch that has not come to the revision of the check',
      [...LISTED, timeIsUp, checked(9), CREATED, news({ header: at(8) })],
      [a, b], 8, 1, 'watch from 9', null,
    ],
    [
      'a watch that has come there',
      [...LISTED, timeIsUp, checked(9), CREATED, news({ events: [put('f/a', '3', 9)] })],
      [['f/a', '3'], b], 9, 3, 'watch from 10', null,
    ],
    [
      'a watch that does not come there in time',
      [...LISTED, timeIsUp, checked(9), CREATED, timeIsUp],
      [a, b], 5, 1, 'check', 'the member is behind the others',
    ],
    ['a page that does not come', [timeIsUp], [], 0, -Infinity, 'list from f/ at 0', 'no answer came in time'],
    [
      'a put, a deletion and an empty value',
      [...LISTED, CREATED, news({ events: [put('f/ü', '→', 6), deleted('f/a', 7), put('f/b', '', 7)] })],
      [['f/b', ''], ['f/ü', '→']], 7, 1, 'watch from 8', null,
    ],
    [
      'a fragment',
      [...LISTED, CREATED, news({ events: [deleted('f/a', 6)], fragment: true })],
      [a, b], 5, 1, 'watch from 6', null,
    ],
    [
      'all fragments',
      [...LISTED, CREATED, news({ events: [deleted('f/a', 6)], fragment: true }), news({ events: [deleted('f/b', 6)] })],
      [], 6, 1, 'watch from 7', null,
    ],
    [
      'a fragment whose rest was lost',
      [...LISTED, CREATED, news({ events: [deleted('f/a', 6)], fragment: true }), CREATED, news({ events: [put('f/b', '3', 6)] })],
      [a, ['f/b', '3']], 6, 1, 'watch from 7', null,
    ],
    [
      'a compaction',
      [...LISTED, news({ canceled: true, compact_revision: '9' })],
      [a, b], 5, 1, 'list from f/ at 0', 'history before revision 9 is compacted',
    ],
    [
      'the list after a compaction',
      [...LISTED, news({ canceled: true, compact_revision: '9' }), page(12, [b])],
      [b], 12, 3, 'watch from 13', null,
    ],
    [
      'a watch that is refused',
      [...LISTED, news({ created: true, canceled: true, cancel_reason: 'permission denied' })],
      [a, b], 5, 1, 'list from f/ at 0', 'permission denied',
    ],
    [
      'an error in a stream',
      [...LISTED, CREATED, { error: { code: 14, message: 'server stopped' } }],
      [a, b], 5, 1, 'watch from 6', 'server stopped',
    ],
    [
      'a new keyspace under the same name',
      [...LISTED, timeIsUp, checked(4)],
      [a, b], 5, 1, 'list from f/ at 0', 'the keyspace is another one than before',
    ],
    [
      'another cluster',
      [...LISTED, news({ header: { ...at(9), cluster_id: '13' }, created: true })],
      [a, b], 5, 1, 'list from f/ at 0', 'the keyspace is another one than before',
    ],
    [
      'more than the cache may hold',
      [...LISTED, CREATED, news({ events: [put('f/c', 'x'.repeat(400), 6)] })],
      [a, b], 5, 1, 'list from f/ at 0', 'the prefix needs more than 1000 bytes: raise maxBytes or name a longer prefix',
    ],
    [
      'an answer that is too long to read',
      [...LISTED, CREATED, null],
      [a, b], 5, 1, 'list from f/ at 0', 'the prefix needs more than 1000 bytes: raise maxBytes or name a longer prefix',
    ],
  ]) {
    const state = after(...answers);
    const { path, body } = ask(state);
    const { key, revision: listed, create_request: created } = JSON.parse(body.replace('{"progress_request":{}}', ''));
    const read = state.step === 'list' ? `list from ${atob(key)} at ${listed}` : 'check';
    const asked = path === 'watch' ? `watch from ${created.start_revision}` : read;
    assert.deepEqual([...state.held.entries].sort(), entries, name);
    assert.deepEqual([state.held.revision, state.asOf, asked, state.error], [revision, asOf, next, error], name);
  }
});

test('what is held never changes, so a reader may keep it', () => {
  const before = after(...LISTED);
  const { entries } = before.held;
  take(before, news({ events: [deleted('f/a', 6)] }), 2);
  assert.equal(entries.get('f/a'), '1');
});

test('bytes are counted up and down', () => {
  const before = after(...LISTED);
  const more = take(before, news({ events: [put('f/c', '3', 6), put('f/a', '1234', 6)] }), 2);
  assert.ok(more.held.bytes > before.held.bytes);
  const same = take(more, news({ events: [deleted('f/c', 7), put('f/a', '1', 7)] }), 3);
  assert.equal(same.held.bytes, before.held.bytes);
});

test('the range of a prefix ends behind its last key, and the empty prefix has all keys', () => {
  for (const [prefix, first, end] of [['f/', 'f/', 'f0'], ['é', '\xc3\xa9', '\xc3\xaa'], ['', '\0', '\0']]) {
    const { key, range_end: last } = JSON.parse(ask(begin(prefix, MAX_BYTES)).body);
    assert.deepEqual([atob(key), atob(last)], [first, end]);
  }
});

test('only keys with other values count as changes', () => {
  const [before, now] = [new Map([['a', '1'], ['b', '2'], ['c', '3']]), new Map([['b', '2'], ['c', '4'], ['d', '']])];
  const expected = [{ key: 'c', value: '4' }, { key: 'd', value: '' }, { key: 'a', value: undefined }];
  assert.deepEqual(changes(before, now), expected);
});

test('pauses grow from failure to failure up to a limit, until a watch has news', () => {
  let state = after(...LISTED);
  const pauses = [];
  for (let failures = 0; failures < 12; failures += 1) {
    state = failed(state, 'no connection');
    pauses.push(pause(state, 1));
  }
  assert.deepEqual([pauses[0], pauses[1], pauses[11], pause(state, 0)], [250, 500, 30_000, 0]);
  // A watch that breaks at once, again and again, does not count as a success.
  state = failed(take(state, CREATED, 9), 'no connection');
  assert.equal(pause(state, 1), 30_000);
  state = failed(take(state, news({ header: at(9) }), 9), 'no connection');
  assert.equal(pause(state, 1), 250);
});

test('a cache checks after a broken watch, but not after each try to watch again', () => {
  const broken = failed(after(...LISTED, CREATED), 'reset');
  assert.equal(again(broken).step, 'check');
  assert.equal(again(failed(broken, 'refused')).step, 'watch');
});

test('a check notices a keyspace that was made again and has a higher revision', () => {
  const watching = after(...LISTED, CREATED, news({ events: [put('f/b', '3', 6), put('f/c', '4', 7), deleted('f/c', 8)] }));
  const [state, routine] = [again(failed(watching, 'reset')), timeIsUp(watching)];
  const asked = [state, routine].map(one => JSON.parse(ask(one).body));
  assert.deepEqual(asked.map(one => [one.revision, one.sort_target]), [[8, 'MOD'], [8, undefined]]);
  assert.deepEqual([1, 2].map(written => take(routine, checked(20, 2, 'f/a', written), 9).step), ['watch', 'list']);
  for (const [name, answer, step] of [
    ['the same', checked(20, 2, 'f/b', 6), 'watch'],
    ['no keys', { header: at(20) }, 'list'],
    ['more keys', checked(20, 3, 'f/b', 6), 'list'],
    ['another key', checked(20, 2, 'f/x', 6), 'list'],
    ['another revision of the key', checked(20, 2, 'f/b', 7), 'list'],
    ['an older key as the newest', checked(20, 2, 'f/a', 1), 'list'],
    ['a refused revision', { error: 'future', message: 'future', code: 11 }, 'list'],
  ]) {
    assert.equal(take(state, answer, 9).step, step, name);
  }
  assert.equal(after({ header: at(5) }, timeIsUp, { header: at(9) }).step, 'watch');
});

const bytes = binary => Buffer.from(binary, 'latin1');

test('a key or value that is not UTF-8 is named, and what is held stays whole', () => {
  const listed = after(page(5, [[bytes('f/\xfe'), '1'], [bytes('f/\xff'), '2']]));
  assert.deepEqual([listed.held.revision, listed.held.entries.size], [0, 0]);
  assert.match(listed.error, /^the key "f\/\\xfe" or its value is not UTF-8/);

  for (const [event, shown] of [[put(bytes('f/\\\xff'), '3', 6), 'f/\\x5c\\xff'], [put('f/a', bytes('\xc3'), 6), 'f/a']]) {
    const watching = after(...LISTED, CREATED, news({ events: [put('f/b', 'later', 6), event] }));
    assert.deepEqual([watching.held.revision, [...watching.held.entries]], [5, [['f/a', '1'], ['f/b', '2']]]);
    assert.ok(watching.error.startsWith(`the key "${shown}" `), watching.error);
    const mended = take(again(watching), page(8, [['f/a', '\ufffd']]), 9);
    assert.deepEqual([mended.error, [...mended.held.entries]], [null, [['f/a', '\ufffd']]]);
  }
});

test('escaped bytes keep all keys apart', () => {
  const keys = [bytes('f/\xfe'), bytes('f/\xff'), 'f/\xff', 'f/\ufffd'];
  const { held, error } = take(begin('f/', 2 * MAX_BYTES, true), page(5, keys.map(key => [key, bytes('a\x80')])), 1);
  assert.deepEqual([error, [...held.entries.keys()]], [null, ['f/\udcfe', 'f/\udcff', 'f/\xff', 'f/\ufffd']]);
  assert.equal(held.entries.get('f/\udcfe'), 'a\udc80');
});
