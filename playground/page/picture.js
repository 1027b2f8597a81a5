// Draws members, links, messages and clients.

import { SECONDS, groupsOf, isSharded, nameOf, replicaOf, shardsOf } from 'page/cluster.js';
import { find, match, set, span, svg, write } from 'page/dom.js';

/** The size of the picture, as in index.html. It is nearly square, so that it is large on a phone. */
const [WIDTH, HEIGHT] = [480, 420];
/** Radius of a member, and of the ring on which the members stand. */
const RADIUS = 42;
const RING = { x: 170, y: 145 };
/** From the middle of a member to that of the label above or below it. */
const LABEL_DISTANCE = 63;
/** Messages travel beside their link, each direction on its own side, and those of one frame behind one another. */
const LANE = 8;
const QUEUE = 9;
/** With reduced motion, a message stands at this part of its way until it arrives. */
const STANDS_AT = 0.35;
/** How long the answer to a client is shown beside its member, and that to the reader, which is the last client. */
const ANSWER_SHOWN = 1.5 * SECONDS;
const OWN_ANSWER_SHOWN = 8 * SECONDS;
/** Characters of a client's label, and the width of one. */
const LABEL_CHARS_MAX = 22;
const CHAR_WIDTH = 7.9;
/** The width that a replica takes in the row beside its member, and the most that the row may take. */
const CHIP = 25;
const ROW_MAX = 150;

const reducedMotion = matchMedia('(prefers-reduced-motion: reduce)');

/** What kinds of messages look like: a class for the colour, and a letter for readers without colours. */
const LOOKS = [
  [/heartbeat|liveness|commit index|hibernation/, 'heartbeat', ''],
  [/lease|roster|revocation/, 'lease', 'L'],
  [/vote|leadership/, 'vote', 'V'],
  [/append|command/, 'append', 'A'],
  [/snapshot/, 'snapshot', 'S'],
  [/read|revision/, 'read', 'R'],
  [/^/, 'heartbeat', ''],
];

function lookOf({ kind }) {
  const [, family, letter] = LOOKS.find(([pattern]) => pattern.test(kind));
  return { family, letter };
}

export const keyOfMessage = message => message.id.join('.');

const moveTo = ({ x, y }) => `translate(${x.toFixed(1)} ${y.toFixed(1)})`;

/** Where the members are: on a ring, the first one at the top. */
function places({ members }) {
  const angles = members.map((_, at) => 2 * Math.PI * (at / members.length) - Math.PI / 2);
  const lowest = Math.max(...angles.map(Math.sin));
  const middle = HEIGHT / 2 + (RING.y * (1 - lowest)) / 2;
  const place = angle => ({ x: WIDTH / 2 + RING.x * Math.cos(angle), y: middle + RING.y * Math.sin(angle), isLow: Math.sin(angle) > 0.1 });
  return new Map(members.map((member, at) => [member.number, place(angles[at])]));
}

/** Where something of this width stands beside a member: away from the links, and within the picture. */
function beside({ x, y, isLow }, width) {
  return { x: Math.min(Math.max(x, width / 2 + 2), WIDTH - width / 2 - 2), y: y + (isLow ? LABEL_DISTANCE : -LABEL_DISTANCE) };
}

/** Draws the messages alone. `time` lies between two events, so that they move evenly. */
export function drawMessages({ state: { cluster }, time, selected }) {
  const where = places(cluster);
  const shown = cluster.messages.filter(({ from, to }) => from !== to && where.has(from) && where.has(to));
  // Heartbeats lie below all others.
  shown.sort((one, other) => lookOf(one).letter.length - lookOf(other).letter.length);
  match(find('messages'), shown, keyOfMessage, makeMessage, (mark, message) => {
    const [start, end] = [where.get(message.from), where.get(message.to)];
    const length = Math.hypot(end.x - start.x, end.y - start.y);
    const [dx, dy] = [(end.x - start.x) / length, (end.y - start.y) / length];
    const way = (time - message.sent_ns) / Math.max(1, message.arrives_ns - message.sent_ns);
    const part = reducedMotion.matches ? STANDS_AT : Math.min(1, Math.max(0, way));
    const far = RADIUS + (length - 2 * RADIUS) * part - QUEUE * Math.min(message.id[1], 3);
    set(mark, {
      transform: moveTo({ x: start.x + dx * far - dy * LANE, y: start.y + dy * far + dx * LANE }),
      'data-selected': keyOfMessage(message) === selected?.message,
    });
  });
}

function makeMessage(message) {
  const { family, letter } = lookOf(message);
  const isAnswer = /accepted|rejected|answer|vote$|index$|^read lease$/.test(message.kind);
  return svg(
    'g',
    { class: `message ${family}${isAnswer ? ' answer' : ''}`, 'data-message': keyOfMessage(message) },
    // A finger needs more room than the mark takes.
    svg('circle', { r: 18, class: 'reach' }),
    svg('circle', { r: letter ? 9.5 : 4, class: 'mark' }),
    svg('text', { dy: 4 }, letter),
  );
}

/** Draws all that does not move. */
export function drawCluster(run) {
  const { cluster } = run.state;
  const where = places(cluster);
  drawLinks(cluster, where);
  drawMembers(run, where);
  drawReplicas(cluster, where);
  drawClients(run, where);
}

function drawLinks(cluster, where) {
  const numbers = [...where.keys()];
  const links = numbers.flatMap(from => numbers.filter(to => to > from).map(to => [from, to]));
  match(find('links'), links, String, () => svg('line'), (line, link) => {
    const [start, end] = link.map(number => where.get(number));
    const isCut = cluster.cut.some(pair => pair.every(number => link.includes(number)));
    set(line, { x1: start.x, y1: start.y, x2: end.x, y2: end.y, class: isCut ? 'cut' : 'link' });
  });
}

/** What a member is: a class, and two short lines. */
function standing(cluster, member) {
  if (member.process !== 'runs') return ['stopped', member.process.replace('is ', ''), ''];
  const trouble = member.disk === 'works' ? '' : 'bad disk';
  if (isSharded(cluster)) {
    const led = member.replicas.filter(replica => replica.role === 'leader').length;
    return ['', `leads ${led}`, trouble || `of ${member.replicas.length}`];
  }
  const replica = replicaOf(member, 0);
  return replica ? [replica.role, replica.role.replace('pre-candidate', 'pre-vote'), trouble || `term ${replica.term}`] : ['learner', 'empty', ''];
}

function drawMembers({ state: { cluster }, selected, verdict }, where) {
  const make = member =>
    svg(
      'g',
      { tabindex: 0, role: 'button', 'data-member': member.number },
      svg('circle', { r: RADIUS + 6, class: 'halo' }),
      svg('circle', { r: RADIUS, class: 'body' }),
      svg('text', { class: 'number', dy: -12 }, String(member.number)),
      svg('text', { class: 'role', dy: 7 }),
      svg('text', { class: 'term', dy: 24 }),
    );
  const coordinators = shardsOf(cluster).flatMap(shard => shard.prepared.map(([, coordinator]) => coordinator));
  match(find('members'), cluster.members, member => member.number, make, (mark, member) => {
    const [look, role, term] = standing(cluster, member);
    const hasLease = !isSharded(cluster) && replicaOf(member, 0)?.reads_locally;
    const isNamed = verdict ? verdict.violations[0]?.includes(member.id) : coordinators.includes(member.number);
    set(mark, {
      transform: moveTo(where.get(member.number)),
      class: `member ${look}${hasLease ? ' leased' : ''}${isNamed ? ' named' : ''}`,
      'aria-pressed': selected?.member === member.number,
      'aria-label': `Member ${member.number}: ${role} ${term}${hasLease ? ', has a read lease' : ''}`,
    });
    write(mark.querySelector('.role'), role);
    write(mark.querySelector('.term'), term);
  });
}

/** With shards: a square for each replica of a member. Those of leaders are filled. */
function drawReplicas(cluster, where) {
  const groups = isSharded(cluster) ? groupsOf(cluster) : [];
  const chips = cluster.members.flatMap(member => {
    const replicas = groups.map(group => replicaOf(member, group)).filter(Boolean);
    const width = Math.min(CHIP, ROW_MAX / replicas.length);
    const { x, y } = beside(where.get(member.number), width * replicas.length);
    return replicas.map((replica, at) => ({ member, replica, width, x: x + width * (at - (replicas.length - 1) / 2), y }));
  });
  const make = () => svg('g', {}, svg('rect', { x: -11, y: -11, width: 22, height: 22, rx: 4 }), svg('text', { dy: 5 }));
  match(find('replicas'), chips, chip => `${chip.member.number}.${chip.replica.group}`, make, (mark, { replica, width, ...place }) => {
    const tone = replica.keys ? `tone-${replica.group % 4}` : '';
    const transform = `${moveTo(place)} scale(${width / CHIP})`;
    set(mark, { transform, class: `replica ${tone} ${replica.role}${replica.prepared.length ? ' locked' : ''}` });
    write(mark.lastChild, replica.keys ? String(replica.group) : nameOf(cluster, replica.group).replace('the ', '')[0].toUpperCase());
  });
}

/** Beside each member, what one of its clients has just been told, or waits for. The reader's own requests come first. */
function drawClients({ state: { cluster }, time }, where) {
  const labels = new Map();
  const short = asked => asked.split(/:? /).slice(0, asked.startsWith('txn') ? 1 : 2).join(' ');
  for (const { number, at, asks } of cluster.clients) {
    const shownFor = number === cluster.clients.length - 1 ? OWN_ANSWER_SHOWN : ANSWER_SHOWN;
    const answer = cluster.answers.find(one => one.client === number && time - one.ended_ns < shownFor);
    if (asks) {
      labels.set(at, { look: 'waits', text: `${short(asks)} …` });
    } else if (answer) {
      const hasFailed = /^(refused|outcome unknown)/.test(answer.told);
      labels.set(at, { look: hasFailed ? 'failed' : 'told', text: `${short(answer.asked)}: ${hasFailed ? 'failed' : span(answer.took_ns)}` });
    }
  }
  const make = () => svg('g', {}, svg('rect', { y: -11, height: 22, rx: 11 }), svg('text', { dy: 4.5 }));
  match(find('clients'), [...labels].filter(([at]) => where.has(at)), ([at]) => at, make, (mark, [at, { look, text }]) => {
    const shown = text.slice(0, LABEL_CHARS_MAX);
    const width = CHAR_WIDTH * shown.length + 14;
    set(mark, { transform: moveTo(beside(where.get(at), width)), class: `client ${look}` });
    set(mark.firstChild, { x: -width / 2, width });
    write(mark.lastChild, shown);
  });
}
