// Run by `e2e/tests/observability/subjects.rs`, on the clusters of `history.rs` beside it.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { DASHBOARDS, Page } from './page.mjs';

const ALL = '$__all';
const END = Number(process.env.ALTHING_HISTORY_END);

// The dashboards' own relative time range is what a refresh moves. The clock starts at the history's end, and runs slowly.
let now = END * 1000;
Date.now = () => now;

const address = (uid, chosen) =>
  `/d/${uid}?${new URLSearchParams(Object.entries(chosen).map(([name, value]) => [`var-${name}`, value]))}`;

/** Opens an address, and checks each variable that the dashboard has, before and after a refresh. */
async function opensOn(url, expected) {
  const page = await Page.open(url);
  for (const moment of ['at first', 'after a refresh']) {
    for (const [name, value] of Object.entries(page.chosen())) {
      if (name in expected) assert.equal(value, expected[name], `${name} of ${url} ${moment}`);
    }
    now += 1;
    await page.refresh();
  }
  return page;
}

const SUBJECTS = {
  'a running cluster': { namespace: 'b', cluster: 'live', keyspace: '12345' },
  'a dead cluster': { namespace: 'b', cluster: 'dead', keyspace: 'default' },
  'a deleted cluster': { namespace: 'b', cluster: 'gone', keyspace: 'gone' },
  'a deleted namespace': { namespace: 'gone', cluster: 'gone', keyspace: 'gone' },
  'a deleted tenant': { namespace: 'b', cluster: 'live', keyspace: 'gone', pod: 'gone', shard: '99' },
  'its defaults': {},
};

for (const { uid } of DASHBOARDS) {
  for (const [name, subject] of Object.entries(SUBJECTS)) {
    test(`${uid} stays on ${name}, and so do its links`, async () => {
      const page = await opensOn(address(uid, { datasource: 'second', ...subject }), subject);
      const links = new Map((await page.links()).map(link => [JSON.stringify(link), link]));
      assert.ok(links.size > 0);
      for (const { url, labels } of links.values()) {
        const cluster = labels.althing_cluster ?? labels.name;
        const expected = { cluster: ALL, ...page.chosen(), ...labels, ...(cluster && { cluster }) };
        const target = await opensOn(url, expected);
        if (labels.keyspace) assert.equal(target.chosen().keyspace, labels.keyspace, url);
        for (const { state } of target.variables) assert.ok(state.isMulti || `${state.value}` !== ALL, url);
      }
    });
  }

  test(`${uid} says whether its subject has data`, async () => {
    const banner = async subject => (await Page.open(address(uid, SUBJECTS[subject]))).text('Data');
    assert.equal(await banner('a running cluster'), 'Up to date');
    assert.match(await banner('a deleted namespace'), /^No data/);
    assert.match(await banner('a dead cluster'), /overview|operator/.test(uid) ? /^Up to date/ : /^No data/);
  });
}

test('the overview leads to the dead cluster, and to the tenants of both namespaces', async () => {
  const links = await (await Page.open('/d/althing-overview')).links();
  for (const end of ['b&var-cluster=dead', 'b&var-cluster=live&var-keyspace=12345', 'a&var-cluster=many&var-keyspace=default']) {
    assert.ok(links.some(({ url }) => url.endsWith(`var-namespace=${end}`)), end);
  }
});

test('a dead cluster and its tenant can be chosen', async () => {
  const page = await Page.open(address('althing-keyspaces', SUBJECTS['a dead cluster']));
  assert.deepEqual(['namespace', 'cluster', 'keyspace'].map(name => page.choices(name)), [['a', 'b'], ['alive', 'dead', 'live'], ['default']]);
});

test('missing rules and a missing backup are shown in words', async () => {
  const page = await Page.open(address('althing-cluster', SUBJECTS['a dead cluster']));
  assert.deepEqual([await page.text('Alerts'), await page.text('Age of backup')], ['no rules', 'no backup']);
});

test('the link of each alert stays on its subject, which has no series here', async () => {
  for (const url of JSON.parse(process.env.ALTHING_ALERT_LINKS)) {
    const chosen = [...new URLSearchParams(url.split('?')[1])].map(([name, value]) => [name.replace('var-', ''), value]);
    await opensOn(url, Object.fromEntries(chosen));
  }
});
