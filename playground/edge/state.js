// What the cache holds, and what it asks next. Pure: `cache.js` sends the questions, and hands in the answers.
//
// The cache lists all keys of a prefix, page by page at one revision. Then it watches from the next revision on. If the
// history that it needs is compacted, it lists again. What it holds is always the whole prefix at one revision: pages and
// fragments gather in a draft first, and no map changes once it is held.
//
// A member may be cut off from the others, and its watches do not show that. So each watch ends after some time, and a read
// with a quorum finds the present revision before the next one. Once the cache has come there, nothing was missing when it
// asked.
//
// A keyspace that is dropped and made again has the same cluster id, and counts its revisions anew. So that read also compares the
// prefix at the cache's revision with what is held: the number of keys, and one key. It follows a broken watch too.
//
// Revisions are plain numbers: at a million writes a second, the 2^53 that are exact last for centuries.

/** Keys in a page of a list. With small values a page has some hundred KiB. */
const PAGE_KEYS = 1000;

/** What an entry costs besides its characters: three strings and a place in two maps. */
const ENTRY_BYTES = 200;

/** Most bytes of a character in memory. */
const CHAR_BYTES = 2;

/** Longest pause after the first failure in milliseconds. Each further failure doubles it, up to the second number. */
const PAUSES = [250, 30_000];

/** The code of gRPC for a revision that is compacted, or lies in the future. */
const OUT_OF_RANGE = 11;

const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** With `escapeBytes`, a byte from 128 on is added to this. Valid UTF-8 never decodes to such lone surrogates. */
const ESCAPES = 0xdc00;

/** A prefix of which nothing is known. `written` has the revision of each key, by its base64. */
const NOTHING = { entries: new Map(), written: new Map(), bytes: 0, revision: 0 };

/** The state of a cache that has asked nothing yet. */
export function begin(prefix, maxBytes, escapeBytes = false) {
  // For the gateway, a range from the zero byte to the zero byte is all keys. UTF-8 has no byte 255, so the last byte of a
  // prefix has a successor.
  const first = prefix ? String.fromCharCode(...new TextEncoder().encode(prefix)) : '\0';
  const end = prefix ? first.slice(0, -1) + String.fromCharCode(first.charCodeAt(first.length - 1) + 1) : '\0';
  return listAgain({
    range: { key: btoa(first), range_end: btoa(end) },
    maxBytes,
    escapeBytes,
    held: NOTHING,
    /** When nothing was missing in what is held. */
    asOf: -Infinity,
    /** The newest revision that a quorum has confirmed, of which cluster, and when it was asked for. */
    present: { revision: 0, cluster: undefined, asked: -Infinity },
    failures: 0,
    error: null,
  });
}

/** The state before a list. `from` is the key at which it goes on. */
function listAgain(state) {
  return { ...state, step: 'list', from: state.range.key, draft: NOTHING };
}

/** Whether a check asks for the newest key, or for the first. The member sorts the prefix for the newest, so only a failure is worth it. */
const wantsNewest = ({ failures }) => failures > 0;

/** The next request: the path of the method, and the body. */
export function ask(state) {
  const { step, range, from, draft, held } = state;
  if (step === 'list') {
    // Revision 0 means the present one.
    const page = { ...range, key: from, limit: PAGE_KEYS, revision: draft.revision };
    return { path: 'kv/range', body: JSON.stringify(page) };
  }
  if (step === 'check') {
    const order = wantsNewest(state) ? { sort_target: 'MOD', sort_order: 'DESCEND' } : {};
    return { path: 'kv/range', body: JSON.stringify({ ...range, revision: held.revision, limit: 1, keys_only: true, ...order }) };
  }
  const watch = { ...range, start_revision: held.revision + 1, fragment: true };
  // The second request is answered once the watch has sent everything up to then.
  return { path: 'watch', body: JSON.stringify({ create_request: watch }) + JSON.stringify({ progress_request: {} }) };
}

/** The state after an answer to a request that was sent at the time `asked`. `null` is an answer that was too long to read. */
export function take(state, answer, asked) {
  if (answer === null) return tooLarge(state);
  if (answer.error) {
    // A stream has the whole error in this field, and other answers have the text alone.
    const { code, message = answer.error } = answer.error.message ? answer.error : answer;
    return failed(code === OUT_OF_RANGE ? listAgain(state) : state, message);
  }
  if (state.step === 'list') return takePage(state, answer, asked);
  return state.step === 'check' ? takeCheck(state, answer, asked) : takeNews(state, answer.result);
}

/** The state after a request that has failed. `error` is set until something succeeds. */
export function failed(state, error) {
  return { ...state, failures: state.failures + 1, error: error || 'the request has failed' };
}

/** The state when a request has lasted as long as it may. A watch that is not behind has done what it should. */
export function timeIsUp(state) {
  if (state.step !== 'watch') return failed(state, 'no answer came in time');
  const next = { ...state, step: 'check' };
  return state.held.revision < state.present.revision ? failed(next, 'the member is behind the others') : next;
}

/**
 * The state for another try after a failure. After a watch that had worked, the cache first checks what it holds. Not after each
 * failure: behind a load balancer that takes a good and a bad member in turn, all watches would get the bad one.
 */
export function again(state) {
  return state.step === 'watch' && state.failures === 1 ? { ...state, step: 'check' } : state;
}

function tooLarge(state) {
  return failed(listAgain(state), `the prefix needs more than ${state.maxBytes} bytes: raise maxBytes or name a longer prefix`);
}

function notText(state, key) {
  const shown = atob(key).replace(/[^ -[\]-~]/g, char => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`);
  return failed(listAgain(state), `the key "${shown}" or its value is not UTF-8: change it, name a longer prefix, or set escapeBytes`);
}

/** How long to wait after a failure, in milliseconds. `random` is from 0 to 1, so that not all clients come back at once. */
export function pause({ failures }, random) {
  const [first, longest] = PAUSES;
  return random * Math.min(longest, first * 2 ** (failures - 1));
}

function present({ revision, cluster_id: cluster }, asked) {
  return { revision: Number(revision), cluster, asked };
}

/** The state with what is held from now on. */
function hold(state, held) {
  const asOf = held.revision >= state.present.revision ? state.present.asked : state.asOf;
  return { ...state, held, asOf, draft: null, error: null };
}

function takePage(state, { header, kvs = [], more }, asked) {
  const isFirst = state.draft.revision === 0;
  // All pages are of the revision of the first one.
  const found = isFirst ? present(header, asked) : state.present;
  const draft = change({ ...state.draft, revision: found.revision }, kvs.map(kv => ({ kv })), state.escapeBytes);
  if (draft.undecodable) return notText(state, draft.undecodable);
  if (draft.bytes > state.maxBytes) return tooLarge(state);
  const next = { ...state, present: found };
  if (!more) return hold({ ...next, step: 'watch' }, draft);
  return { ...next, draft, from: btoa(`${atob(kvs.at(-1).key)}\0`), error: null };
}

/** Whether the answer to a check fits what is held. */
function fits(state, { count = 0, kvs: [kv] = [] }) {
  const { written } = state.held;
  if (Number(count) !== written.size) return false;
  if (!kv) return true;
  const revision = Number(kv.mod_revision);
  if (written.get(kv.key) !== revision) return false;
  return !wantsNewest(state) || [...written.values()].every(other => other <= revision);
}

function takeCheck(state, answer, asked) {
  const found = present(answer.header, asked);
  if (found.cluster !== state.present.cluster || found.revision < state.held.revision || !fits(state, answer)) return replaced(state);
  return hold({ ...state, step: 'watch', present: found }, state.held);
}

function replaced(state) {
  return failed(listAgain(state), 'the keyspace is another one than before');
}

function takeNews(state, { header, created, canceled, compact_revision: compacted, cancel_reason: reason, events, fragment }) {
  const { held } = state;
  if (canceled) return failed(listAgain(state), reason || `history before revision ${compacted} is compacted`);
  if (created) return header.cluster_id === state.present.cluster ? hold(state, held) : replaced(state);
  const next = { ...state, failures: 0 };
  if (!events) return hold(next, { ...held, revision: Math.max(held.revision, Number(header.revision)) });
  const draft = change(state.draft ?? held, events, state.escapeBytes);
  if (draft.undecodable) return notText(state, draft.undecodable);
  if (draft.bytes > state.maxBytes) return tooLarge(state);
  return fragment ? { ...next, draft } : hold(next, { ...draft, revision: Number(events.at(-1).kv.mod_revision) });
}

/** What is held after some events, or the first key among them that is `undecodable`. */
function change(held, events, escapeBytes) {
  const entries = new Map(held.entries);
  const written = new Map(held.written);
  let { bytes } = held;
  for (const { type, kv } of events) {
    const [key, value] = [text(kv.key, escapeBytes), text(kv.value ?? '', escapeBytes)];
    if (key === null || value === null) return { undecodable: kv.key };
    if (entries.has(key)) bytes -= size(key, entries.get(key));
    if (type === 'DELETE') {
      entries.delete(key);
      written.delete(kv.key);
    } else {
      entries.set(key, value);
      written.set(kv.key, Number(kv.mod_revision));
      bytes += size(key, value);
    }
  }
  return { ...held, entries, written, bytes };
}

function size(key, value) {
  return ENTRY_BYTES + CHAR_BYTES * (key.length + value.length);
}

/** `null` if the bytes are not UTF-8, and are not to be escaped. */
function text(base64, escapeBytes) {
  const binary = atob(base64);
  // Most text is ASCII, and that is the same in UTF-8.
  if (!/[\x80-\xff]/.test(binary)) return binary;
  try {
    return UTF8.decode(Uint8Array.from(binary, char => char.charCodeAt(0)));
  } catch {
    return escapeBytes ? binary.replace(/[\x80-\xff]/g, char => String.fromCharCode(ESCAPES + char.charCodeAt(0))) : null;
  }
}

/** The keys whose values differ between two maps, with the new values. That of a deleted key is undefined. */
export function changes(before, after) {
  const changed = [];
  for (const [key, value] of after) {
    if (before.get(key) !== value) changed.push({ key, value });
  }
  for (const key of before.keys()) {
    if (!after.has(key)) changed.push({ key, value: undefined });
  }
  return changed;
}
