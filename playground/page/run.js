// The run on the page: its time, its story, and what the reader does to it.

import { SECONDS, groupsOf, shardsOf } from 'page/cluster.js';
import { differences, forgetAfter, tell } from 'page/news.js';
import { EVENTS_PER_SEARCH, breathe, instance } from 'page/simulator.js';

/** Events that a frame may take. More would make the page stutter; time then passes more slowly. */
const EVENTS_PER_FRAME = 1000;
/**
 * Events after which a scene ends. The checks remember a whole run, and going back repeats it, so both grow with its length. One
 * group takes an hour or more to get here, and shards with all clients take ten minutes.
 */
export const EVENTS_MAX = 500_000;
/** Most simulated seconds of faults that a link may ask for. A run with shards has `EVENTS_MAX` events by then. */
const SECONDS_MAX = 600;
/** Milliseconds that a reader gets for each character of a step before the story goes on by itself. */
const READING = 40;

export const run = {
  /** What the run began with, and the same as JSON with what the reader did since. */
  first: {},
  script: '{}',
  state: null,
  /** Simulated time on the page, between two events, and the latest that there has been. */
  time: 0,
  furthest: 0,
  speed: 1,
  isPlaying: false,
  /** The time at which playing pauses by itself, once. */
  pausesAt: Infinity,
  scene: null,
  step: 0,
  /** For each step that the story has reached, the event at which it began. */
  entered: [],
  /** For the present step: for how many milliseconds it has been shown, and whether what it waits for has happened. */
  shownFor: 0,
  isDue: false,
  /** What the steps of the scene remember. */
  memory: {},
  /** A member by its number, or a message by its key. */
  selected: null,
  /** The Raft group whose logs are shown; the reader's choice, if there is one. */
  group: 0,
  chosenGroup: null,
  /** Of a run that is over: its violations, and its last event. */
  verdict: null,
  /** Why the simulator has refused the last thing that it was asked for. */
  trouble: '',
  entries: () => (wasm ? JSON.parse(wasm.entries(run.selected.member, run.group)) : []),
};

/** The instance of the module; null while another one takes the place of one that has failed an assertion. */
let wasm = null;

export async function prepare() {
  wasm = await instance();
}

/** The names of the rules that can be broken, each with the profile in which the simulator notices that. */
export const rules = () => new Map(JSON.parse(wasm.rules()));

/** Does something with the module; returns whether it worked. If an assertion fails, the run ends before it. */
function guarded(work) {
  if (!wasm) return false;
  try {
    work();
    return true;
  } catch (error) {
    const panic = wasm.panicked();
    if (!panic) {
      run.trouble = error.message;
      return false;
    }
    wasm = null;
    conclude(run.verdict ?? { violations: [`an assertion failed: ${panic}`], event: run.state.event });
    run.time = run.state.now_ns;
    prepare().then(() => {
      wasm.begin(run.script);
      wasm.seek(run.state.event);
    });
    return false;
  }
}

function conclude(verdict) {
  if (!run.verdict) tell(run.time, verdict.violations.length > 0 ? 'A check has failed.' : 'The run is over.');
  Object.assign(run, { verdict, isPlaying: false });
}

/** Reads the state. `timeOf` says from it which time the page shows. */
function refresh(timeOf) {
  const before = run.state;
  run.state = JSON.parse(wasm.state());
  const { cluster, event, is_over: isOver } = run.state;
  run.time = timeOf(run.state);
  run.furthest = Math.max(run.furthest, run.time);
  run.group = groupsOf(cluster).includes(run.chosenGroup) ? run.chosenGroup : (shardsOf(cluster)[0]?.group ?? 0);
  if (before && event < before.event) forgetAfter(run.time);
  else if (before) differences(before.cluster, cluster).forEach(text => tell(run.time, text));
  if (isOver) conclude({ violations: JSON.parse(wasm.violations()), event });
}

const ofLastEvent = state => state.now_ns;

/** Begins the run of a script, with the story of a scene or without. Returns whether it is a script. */
export function begin(scene, script) {
  return guarded(() => {
    wasm.begin(JSON.stringify(script));
    Object.assign(run, { scene, first: script, script: JSON.stringify(script), state: null, furthest: 0, speed: 1, isPlaying: true });
    Object.assign(run, { entered: [], memory: {}, selected: null, chosenGroup: null, verdict: null, trouble: '', pausesAt: Infinity });
    forgetAfter(-1);
    refresh(ofLastEvent);
    if (scene) enter(0);
  });
}

/** Shows a run at the end that `toTheEnd` has found. */
export async function showEnd(script, verdict, isWanted) {
  if (begin(null, script) && (await reach(verdict.event, isWanted))) conclude(verdict);
}

/** Shows the moment of a link: an event of the run that has just begun, and what the reader did there. */
export async function showMoment(event, isWanted) {
  if (!(await reach(event, isWanted))) return;
  // The module does these only with the next event.
  const due = (run.first.acts ?? []).filter(([at]) => at === run.state.event).map(([, one]) => one);
  if (due.length > 0) act(...due);
}

/** The script without what the reader did later, before going back. */
export function scriptUpToNow() {
  let { script } = run;
  guarded(() => {
    script = wasm.script();
  });
  return script;
}

/** Why the page refuses the script of a link; empty if it does not. */
export const refusalOf = script =>
  script?.seconds > SECONDS_MAX ? `The page runs at most ${SECONDS_MAX} seconds of faults. Repeat this run with cargo xtask sim.` : '';

// ---- The story ----

function showStep(step) {
  if (step === run.step && run.entered.length > 0) return;
  Object.assign(run, { step, shownFor: 0, isDue: false, speed: run.scene.steps[step].speed ?? run.scene.speed });
}

function enter(step) {
  showStep(step);
  run.entered[step] = run.state.event;
  if (run.scene.steps[step].pause) run.isPlaying = false;
}

/** Keeps the story in step with the time. After the reader has gone back, it takes the same steps at the same events again. */
function follow() {
  if (!run.scene) return;
  const { cluster, event } = run.state;
  const { steps } = run.scene;
  if (event < run.entered.at(-1) || run.step < run.entered.length - 1) {
    showStep(Math.max(0, run.entered.findLastIndex(at => at < event)));
    return;
  }
  const { until, text } = steps[run.step];
  if (!until) return;
  // A step that pauses is about one moment. All others may follow later.
  run.isDue = until(cluster, run.memory) || (run.isDue && !steps[run.step + 1].pause);
  const isRead = run.shownFor >= READING * text.length || !run.isPlaying;
  if (run.isDue && isRead) enter(run.step + 1);
}

/** Does what the button of the present step says. */
export function goOn() {
  const acts = run.scene.steps[run.step].act(run.state.cluster, run.memory);
  run.isPlaying = true;
  if (!acts) run.trouble = 'This is not possible at the moment. Let some time pass, and try again.';
  else if (act(...acts)) enter(run.step + 1);
}

// ---- Time ----

/** Lets so many milliseconds of the reader's time pass. */
export function pass(milliseconds) {
  if (run.first.scene && run.state.event >= EVENTS_MAX) {
    Object.assign(run, { trouble: 'This run is as long as the page allows. Go back, or begin again.', isPlaying: false });
    return;
  }
  guarded(() => {
    if (run.time >= run.pausesAt) run.pausesAt = Infinity;
    const time = Math.min(run.time + (milliseconds / 1000) * run.speed * SECONDS, run.pausesAt);
    const isBehind = wasm.advance(time, EVENTS_PER_FRAME);
    refresh(state => (isBehind || state.is_over ? state.now_ns : time));
    if (run.time === run.pausesAt) run.isPlaying = false;
    run.shownFor += milliseconds;
    follow();
  });
}

/** Moves in time by something that the module does, and stands still there. */
function move(work, timeOf = ofLastEvent) {
  run.isPlaying = false;
  guarded(() => {
    work();
    refresh(timeOf);
    follow();
  });
}

export const step = () => move(() => wasm.step());
export const stepBack = () => move(() => wasm.back());
export const toEvent = event => move(() => wasm.seek(event));
export const toTime = time => move(() => (time < run.time ? wasm.rewind_to(time) : wasm.advance(time, EVENTS_MAX)), () => time);

/** Goes forward to an event in slices, so that the page hears the reader. Returns false if the reader has done something else. */
async function reach(event, isWanted) {
  for (;;) {
    const next = Math.min(event, run.state.event + EVENTS_PER_SEARCH);
    toEvent(next);
    const { state } = run;
    // A run may end before the event.
    if (next === event || state.event !== next) return true;
    await breathe();
    if (!isWanted() || run.state !== state) return false;
  }
}

// ---- What the reader does ----

/** Does something to the cluster; returns whether that was possible. What the reader did later, before going back, is forgotten. */
export function act(...acts) {
  return guarded(() => {
    if (run.state.is_over) throw new Error('This run is over. Go back, or begin again.');
    for (const one of acts) {
      wasm.act(JSON.stringify(one));
      Object.assign(run, { script: wasm.script(), furthest: run.time, verdict: null, entered: run.entered.slice(0, run.step + 1) });
    }
    refresh(() => run.time);
  });
}

/** The last lines of the trace, as the simulator prints them. */
export function lines() {
  let found = [];
  guarded(() => {
    found = JSON.parse(wasm.lines());
  });
  return found;
}
