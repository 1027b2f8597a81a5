// Follows the keys with a prefix, by the cache of docs/use/edge.md. It asks the client port: the admin port gives no values to any caller.

import { open } from '/cache.js';
import { count, fill, several, span, write } from '/text.js';

/** Rows of the table, and characters of a value. A person reads no more, and more would make the page slow. */
const ROWS_MAX = 200;
const CHARS_MAX = 300;
/** Between two drawings, in milliseconds, however often the keys change. */
const INTERVAL = 250;
/** The admin port is usually the client port plus this. */
const PORT_DISTANCE = 2;

const find = id => document.getElementById(id);
/** Ends the cache that is open. */
let stop;

const shorten = value => (value.length > CHARS_MAX ? `${value.slice(0, CHARS_MAX)} …` : value);

function showKeys(cache) {
  const all = [...cache.entries()].sort(([one], [other]) => (one < other ? -1 : 1));
  const rows = all.slice(0, ROWS_MAX).map(pair => pair.map(text => ({ text: shorten(text), tone: 'key' })));
  const rest = all.length - rows.length;
  if (rest > 0) rows.push([{ text: `${several(rest, 'more key')}: name a longer prefix.`, tone: 'quiet' }]);
  fill(find('key-rows'), rows.length ? rows : [[{ text: 'No key has this prefix.', tone: 'quiet' }]]);
}

/** Draws a cache from now on. Returns a function that ends this, and the cache. */
function show(cache) {
  let drawn;
  const draw = () => {
    if (drawn !== cache.revision) showKeys(cache);
    drawn = cache.revision;
    write(find('key-note'), cache.error ? `Not up to date: ${cache.error}. The page tries again.` : '', 'bad');
    write(find('key-age'), `At revision ${count(drawn)}. The cluster had nothing newer ${span(Math.ceil(cache.age() / 1000))} ago.`, 'quiet');
  };
  draw();
  const timer = setInterval(draw, INTERVAL);
  return () => {
    clearInterval(timer);
    cache.close();
  };
}

async function begin() {
  const token = find('key-token').value;
  const options = { endpoint: find('key-endpoint').value.replace(/\/$/, ''), prefix: find('key-prefix').value };
  write(find('key-note'), 'Reading …', 'quiet');
  try {
    stop = show(await open({ ...options, escapeBytes: true, headers: token ? { authorization: token } : {} }));
  } catch (error) {
    const advice = `The port must be on 127.0.0.1 or localhost, and the member needs --cors ${location.origin}.`;
    write(find('key-note'), `${error.message}. ${advice}`, 'bad');
  }
}

function end() {
  stop();
  stop = undefined;
  for (const id of ['key-note', 'key-age']) write(find(id), '');
}

let isOpening = false;
find('key-endpoint').value = `${location.protocol}//${location.hostname}:${location.port - PORT_DISTANCE}`;
find('key-form').addEventListener('submit', async event => {
  event.preventDefault();
  if (isOpening) return;
  isOpening = true;
  await (stop ? end() : begin());
  isOpening = false;
  find('key-table').hidden = !stop;
  write(find('key-follow'), stop ? 'Stop' : 'Follow');
});
