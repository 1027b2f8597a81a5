// Connects the page with the run: frames, buttons, keys and links.

import * as acts from 'page/cluster.js';
import { capital, find, html, reveal, set, write } from 'page/dom.js';
import { LANGUAGES, languageOf, storyIn } from 'page/languages.js';
import { drawPanels } from 'page/panels.js';
import { drawCluster, drawMessages } from 'page/picture.js';
import {
  EVENTS_MAX, act, begin, goOn, lines, pass, prepare, refusalOf, rules, run, scriptUpToNow, showEnd, showMoment, step, stepBack, toEvent, toTime,
} from 'page/run.js';
import { SCENES } from 'page/scenes.js';
import { load, toTheEnd } from 'page/simulator.js';
import { explain, momentOf } from 'page/verdict.js';

const { SECONDS } = acts;
/** Seeds that are tried with a broken rule. Most rules need fewer than sixty. */
const SEEDS_MAX = 300;
/** Events before a violation that the reader can watch again, and the seconds that they should take. */
const EVENTS_BEFORE = 80;
const SECONDS_BEFORE = 8;
/** Milliseconds between two drawings of what does not move. Text that changes more often cannot be read. */
const REDRAW = 100;
/** Most milliseconds that a frame stands for. A page in the background gets no frames, and must not catch up later. */
const FRAME_MAX = 100;

let language = languageOf(navigator.languages);
let [lastFrame, lastDrawing] = [0, 0];
/** The time to which the reader has pulled the slider. Going there takes long, so only the last one of a frame counts. */
let pulledTo = null;
/** Counts what the reader has begun, so that a search notices that it is no longer wanted. */
let turn = 0;

// ---- Drawing ----

function show() {
  drawCluster(run);
  drawMessages(run);
  drawPanels(run);
  showTime();
  showStory();
  showVerdict();
  write(find('trouble'), capital(run.trouble));
}

function showTime() {
  const time = `${(run.time / SECONDS).toFixed(run.speed < 0.1 ? 3 : 1)} s`;
  write(find('clock'), time);
  write(find('place'), `Event ${run.state.event}, trace hash ${run.state.trace_hash}`);
  write(find('play'), run.isPlaying ? 'Pause' : 'Play');
  const { options, selectedIndex } = find('speed');
  if (Number(options[selectedIndex].value) !== run.speed) find('speed').value = String(run.speed);
  set(find('time'), { max: Math.ceil((run.furthest / SECONDS) * 10) / 10, 'aria-valuetext': time });
  if (pulledTo === null) find('time').value = run.time / SECONDS;
}

function showStory() {
  const { scene } = run;
  SCENES.forEach((one, at) => {
    write(find('scenes').children[at], storyIn(language, one).title);
    set(find('scenes').children[at], { 'aria-pressed': one === scene });
  });
  for (const id of ['scenes', 'told']) set(find(id), { lang: language });
  reveal(find('story-part'), scene !== null);
  if (!scene) return;
  const story = storyIn(language, scene);
  const { text, button } = story.steps[run.step];
  const isLast = run.step === scene.steps.length - 1;
  write(find('scene-name'), story.title);
  write(find('progress'), scene.steps.length > 1 ? `${run.step + 1} / ${scene.steps.length}` : '');
  write(find('story'), text);
  write(find('go-on'), button ?? '');
  reveal(find('go-on'), button !== undefined, find('story-part'));
  write(find('rule-text'), story.broken ?? '');
  reveal(find('ending'), isLast && scene.rule !== undefined, find('story-part'));
  reveal(find('free'), scene.rule === undefined);
}

function showVerdict() {
  reveal(find('verdict'), run.verdict !== null, find('stage'));
  if (!run.verdict) {
    reveal(find('trace'), false);
    return;
  }
  const found = run.verdict.violations.map(violation => explain(violation, run.state.cluster));
  const { seed, profile, mutant } = run.first;
  set(find('verdict'), { class: found.length > 0 ? 'bad' : '' });
  write(find('verdict-title'), found.length > 0 ? `A promise is broken: ${found[0].promise}` : 'The run is over, and every promise was kept');
  write(find('meaning'), found[0]?.meaning ?? '');
  write(find('violations'), [...new Set(found.map(one => one.text))].join('\n'));
  write(find('origin'), profile ? `Profile ${profile}, seed ${seed}${mutant ? `, with the mutant ${mutant}` : ''}.` : '');
}

function frame(stamp) {
  requestAnimationFrame(frame);
  const passed = Math.min(stamp - lastFrame, FRAME_MAX);
  lastFrame = stamp;
  if (pulledTo !== null) {
    toTime(pulledTo);
    pulledTo = null;
  } else if (run.isPlaying) {
    pass(passed);
  } else {
    return;
  }
  if (run.isPlaying && stamp - lastDrawing < REDRAW) {
    drawMessages(run);
  } else {
    lastDrawing = stamp;
    show();
  }
}

// ---- Scenes, broken rules, and links ----

const setLink = values => history.replaceState(null, '', `#${new URLSearchParams(values)}`);

/** Ends a search that is under way. Returns a function that says whether nothing else has begun since. */
function takeTurn() {
  turn += 1;
  const own = turn;
  write(find('status'), '');
  return () => own === turn;
}

function openScene(scene, script = scene.script) {
  takeTurn();
  setLink({ scene: scene.id });
  begin(scene, script);
}

/** Runs scripts to their ends, until a check fails or the last one has ended, and shows that end. */
async function findEnd(scripts, saying) {
  const isWanted = takeTurn();
  run.isPlaying = false;
  try {
    for (const script of scripts) {
      write(find('status'), saying(script));
      const verdict = await toTheEnd(script, isWanted);
      if (!verdict || !isWanted()) return;
      if (verdict.violations.length === 0 && script !== scripts.at(-1)) continue;
      setLink(script);
      await showEnd(script, verdict, isWanted);
      if (!isWanted()) return;
      if (verdict.violations.length === 0 && scripts.length > 1) run.trouble = `No check has failed in ${scripts.length} runs. Some rules matter only under rare faults.`;
      break;
    }
  } catch (error) {
    run.trouble = error.message;
  }
  takeTurn();
  show();
  // The reader may have asked for it far below.
  find('verdict').focus();
}

function search(mutant) {
  const profile = rules().get(mutant);
  const scripts = Array.from({ length: SEEDS_MAX }, (_, at) => ({ profile, seed: String(at + 1), mutant }));
  findEnd(scripts, ({ seed }) => `The simulator runs seed ${seed} with the mutant ${mutant}. Choose a scene to stop the search.`);
}

/** Plays the last events before the violation again, slowly. */
function watchEnd() {
  const moment = momentOf(run.verdict.violations[0]);
  if (moment) toTime(moment);
  else toEvent(run.verdict.event);
  const end = run.time;
  toEvent(Math.max(0, run.state.event - EVENTS_BEFORE));
  const speeds = [...find('speed').options].map(option => Number(option.value));
  run.speed = speeds.findLast(speed => (end - run.time) / speed >= SECONDS_BEFORE * SECONDS) ?? speeds[0];
  Object.assign(run, { isPlaying: true, pausesAt: moment ?? Infinity });
}

/** Opens what the address of the page asks for. */
function followLink() {
  const { scene, script, event, seed, profile, mutant, seconds } = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  const isWanted = takeTurn();
  const named = SCENES.find(one => one.id === scene) ?? SCENES[0];
  const fallBack = trouble => {
    begin(named, named.script);
    run.trouble = trouble;
  };
  fallBack('');
  if (script) {
    try {
      const given = JSON.parse(script);
      const refusal = refusalOf(given);
      if (!refusal && begin(null, given)) showMoment(Math.min(Number(event) || 0, EVENTS_MAX), isWanted).then(show);
      else fallBack(refusal || run.trouble);
    } catch (error) {
      fallBack(`This link is damaged: ${error.message}. Copy it again.`);
    }
  } else if (seed) {
    const given = Object.entries({ profile, seed, mutant, seconds: seconds && Number(seconds) }).filter(([, value]) => value);
    run.trouble = refusalOf({ seconds });
    if (!run.trouble) findEnd([Object.fromEntries(given)], () => 'The simulator repeats the run of this link.');
  }
}

// ---- Buttons and keys ----

const selected = () => run.selected.member;
const key = () => find('key').value || 'k0';

/** What each button does, by its id. */
const BUTTONS = {
  play: () => { run.isPlaying = !run.isPlaying; },
  step,
  'step-back': stepBack,
  'go-on': goOn,
  again: () => begin(run.scene, run.first),
  heal: () => act(acts.heal()),
  copy: () => {
    setLink({ script: scriptUpToNow(), event: run.state.event });
    write(find('copied'), 'The address of this page now leads to this moment.');
  },
  'next-scene': () => openScene(SCENES[SCENES.indexOf(run.scene) + 1]),
  'break-rule': () => search(run.scene.rule),
  search: () => search(find('rule').value),
  'watch-end': watchEnd,
  'show-trace': () => {
    write(find('trace'), lines().join('\n'));
    reveal(find('trace'), true);
    find('trace').scrollTop = find('trace').scrollHeight;
  },
  'start-free': () => {
    const [members, clients] = ['member-count', 'client-count'].map(id => Number(find(id).value));
    openScene(run.scene, { scene: find('world').value, members, clients, seed: String(Math.floor(Math.random() * 1e9)) });
  },
  'want-shards': () => act(acts.wantShards(Number(find('shard-count').value))),
  stop: () => act((acts.memberOf(run.state.cluster, selected()).process === 'is down' ? acts.start : acts.crash)(selected())),
  'pause-member': () => act(acts.pause(selected(), 8)),
  'cut-off': () => act(acts.cutOff(selected())),
  'hang-disk': () => act(acts.hangDisk(selected(), 10)),
  wipe: () => act(acts.wipe(selected())),
  'clock-ahead': () => act(acts.clockAhead(selected(), 10)),
  read: () => act(acts.get(selected(), key())),
  // The checks tell writes apart by their values.
  write: () => act(acts.put(selected(), key(), `${find('value').value}-${run.state.event}`)),
};

const KEYS = { ' ': BUTTONS.play, ArrowRight: step, ArrowLeft: stepBack, Escape: () => { run.selected = null; } };

/** Selects the member or the message that an element stands for. A message would be gone at once if time went on. */
function select(element) {
  const { member, message } = element.dataset;
  if (message) Object.assign(run, { selected: { message }, isPlaying: false });
  else run.selected = run.selected?.member === Number(member) ? null : { member: Number(member) };
}

/** Does something for the reader, and shows what comes of it. */
function respond(work) {
  run.trouble = '';
  write(find('copied'), '');
  work();
  show();
}

function listen() {
  const on = (id, type, work) => find(id).addEventListener(type, event => respond(() => work(event.target)));
  for (const [id, work] of Object.entries(BUTTONS)) on(id, 'click', () => work());
  on('scenes', 'click', button => button.value && openScene(SCENES.find(scene => scene.id === button.value)));
  on('message-list', 'click', button => button.dataset.message && select(button));
  on('members', 'click', target => select(target.closest('[data-member]')));
  // On a phone the facts are below the picture.
  find('members').addEventListener('click', () => find('member-name').scrollIntoView({ block: 'nearest' }));
  // Not a click: by its end, the message has moved on.
  on('messages', 'pointerdown', target => select(target.closest('[data-message]')));
  on('speed', 'change', ({ value }) => { run.speed = Number(value); });
  on('group', 'change', ({ value }) => { run.group = run.chosenGroup = Number(value); });
  on('language', 'change', ({ value }) => { language = value; });
  find('time').addEventListener('input', ({ target }) => { pulledTo = Math.min(target.valueAsNumber * SECONDS, run.furthest); });
  document.addEventListener('keydown', event => {
    const { target, key: pressed } = event;
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const selects = target.dataset.member && (pressed === 'Enter' || pressed === ' ');
    // Fields and what scrolls need all keys themselves, and buttons need the space bar.
    if (!selects && target.closest(`input, select, .scrolls${pressed === ' ' ? ', button, summary' : ''}`)) return;
    const work = selects ? () => select(target) : KEYS[pressed];
    if (!work) return;
    event.preventDefault();
    respond(work);
  });
  // Not for links within the page.
  addEventListener('hashchange', () => location.hash.includes('=') && respond(followLink));
}

try {
  await load();
  await prepare();
} catch (error) {
  write(find('trouble'), `The simulator cannot be loaded: ${error.message}. It needs a browser with WebAssembly and DecompressionStream.`);
  throw error;
}
find('scenes').append(...SCENES.map(scene => html('button', { type: 'button', value: scene.id })));
find('rule').append(...[...rules().keys()].map(rule => html('option', {}, rule)));
find('language').append(...Object.entries(LANGUAGES).map(([code, name]) => html('option', { value: code, lang: code }, name)));
find('language').value = language;
listen();
respond(followLink);
find('content').hidden = false;
requestAnimationFrame(frame);
