// node admin-page.mjs LIBRARY FOLDER MEMBERS MINUTES: uses the admin page as a person would, while clients are busy, a shard is split and
// a member is killed. MEMBERS is JSON: the name, URLs and process id of each. The clients first run for MINUTES, which fills the heat
// map for the pictures. With 0, no pictures are saved.

import assert from 'node:assert/strict';
import { setTimeout as pass } from 'node:timers/promises';

import { startClients } from './admin-clients.mjs';
import { DESK, PHONE, fileOf, fits, openPage, subjects, until, withBrowser } from './chromium.mjs';
import { shrink } from './shrink.mjs';

/** Milliseconds for which the other members stand still: slow for clients, and shorter than an election timeout. */
const STALL = 400;
/** Milliseconds after which they do so again if the page lists no slow request. It has asked twice by then. */
const STALL_AGAIN = 12_000;
/** Steps of the Tab key after which each control must have been reached. */
const TABS_MAX = 60;
/** Sum of red, green and blue below which a colour is dark. */
const DARK = 200;
/** The picture of a phone shows so many pixels of the page: down to the heat map. */
const PHONE_PICTURE = 1_260;

const members = JSON.parse(subjects[0]);
const minutes = Number(subjects[1]);
/** The page is that of the first member. The last one is killed. */
const [asked, ...others] = members;
const victim = others.at(-1);

/** Lets the members other than the asked one stand still for a moment. */
async function stall() {
  for (const { pid } of others) process.kill(pid, 'SIGSTOP');
  await pass(STALL);
  for (const { pid } of others) process.kill(pid, 'SIGCONT');
}

/** Declares the default keyspace. Only the leader takes that. */
const declare = keyspace =>
  until('the leader takes the layout', async () => {
    for (const { admin } of members) {
      const answer = await fetch(`${admin}/v1/keyspaces/default`, {
        method: 'PUT',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(keyspace),
      });
      await answer.text();
      if (answer.ok) return true;
    }
    return false;
  });

/** What a person does with a page. */
function person(page) {
  const text = id => page.locator(id).textContent();
  const rows = id => page.locator(`${id} tr`).allTextContents();
  const focus = () => page.evaluate(() => document.activeElement.id || document.activeElement.value || document.activeElement.textContent);
  return {
    page,
    text,
    rows,
    focus,
    press: key => page.keyboard.press(key),
    shows: (id, words) => until(`${id} says ${words}`, async () => (await text(id)).includes(words)),
    hasRow: (id, pattern) => until(`${id} has a row like ${pattern}`, async () => (await rows(id)).some(row => pattern.test(row))),
    async tabTo(control, key = 'Tab') {
      for (let tabs = 0; (await focus()) !== control; tabs += 1) {
        assert(tabs < TABS_MAX, `${key} does not lead to ${control}, but to ${await focus()}`);
        await page.keyboard.press(key);
      }
    },
    /** Saves the page from its top down to `end`, which is a number of pixels or an element. Without `end`, all of it. */
    async save(name, end) {
      if (!minutes) return;
      const bottom = element => element.getBoundingClientRect().bottom + scrollY + 8;
      const height = typeof end === 'string' ? await page.locator(end).evaluate(bottom) : end;
      const clip = height && { x: 0, y: 0, width: page.viewportSize().width, height };
      await page.screenshot({ path: fileOf(name), fullPage: true, clip });
      shrink(fileOf(name));
    },
  };
}

async function readsLiveData({ shows, rows, hasRow, text }) {
  await shows('#headline', 'All 3 members serve');
  assert.equal((await rows('#member-rows')).length, members.length);
  await hasRow('#busiest-rows', /%/);
  await hasRow('#client-rows', /^127\.0\.0\.1.*default3[1-9]/);
  const then = await text('#fresh');
  let next = 0;
  await until('slow requests are listed', async () => {
    // On a busy machine, a stall may end before the member has got a request.
    if (Date.now() > next) {
      await stall();
      next = Date.now() + STALL_AGAIN;
    }
    return (await rows('#slow-rows')).some(row => /\/(carts|orders|stock)\//.test(row));
  });
  await until('the page asks again', async () => (await text('#fresh')) !== then);
}

async function usesTheKeyboard({ page, press, focus, tabTo, shows, text }) {
  await press('Tab');
  assert.equal(await focus(), 'Skip to the content');
  await press('Enter');
  await tabTo('shard-filter');
  await page.keyboard.type('nothing');
  await shows('#shard-rows', 'No shard matches.');
  await press('Escape');
  await shows('#shard-rows', 'default');
  await tabTo('reads');
  for (const unit of ['writes', 'B', 'reads']) {
    await press('ArrowRight');
    await shows('#heat-most', `${unit} a minute`);
  }
  await tabTo('heat-map');
  await press('End');
  await shows('#cell', ' reads, ');
  const last = await text('#cell');
  await press('ArrowLeft');
  assert.notEqual(await text('#cell'), last, 'the arrow key reads no other cell');
  await tabTo('pause', 'Shift+Tab');
  await press('Enter');
  await shows('#fresh', 'Paused');
  await press('Enter');
  await shows('#fresh', 'Live');
  await page.locator('#pause').blur();
}

async function seesASplit({ page, rows, save }) {
  await declare({ shards: 3, partitioning: { range: { splitKeys: ['/orders/', '/stock/'] } } });
  await until('the page has three shards that serve', async () => {
    const shards = await rows('#shard-rows');
    return shards.length === 3 && shards.every(row => /orders-\d.*(serves|idle)$/.test(row));
  });
  assert(await fits(page), 'the page is wider than the window');
  await save('admin-page');
}

async function usesAPhoneInTheDark({ page, save }) {
  const brightness = async () => {
    const colour = await page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    return colour.match(/\d+/g).slice(0, 3).reduce((sum, part) => sum + Number(part), 0);
  };
  assert((await brightness()) > DARK, 'the page is dark in the light');
  await page.emulateMedia({ colorScheme: 'dark' });
  assert((await brightness()) < DARK, 'the page is light in the dark');
  await page.setViewportSize(PHONE);
  assert(await fits(page), 'the page is wider than a phone');
  await save('admin-page-phone', PHONE_PICTURE);
  await page.setViewportSize(DESK);
}

async function seesALostMember({ shows, save }) {
  process.kill(victim.pid, 'SIGKILL');
  await shows('#headline', '2 of 3 members serve');
  await shows('#findings', `${victim.name} does not answer`);
  await shows('#advice', 'A majority serves');
  await save('admin-page-lost-member', 'section[aria-labelledby=shards]');
}

async function asksWhy({ page, shows, tabTo, press, save }) {
  await page.emulateMedia({ colorScheme: 'light' });
  await page.getByRole('link', { name: 'What has changed' }).click();
  await page.waitForURL('**/why*');
  await page.locator('[name=sinceSeconds]').selectOption('60');
  await tabTo('Compare');
  await press('Enter');
  await shows('#compared', 'the last 1 min');
  await shows('#report', victim.name);
  await save('admin-page-why', '#report > section:first-child');
  await page.setViewportSize(PHONE);
  assert(await fits(page), 'the page of changes is wider than a phone');
}

async function readsTheApi({ page }) {
  await page.goto(`${asked.admin}/docs`);
  await until('the calls of the API are listed', async () => (await page.locator('#calls section').count()) > 10);
}

const STEPS = [
  [readsLiveData, 'The page shows members, load, clients and slow requests, and follows them.'],
  [seesASplit, 'A shard was split while the page was open.'],
  [usesTheKeyboard, 'The keyboard works the filter, the heat map and the pause.'],
  [usesAPhoneInTheDark, 'The page fits a phone, and is dark if the system is.'],
  [seesALostMember, 'The page tells that a member was killed.'],
  [asksWhy, 'The page of changes names that member.'],
  [readsTheApi, 'The calls of the API are listed.'],
];

async function use(browser) {
  const page = await openPage(browser, { viewport: DESK, colorScheme: 'light', locale: 'en-GB' });
  await page.goto(asked.admin);
  for (const [step, done] of STEPS) {
    const began = Date.now();
    await step(person(page));
    console.log(`${done} (${Math.round((Date.now() - began) / 1000)} s)`);
  }
}

const stopClients = startClients(asked.client);
try {
  await pass(minutes * 60_000);
  await withBrowser(use);
} finally {
  await stopClients();
}
