// Fills the parts of the page around the picture: shards, logs, answers, and what the reader has selected.

import { SECONDS, groupsOf, isSharded, memberOf, nameOf, replicaOf, replicasOf, shardsOf } from 'page/cluster.js';
import { capital, find, html, list, match, reveal, set, span, write } from 'page/dom.js';
import { keyOfMessage } from 'page/picture.js';

/** Entries of each log that the simulator tells of. */
const LOG_SHOWN = 12;
/** Answers that are shown, the newest ones. */
const ANSWERS_SHOWN = 5;

export function drawPanels(run) {
  const { cluster } = run.state;
  drawShards(cluster);
  drawGroups(cluster, run.group);
  drawLogs(cluster, run.group);
  drawAnswers(cluster);
  drawMember(run);
  drawMessage(run);
}

/** The keyspace as a bar, with a part for each shard. */
function drawShards(cluster) {
  reveal(find('shards'), isSharded(cluster));
  match(find('shard-list'), shardsOf(cluster), shard => shard.group, () => html('li'), (item, { group, keys, leader, prepared }) => {
    const [start, end] = keys;
    set(item, { class: `tone-${group % 4}${prepared.length ? ' locked' : ''}` });
    list(item, 'span', [
      `Shard ${group}`,
      start || end ? `${start ? `${start} ≤ ` : ''}key${end ? ` < ${end}` : ''}` : 'all keys',
      leader === undefined ? 'no leader' : `led by ${leader}`,
      prepared.length ? `${prepared.length} prepared` : 'no locks',
    ]);
  });
}

function drawGroups(cluster, chosen) {
  reveal(find('groups'), isSharded(cluster));
  match(find('group'), groupsOf(cluster), String, group => html('option', { value: group }), (option, group) => {
    write(option, nameOf(cluster, group));
    if (group === chosen && !option.selected) option.selected = true;
  });
}

/** The logs of a group, one row for each member. Cells are entries, with the number of their term. */
function drawLogs(cluster, group) {
  const last = Math.max(0, ...replicasOf(cluster, group).flatMap(one => one.replica.log.map(([index]) => index)));
  const indexes = Array.from({ length: LOG_SHOWN }, (_, at) => Math.max(1, last - LOG_SHOWN + 1) + at);
  list(find('log-head'), 'th', ['Index', ...indexes.map(String)]);
  const make = member => html('tr', {}, html('th', { scope: 'row' }, `Member ${member.number}`), ...indexes.map(() => html('td')));
  match(find('log-rows'), cluster.members, member => member.number, make, (row, member) => {
    const replica = replicaOf(member, group);
    const terms = new Map(replica?.log);
    set(row, { class: replica ? '' : 'quiet' });
    indexes.forEach((index, at) => {
      const term = terms.get(index);
      const about = term === undefined ? '' : index <= replica.commit ? 'committed' : index <= replica.durable ? 'durable' : 'written';
      write(row.cells[at + 1], String(term ?? ''));
      set(row.cells[at + 1], { class: about && `${about} tone-${term % 4}`, title: about });
    });
  });
}

function drawAnswers(cluster) {
  const rows = Array.from({ length: ANSWERS_SHOWN }, (_, at) => cluster.answers[at]);
  match(find('answer-rows'), rows, (_, at) => at, () => html('tr'), (row, answer) => {
    list(row, 'td', answer ? [answer.asked, answer.told, span(answer.took_ns)] : ['', '', '']);
    set(row.cells[1], { title: answer?.told ?? '' });
  });
}

function factsOf(cluster, member, group) {
  const facts = [`Its process ${member.process}, and its disk ${member.disk}. Its member id is ${member.id}.`];
  const replica = replicaOf(member, group);
  if (!replica) return facts;
  const { role, term, leader, commit, applied, durable, reads } = replica;
  const follows = role === 'leader' ? '' : leader === null ? ' It knows no leader.' : ` It follows member ${leader}.`;
  const local = replica.reads_locally ? 'It has a lease, and reads from its own state.' : 'Each read needs a read index.';
  return [
    ...facts,
    `Its role in ${nameOf(cluster, group)} is ${role}, in term ${term}.${follows} Voters: ${[...replica.voters].sort().join(', ') || 'unknown'}.`,
    `Commit index ${commit}; applied up to ${applied}; durable up to ${durable}.`,
    `Read mode ${replica.read_mode}. ${local} Reads without a message: ${reads[0]}; by a read index: ${reads[1]}.`,
    ...replica.prepared.map(([id, coordinator]) => `Transaction ${id} is prepared here, and holds locks. Member ${coordinator} coordinates it.`),
  ];
}

function drawMember({ state: { cluster }, selected, group, entries }) {
  const member = memberOf(cluster, selected?.member);
  reveal(find('member'), member !== undefined, find('stage'));
  if (!member) return;
  write(find('member-name'), `Member ${member.number}`);
  list(find('member-facts'), 'li', factsOf(cluster, member, group));
  // The simulator has these faults for a single group only.
  for (const id of ['hang-disk', 'wipe', 'clock-ahead']) reveal(find(id), !isSharded(cluster));
  write(find('stop'), member.process === 'is down' ? 'Start' : 'Stop');
  list(find('member-log'), 'li', entries().map(entry => `${entry.index}, term ${entry.term}: ${entry.text}`));
}

/** The selected message, and all messages as a list for the keyboard. The list would change too quickly while time passes. */
function drawMessage({ state: { cluster }, selected, isPlaying }) {
  const about = message => `${capital(message.kind)} from member ${message.from} to member ${message.to}`;
  const messages = isPlaying ? [] : cluster.messages;
  reveal(find('under-way'), messages.length > 0, find('stage'));
  const make = message => html('button', { type: 'button', 'data-message': keyOfMessage(message) }, about(message));
  match(find('message-list'), messages, keyOfMessage, make, (button, message) => {
    set(button, { 'aria-pressed': keyOfMessage(message) === selected?.message });
  });
  const message = cluster.messages.find(one => keyOfMessage(one) === selected?.message);
  reveal(find('message'), message !== undefined, find('stage'));
  if (!message) return;
  write(find('message-name'), about(message));
  const facts = [
    isSharded(cluster) && `It is about ${nameOf(cluster, message.group)}.`,
    message.details && `${capital(message.details)}.`,
    `It was sent at ${(message.sent_ns / SECONDS).toFixed(3)} s, and takes ${span(message.arrives_ns - message.sent_ns)}.`,
  ];
  list(find('message-facts'), 'li', facts.filter(Boolean));
}
