// What `althing why --since` says. The times are in the address of the page, so that a link shows others the same comparison.

import { clock, span, write } from '/text.js';

/** The times that can be chosen, in seconds. Members remember 26 hours. */
const TIMES = [60, 300, 900, 1800, 3600, 7200, 21_600, 43_200, 86_400];
/** The window of the member if the address names none. */
const SINCE = '900';
/** How long an answer may take, in milliseconds. The member itself waits for two seconds for others. */
const PATIENCE = 10_000;

const find = id => document.getElementById(id);
const form = find('times');
const ago = seconds => `${seconds ? span(seconds) : '0 s'} ago`;
const during = ({ sinceSeconds, untilSeconds }) =>
  untilSeconds ? `${span(sinceSeconds)} to ${ago(untilSeconds)}` : `the last ${span(sinceSeconds)}`;

function make(tag, ...parts) {
  const element = document.createElement(tag);
  element.append(...parts);
  return element;
}

const item = (name, text) => make('li', make('strong', name), ` ${text}`);
const measured = value =>
  item(value.member, `${value.text}, ${ago(value.beganSecondsAgo)} for ${span(value.beganSecondsAgo - value.endedSecondsAgo)}`);
const happened = event => item(event.member, `${ago(event.secondsAgo)}: ${event.text}`);
/** A section with a list; nothing without items. */
const listed = (title, items) => (items.length ? [make('section', make('h2', title), make('ul', ...items))] : []);

function suspected(finding, place) {
  // Commands stand between backticks.
  const next = finding.next.split('`').map((part, at) => (at % 2 ? make('code', part) : part));
  const step = make('p', make('strong', 'Next: '), ...next);
  const items = make('ul', ...finding.evidence.map(measured), ...finding.events.map(happened));
  const section = make('section', make('h2', `${place + 1}. ${finding.title}`), items, step);
  section.style.overflowWrap = 'anywhere';
  return section;
}

function show(report) {
  if (report.findings.length) write(find('headline'), `Most likely: ${report.findings[0].title}`, 'warn');
  else if (report.members) write(find('headline'), 'Nothing unusual', 'good');
  else write(find('headline'), 'No member remembers enough to compare');
  const { now, before } = report.windows;
  write(find('compared'), `At ${clock(Date.now() / 1000)}: ${during(now)} against ${during(before)}.`, 'quiet');
  find('report').replaceChildren(
    ...report.findings.map(suspected),
    ...listed('Also changed', report.effects.map(measured)),
    ...listed('What this answer lacks', report.gaps.map(gap => make('li', gap))),
    ...listed('All events', report.events.map(happened)),
  );
}

/** Ends the question before, whose answer would be that for other times. */
let asking = new AbortController();

async function compare() {
  asking.abort();
  asking = new AbortController();
  const { signal } = asking;
  const query = new URLSearchParams([...new FormData(form)].filter(([, seconds]) => seconds));
  history.replaceState(null, '', `?${query}`);
  find('json').search = query;
  try {
    const answer = await fetch(find('json').href, { signal: AbortSignal.any([signal, AbortSignal.timeout(PATIENCE)]) });
    const json = await answer.json();
    if (!answer.ok) throw new Error(json.message);
    show(json);
  } catch (error) {
    if (signal.aborted) return;
    write(find('headline'), 'No comparison', 'bad');
    write(find('compared'), `This member does not answer, or refuses: ${error.message}.`);
    find('report').replaceChildren();
  }
}

const given = new URLSearchParams(location.search);
for (const select of form.querySelectorAll('select')) {
  const chosen = given.get(select.name) ?? (select.name === 'sinceSeconds' ? SINCE : '');
  const times = new Set([...TIMES, Number(chosen)].filter(seconds => seconds > 0).sort((one, other) => one - other));
  const words = seconds => (select.name === 'beforeSeconds' ? `${span(seconds)} earlier` : ago(seconds));
  select.append(...[...times].map(seconds => new Option(words(seconds), seconds)));
  select.value = chosen;
}
form.addEventListener('submit', event => {
  event.preventDefault();
  compare();
});
compare();
