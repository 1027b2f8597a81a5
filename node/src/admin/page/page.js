// The admin page: what the member that serves it says of all members and shards.
//
// A test compares the scripts with the API. Variables with a name in `VARIABLES` of tests.rs hold JSON of that type and nothing else.

import { follow } from '/follow.js';
import { showHeat } from '/heat.js';
import { about, bytes, clock, count, fill, several, span, write } from '/text.js';

/** Log entries from which on a replica counts as far behind, as for the scheduler. */
const FAR_BEHIND = 1_000;
/** Seconds after which an operation is worth a look. Most take some seconds, and copies of large shards minutes. */
const LONG_OPERATION = 900;
/** A volume or a quota that is full within so many seconds is worth a look, as for the alerts. */
const SOON = 86_400;
/** Findings in the list. If a member is lost, each of hundreds of keyspaces says so. */
const FINDINGS_SHOWN = 12;
/** Shards in the table: more would make each round slow. */
const SHARDS_SHOWN = 200;
/** What is unknown. */
const NONE = '–';

const find = id => document.getElementById(id);
const REQUESTS = { Range: 'read', Put: 'put', DeleteRange: 'delete', Txn: 'transaction', Compact: 'compaction' };
const OUTCOMES = { Answered: '', Failed: ', failed', GivenUp: ', client gave up' };
const PLACES = {
  EventLoop: 'a busy member',
  Disk: "the member's disk",
  Quorum: 'other members',
  Apply: 'earlier writes to be applied',
  Read: 'reading keys',
  OtherMember: 'the member that has the shard',
  Shards: 'a lock, a leader, or several shards',
};
const ROLES = { Leader: 'leader', Voter: 'voter', NonVoter: 'non-voter', Learner: 'learner' };

/** The last answer, for the controls of the page. */
let last;

/** Whether the shards are as the leader of the cluster sees them. Other members know their own replicas only. */
const seesAll = overview => overview.members.some(member => member.role === 'Leader' && member.id === overview.layoutFrom);

/** Whether a member serves, as far as it is known: one of another release may answer and not say it. */
const serves = member => member.status ? member.status.ready : member.answers;

/** What needs a person, each with the next step. */
function findings(overview) {
  const found = [];
  const say = (tone, text) => found.push({ tone, text });
  const layout = overview.layout;
  if (!overview.members.some(member => member.role === 'Leader')) {
    say('bad', 'This member knows no leader of the cluster. There is one as soon as a majority of the voters reach each other.');
  }
  for (const member of overview.members) {
    const status = member.status;
    const name = member.name || member.id;
    if (!status && member.answers) {
      say('warn', `${name} does not report its status: ${member.problem}. Upgrade all members to the same version.`);
    } else if (!status) {
      say('bad', `${name} does not answer: ${member.problem}. Look at its pod or process, and at its log.`);
    } else if (!status.ready) {
      say('bad', `${name} does not serve: ${status.notReadyReason}`);
    } else if (status.notReadyReason) {
      say('warn', `${name}: ${status.notReadyReason}`);
    }
    const storage = status?.storage;
    const volume = storage?.forecasts?.find(forecast => !forecast.keyspace);
    if (volume?.seconds < SOON && !status.writesRefused) {
      say('warn', `The volume of ${name} will be full in ${span(volume.seconds)} if the data keeps growing like this. Enlarge it, or delete keys and compact.`);
    }
    if (status && member.lag > FAR_BEHIND) {
      say('warn', `${name} is ${count(member.lag)} log entries behind. If this number does not fall, check the member's disk and network.`);
    }
  }
  for (const keyspace of layout.keyspaces) {
    if (keyspace.full) {
      say('bad', `Keyspace ${keyspace.name} has used up its quota and refuses puts. Delete keys and compact, or raise the quota.`);
    } else if (keyspace.fullInSeconds < SOON) {
      say('warn', `The quota of keyspace ${keyspace.name} will be used up in ${span(keyspace.fullInSeconds)} if the keyspace keeps growing like this.`);
    }
    if (keyspace.message) say('warn', `Keyspace ${keyspace.name}: ${keyspace.message}`);
    const orphans = seesAll(overview) ? keyspace.shards.filter(shard => !shard.leader) : [];
    if (orphans.length) {
      const ids = orphans.slice(0, 5).map(shard => shard.id).join(', ');
      say('bad', `${several(orphans.length, 'shard')} of keyspace ${keyspace.name} without a leader (${ids}): a majority of the replicas must answer.`);
    }
  }
  for (const operation of layout.operations) {
    if (operation.sinceSeconds > LONG_OPERATION) {
      say('warn', `${operation.kind} in keyspace ${operation.keyspace} has taken ${span(operation.sinceSeconds)} (${operation.phase}). It began because ${operation.reason}.`);
    }
  }
  return found.sort((one, other) => (one.tone === 'bad' ? 0 : 1) - (other.tone === 'bad' ? 0 : 1));
}

function showVerdict(overview) {
  const found = findings(overview);
  const all = overview.members.length;
  const serving = overview.members.filter(serves);
  const tone = found.some(one => one.tone === 'bad') ? 'bad' : found.length ? 'warn' : 'good';
  const whole = all === 1 ? 'The member serves' : `All ${all} members serve`;
  const headline = serving.length < all ? `${serving.length} of ${all} members serve` : whole;
  write(find('headline'), headline, tone);
  const votes = members => members.filter(member => member.role === 'Leader' || member.role === 'Voter').length;
  let advice = 'Nothing needs your attention.';
  if (!overview.members.some(member => member.role)) {
    advice = 'This member belongs to no cluster yet.';
  } else if (serving.length < all) {
    advice = votes(serving) * 2 > votes(overview.members)
      ? 'A majority serves, so clients can go on.'
      : 'No majority serves: clients wait. First bring back members that still have their volumes.';
  } else if (found.length) {
    advice = 'Clients are served. Check these points:';
  }
  write(find('advice'), advice, 'quiet');
  const list = find('findings');
  if (found.length > FINDINGS_SHOWN) {
    const more = found.splice(FINDINGS_SHOWN - 1).length;
    found.push({ tone: 'quiet', text: `${count(more)} more, which may have the same causes.` });
  }
  found.forEach((one, at) => write(list.children[at] ?? list.appendChild(document.createElement('li')), one.text, one.tone));
  while (list.children.length > found.length) list.lastElementChild.remove();
  document.title = `${tone === 'good' ? '' : '(!) '}${headline} · Althing`;
}

function showMembers(overview) {
  const layout = overview.layout;
  const leaving = new Set(layout.members.filter(holder => holder.state === 'Draining').map(holder => holder.id));
  const versions = new Set(overview.members.map(member => member.status?.version).filter(Boolean));
  const byName = (one, other) => one.name.localeCompare(other.name, undefined, { numeric: true });
  fill(find('member-rows'), [...overview.members].sort(byName).map(member => {
    const status = member.status;
    const name = member.name || member.id;
    const role = `${ROLES[member.role] ?? 'in no cluster'}${leaving.has(member.id) ? ', draining' : ''}`;
    const far = member.lag > FAR_BEHIND;
    const lag = { text: member.lag === undefined ? NONE : count(member.lag), tone: far ? 'warn' : '' };
    if (!status) {
      const health = member.answers ? { text: 'not known', tone: 'warn' } : { text: 'does not answer', tone: 'bad' };
      return [name, { ...health, title: member.problem }, role, lag, NONE, NONE, NONE, NONE, NONE];
    }
    const storage = status.storage;
    const connections = status.clients;
    return [
      { text: name, title: member.id },
      { text: status.ready ? 'serves' : 'does not serve', tone: status.ready ? 'good' : 'bad', title: status.notReadyReason },
      role,
      lag,
      { text: status.version, tone: versions.size > 1 ? 'warn' : '', title: versions.size > 1 ? 'members run different versions' : '' },
      bytes(storage.stateBytes + storage.walBytes),
      { text: bytes(storage.freeBytes), tone: status.writesRefused ? 'bad' : '', title: status.writesRefused ?? '' },
      connections ? count(connections.connections) : NONE,
      span(status.uptimeSeconds),
    ];
  }));
}

/** Each shard with what the table, its order and its filter need. */
function listShards(overview) {
  const layout = overview.layout;
  const names = new Map(overview.members.map(member => [member.id, member.name || member.id]));
  const writes = new Map(overview.loads.map(load => [load.shard, load.writesPerSecond]));
  const operations = new Map(layout.operations.map(operation => [operation.id, operation]));
  return layout.keyspaces.flatMap(keyspace => keyspace.shards.map(shard => {
    const slots = Boolean(keyspace.partitioning.hash);
    const bound = (text, open) => text ? (slots ? `slot ${text}` : text) : open;
    const operation = operations.get(shard.operation);
    let state = { text: shard.hibernating ? 'idle' : 'serves', tone: 'quiet' };
    if (operation) state = { text: `${operation.kind}: ${operation.phase}`, tone: 'warn', title: operation.reason };
    else if (shard.lag > FAR_BEHIND) state = { text: `a replica is ${count(shard.lag)} behind`, tone: 'warn' };
    const leader = names.get(shard.leader) ?? shard.leader;
    const rate = writes.get(shard.id);
    return {
      load: rate ?? 0,
      size: shard.bytes,
      text: `${keyspace.name} ${shard.start} ${shard.end} ${leader ?? ''}`.toLowerCase(),
      cells: [
        `${keyspace.name} ${shard.id}`,
        { text: bound(shard.start, 'the first key'), tone: 'key' },
        { text: bound(shard.end, 'the last key'), tone: 'key' },
        { text: leader ?? (seesAll(overview) ? 'none' : NONE), tone: leader || !seesAll(overview) ? '' : 'bad' },
        bytes(shard.bytes),
        about(shard.keys),
        rate === undefined ? NONE : about(rate),
        state,
      ],
    };
  }));
}

const ORDERS = {
  keys: () => 0,
  load: (one, other) => other.load - one.load,
  size: (one, other) => other.size - one.size,
};

function showShards(overview) {
  const shards = listShards(overview);
  const wanted = find('shard-filter').value.trim().toLowerCase();
  const matching = shards.filter(one => one.text.includes(wanted)).sort(ORDERS[find('shard-order').value]);
  const rows = matching.slice(0, SHARDS_SHOWN).map(one => one.cells);
  fill(find('shard-rows'), rows.length ? rows : [[{ text: wanted ? 'No shard matches.' : 'There is no shard yet.', tone: 'quiet' }]]);
  const note = matching.length > rows.length && rows.length ? `the first ${rows.length} of ${several(matching.length, 'shard')}` : several(matching.length, 'shard');
  write(find('shard-note'), note, 'quiet');
}

function show(overview) {
  last = overview;
  const asked = overview.members.find(member => member.id === overview.asked);
  write(find('asked'), `${asked?.name || overview.asked} has asked the others.`);
  showVerdict(overview);
  showMembers(overview);
  showShards(overview);
}

/** The names of members, for what the others say. */
const nameOf = id => {
  const known = last?.members.find(member => member.id === id);
  return known?.name || id;
};

function showSlow(activity) {
  const rows = activity.slow.map(slow => {
    const waits = slow.waits.map(wait => `${PLACES[wait.place] ?? wait.place} (${span(wait.millis / 1000)})`);
    const key = slow.range ? `${slow.key} …` : slow.key;
    return [
      { text: span(slow.millis / 1000), tone: slow.millis >= 1000 ? 'bad' : 'warn' },
      clock(slow.ended),
      `${REQUESTS[slow.kind] ?? slow.kind}${OUTCOMES[slow.outcome] ?? ''}`,
      { text: activity.redacted ? NONE : key, tone: 'key', title: `keyspace ${slow.keyspace}` },
      waits.join('; ') || NONE,
      nameOf(slow.member),
    ];
  });
  fill(find('slow-rows'), rows.length ? rows : [[{ text: 'No request took 100 ms or more.', tone: 'quiet' }]]);
}

function showClients(activity) {
  const rows = activity.clients.map(client => [
    client.address ?? NONE,
    client.name ?? NONE,
    client.keyspace,
    count(client.watches),
    count(client.leasesGranted),
    count(client.renewals),
  ]);
  fill(find('client-rows'), rows.length ? rows : [[{ text: 'No client has a watch or a lease.', tone: 'quiet' }]]);
}

function showActivity(activity) {
  showHeat(activity);
  showSlow(activity);
  showClients(activity);
  const silent = activity.silent.map(nameOf).join(', ');
  const parts = [
    silent && `Without the clients of ${silent}, which did not answer.`,
    activity.redacted && 'Keys and clients are left out, because your browser has shown no certificate of a member or the operator.',
  ];
  write(find('activity-note'), parts.filter(Boolean).join(' '), 'quiet');
}

for (const id of ['shard-filter', 'shard-order']) {
  find(id).addEventListener('input', () => last && showShards(last));
}
follow('/v1/overview', show);
follow('/v1/activity', showActivity);
