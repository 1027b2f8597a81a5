// The heat map: the load of key ranges over time, as a picture that is read cell by cell, and as a table.
//
// Variables are named as page.js says.

import { about, bytes, count, fill, hour, write } from '/text.js';

/** Columns that are drawn at least, so that the first minute does not fill the whole width. */
const COLUMNS_MIN = 10;
/** Columns that decide which ranges are the busiest. */
const LATELY = 5;
/** Ranges in the table. */
const BUSIEST = 8;
const COLOURS = 5;
/** The place on the scale of colours, from 0 to 1, that a single request gets: it differs from none. */
const FAINT = 0.06;
/** Keys and times that are written at the map's edges at most. More would overlap on a phone. */
const KEYS_NAMED = 16;
const TIMES_NAMED = 4;
/** How the member writes the end of a key that comes right after another. */
const NEXT = '\\x00';

const METRICS = {
  reads: { of: range => range.reads, text: number => `${count(number)} reads`, short: about },
  writes: { of: range => range.writes, text: number => `${count(number)} writes`, short: about },
  bytes: { of: range => range.bytes, text: bytes, short: bytes },
};

const find = id => document.getElementById(id);
const canvas = find('heat-map');
const sum = numbers => numbers.reduce((all, number) => all + number, 0);

/** The last answer, for the controls. */
let last;
/** What the picture shows: the first key, the keys in words and the numbers of each row, when its columns began, and how numbers are written. */
let drawn = { names: [], spans: [], rows: [], times: [], text: String };
/** The cell that is read: the name of its row, and its time. */
let cursor;

/** The colours of the scale, from the style sheet, as lists of red, green and blue. */
function colours() {
  const style = getComputedStyle(document.documentElement);
  return Array.from({ length: COLOURS }, (_, step) => {
    const hex = Number.parseInt(style.getPropertyValue(`--heat-${step}`).trim().slice(1), 16);
    return [hex >> 16, (hex >> 8) & 255, hex & 255];
  });
}

function paint() {
  const { rows, times } = drawn;
  canvas.width = Math.max(times.length, 1);
  canvas.height = Math.max(rows.length, 1);
  if (!rows.length) return;
  const scale = colours();
  const context = canvas.getContext('2d');
  const image = context.createImageData(times.length, rows.length);
  const most = Math.max(1, ...rows.flat());
  rows.flat().forEach((number, at) => {
    // By the root: in proportion, all beside a hot key would look the same, and by orders of magnitude all would look hot.
    const place = (number && Math.max(Math.sqrt(number / most), FAINT)) * (COLOURS - 1);
    const step = Math.min(Math.floor(place), COLOURS - 2);
    const colour = scale[step].map((from, part) => from + (scale[step + 1][part] - from) * (place - step));
    image.data.set([...colour, 255], at * 4);
  });
  context.putImageData(image, 0, 0);
}

/** Writes every so many of the texts along an edge of the map, each at its row or column. `line` is the property of the grid for that. */
function label(id, texts, most, line) {
  const every = Math.ceil(texts.length / most);
  const places = texts.map((_, at) => at).filter(at => at % every === 0 && at + every <= texts.length);
  find(id).replaceChildren(...places.map((at, number) => {
    const box = document.createElement('span');
    box.textContent = texts[at];
    box.style[line] = `${at + 1} / ${(places[number + 1] ?? texts.length) + 1}`;
    return box;
  }));
}

/** The keys of a row in words, from its first key and that of the next row. */
function between(first, next = 'the last key') {
  if (next === first + NEXT) return `only ${first}`;
  const from = first.endsWith(NEXT) ? `after ${first.slice(0, -NEXT.length)}` : first;
  return `${from} to ${next.replace(NEXT, '')}`;
}

/** Puts the frame around the cell that is read, if it is still there. */
function frame() {
  const row = cursor ? drawn.names.indexOf(cursor.name) : -1;
  const column = cursor ? drawn.times.indexOf(cursor.time) : -1;
  const box = find('cursor');
  box.hidden = row < 0 || column < 0;
  if (box.hidden) return;
  const part = (number, all) => `${100 * number / all}%`;
  box.style.left = part(column, drawn.times.length);
  box.style.width = part(1, drawn.times.length);
  box.style.top = part(row, drawn.names.length);
  box.style.height = part(1, drawn.names.length);
}

/** Reads one cell. Numbers beyond the edges mean the edge. */
function read(row, column) {
  const { names, spans, rows, times, text } = drawn;
  if (!names.length) return;
  const inside = (number, all) => Math.min(Math.max(number, 0), all - 1);
  const [y, x] = [inside(row, names.length), inside(column, times.length)];
  cursor = { name: names[y], time: times[x] };
  write(find('cell'), `${hour(times[x])}: ${text(rows[y][x])}, ${spans[y]}`);
  frame();
}

function point(event) {
  const box = canvas.getBoundingClientRect();
  const at = (offset, size, all) => Math.floor(offset / size * all);
  read(at(event.clientY - box.top, box.height, drawn.names.length), at(event.clientX - box.left, box.width, drawn.times.length));
}

function press(event) {
  const moves = { ArrowUp: [-1, 0], ArrowDown: [1, 0], ArrowLeft: [0, -1], ArrowRight: [0, 1], Home: [0, -Infinity], End: [0, Infinity] };
  const move = moves[event.key];
  if (!move) return;
  event.preventDefault();
  const row = cursor ? drawn.names.indexOf(cursor.name) : 0;
  const column = cursor ? drawn.times.indexOf(cursor.time) : drawn.times.length;
  read(Math.max(row, 0) + move[0], Math.max(column, 0) + move[1]);
}

/** Fills the list of keyspaces, which is hidden while there is one. Returns the one that is chosen. */
function choose(names) {
  const list = find('heat-keyspace');
  const present = Array.from(list.options, option => option.value);
  if (present.join('\n') !== names.join('\n')) {
    const before = list.value;
    list.replaceChildren(...names.map(name => new Option(name)));
    list.value = [before, 'default'].find(name => names.includes(name)) ?? names[0] ?? '';
  }
  find('heat-keyspaces').hidden = names.length < 2;
  return list.value;
}

function listBusiest(metric) {
  const { spans, rows, times } = drawn;
  const all = rows.map((numbers, at) => ({ name: spans[at], numbers, lately: sum(numbers.slice(-LATELY)) }));
  const whole = sum(all.map(one => one.lately));
  const busiest = all.filter(one => one.lately > 0).sort((one, other) => other.lately - one.lately).slice(0, BUSIEST);
  const lines = busiest.map(({ name, numbers, lately }) => {
    const peak = Math.max(...numbers);
    return [
      { text: name, tone: 'key' },
      `${Math.round(100 * lately / whole)} %`,
      metric.short(numbers.at(-2) ?? numbers.at(-1)),
      `${metric.short(peak)} at ${hour(times[numbers.indexOf(peak)])}`,
    ];
  });
  fill(find('busiest-rows'), lines.length ? lines : [[{ text: 'Nothing in the last five minutes.', tone: 'quiet' }]]);
}

/** Draws the map and its table. */
export function showHeat(activity) {
  last = activity;
  const heat = activity.heat;
  const chosen = choose([...new Set(heat.ranges.map(range => range.keyspace))]);
  const metric = METRICS[document.querySelector('input[name=metric]:checked').value];
  const ranges = heat.ranges.filter(range => range.keyspace === chosen);
  const columns = Math.max(0, ...ranges.map(range => range.reads.length));
  const isBusy = column => ranges.some(range => range.reads[column] || range.writes[column]);
  let first = 0;
  while (first < columns - COLUMNS_MIN && !isBusy(first)) first += 1;
  const names = ranges.map((range, at) => activity.redacted ? `range ${at + 1}` : range.start || 'the first key');
  drawn = {
    names,
    spans: activity.redacted ? names : names.map((name, at) => between(name, names[at + 1])),
    rows: ranges.map(range => metric.of(range).slice(first)),
    times: Array.from({ length: columns - first }, (_, column) => heat.lastBegan - (columns - first - 1 - column) * heat.columnSeconds),
    text: metric.text,
  };
  label('heat-keys', names.map(name => name.replace(NEXT, '')), KEYS_NAMED, 'gridRow');
  label('heat-times', drawn.times.map(hour), TIMES_NAMED, 'gridColumn');
  write(find('heat-most'), `${metric.text(Math.max(0, ...drawn.rows.flat()))} a minute`);
  paint();
  frame();
  listBusiest(metric);
}

const again = () => last && showHeat(last);
for (const control of document.querySelectorAll('input[name=metric], #heat-keyspace')) control.addEventListener('change', again);
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', again);
canvas.addEventListener('pointermove', point);
canvas.addEventListener('pointerdown', point);
canvas.addEventListener('keydown', press);
