// Tells what happens as text, which screen readers read out.

import { SECONDS, memberOf, nameOf, replicaOf, shardsOf } from 'page/cluster.js';
import { find, html } from 'page/dom.js';

/** Lines that are kept. */
const NEWS_MAX = 60;

export function tell(time, text) {
  const news = find('news');
  news.append(html('li', { 'data-time': time }, html('span', { class: 'quiet' }, `${(time / SECONDS).toFixed(1)} s `), text));
  while (news.children.length > NEWS_MAX) news.firstElementChild.remove();
  news.scrollTop = news.scrollHeight;
}

/** Takes back what has happened after a time. */
export function forgetAfter(time) {
  for (const item of [...find('news').children]) {
    if (Number(item.dataset.time) > time) item.remove();
  }
}

/** What is new in a cluster since an earlier state: processes, roles, links, shards. */
export function differences(before, after) {
  const found = [];
  for (const member of after.members) {
    const [old, name] = [memberOf(before, member.number), `Member ${member.number}`];
    if (!old) continue;
    if (old.process !== member.process) found.push(`${name} ${member.process}.`);
    if (old.disk !== member.disk) found.push(`The disk of member ${member.number} ${member.disk}.`);
    if (old.id !== member.id) found.push(`${name} has an empty disk, and a new id.`);
    for (const { group, role, term, reads_locally: hasLease } of member.replicas) {
      const was = replicaOf(old, group);
      if (was && was.reads_locally !== hasLease) found.push(`${name} ${hasLease ? 'has a' : 'has lost its'} read lease.`);
      if (was?.role === role) continue;
      if (role === 'leader') found.push(`${name} leads ${nameOf(after, group)} in term ${term}.`);
      if (role === 'candidate') found.push(`${name} stands for election in term ${term}.`);
      if (was?.role === 'leader') found.push(`${name} no longer leads ${nameOf(after, group)}.`);
      if (was?.role === 'learner') found.push(`${name} is a voter of ${nameOf(after, group)} now.`);
    }
  }
  if (before.cut.length < after.cut.length) found.push('Links are cut.');
  if (before.cut.length > after.cut.length) found.push('Links work again.');
  const shards = shardsOf(after).length;
  if (shards > 0 && shards !== shardsOf(before).length) found.push(shards === 1 ? 'There is one shard.' : `There are ${shards} shards.`);
  return found;
}
