// node playground.mjs LIBRARY FOLDER PAGE SIMULATOR: uses the playground as a person would, and compares its runs with those of the
// program SIMULATOR. It saves nothing.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

import { DESK, PHONE, fits, subjects, until, withBrowser } from './chromium.mjs';
import { PAGE, openReader } from './playground-reader.mjs';

/** Runs that must go the same way in the browser and natively: profile, seed, and seconds of faults. */
const RUNS = [['calm', '0x1', 5], ['swarm', '0x2', 5], ['lease-heavy', '0x3', 5], ['shards', '0x4', 3]];
/** A mutant, and the promises in docs/internals/simulator.md of which it breaks one first. */
const MUTANT = 'vote-twice';
const PROMISES = ['one vote per term', 'one leader per term'];
const DOCS = readFileSync(new URL('../../docs/internals/simulator.md', import.meta.url), 'utf8');
/** Presses of the Tab key within which every control is reached. */
const TABS_MAX = 60;
/** The contrast of text that WCAG asks for at level AA. */
const CONTRAST_MIN = 4.5;

/** What the native simulator prints of its first run, or of its first failing run. */
function natively(...words) {
  const { stdout, error } = spawnSync(subjects[1], words.map(String), { encoding: 'utf8' });
  assert.ifError(error);
  const [, hash, violation] = /, trace (0x\w+)\n(?: {2}(.*))?/.exec(stdout) ?? assert.fail(`no run in: ${stdout}`);
  return { hash, violation, link: /watch: .* (http\S+)/.exec(stdout)?.[1] };
}

/** Follows a link to a run that the page plays to its end. */
async function replay({ page, open }, hash) {
  await open('free');
  await page.goto(PAGE + hash);
  await page.locator('#verdict').waitFor();
}

/** Asserts that the page shows the end of a native run. */
async function assertSameEnd({ text }, native) {
  assert.match(await text('#place'), new RegExp(`trace hash ${native.hash}$`));
  // The page has the numbers of members in place of their ids.
  const nameless = violation => violation.split('\n')[0].replace(/\b[0-9a-f]{16}\b|member \d/g, 'a member');
  assert.equal(nameless(await text('#violations')), nameless(native.violation ?? ''));
}

async function tabTo(page, id) {
  for (let tabs = 0; tabs < TABS_MAX; tabs += 1) {
    if (await page.evaluate(wanted => document.activeElement.matches(wanted), id)) return;
    await page.keyboard.press('Tab');
  }
  assert.fail(`the Tab key does not reach ${id}`);
}

/** Runs in the page: the lowest contrast between a colour of text and one of the grounds. */
function lowestContrast() {
  const style = getComputedStyle(document.documentElement);
  const luminance = name => {
    const parts = style.getPropertyValue(`--${name}`).slice(1).replace(/^(.)(.)(.)$/, '$1$1$2$2$3$3').match(/../g);
    const [red, green, blue] = parts.map(part => parseInt(part, 16) / 255).map(v => (v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05;
  };
  const inks = ['ink', 'quiet', 'blue', 'green', 'amber', 'violet', 'pink', 'bad'].map(luminance);
  return Math.min(...['ground', 'card'].map(luminance).flatMap(ground => inks.map(ink => Math.max(ink / ground, ground / ink))));
}

const CHECKS = {
  async 'every scene runs to its end'(reader) {
    const scenes = await reader.scenes();
    assert(scenes.length > 6, `the page has ${scenes.length} scenes`);
    for (const scene of scenes) {
      await reader.open(scene);
      await reader.goTo();
      // The end of that scene breaks what leases rely on.
      if (scene !== 'read') assert(!(await reader.shows('#verdict')), await reader.text('#violations'));
    }
  },

  async 'a seed gives the same trace hash as natively'(reader) {
    for (const [profile, seed, seconds] of RUNS) {
      await replay(reader, `#profile=${profile}&seed=${seed}&seconds=${seconds}`);
      await assertSameEnd(reader, natively('--profile', profile, '--seed', seed, '--seconds', seconds));
    }
  },

  async 'a mutant leads to the violation that docs/internals/simulator.md names'(reader) {
    await reader.open('free');
    await reader.page.locator('#rule').selectOption(MUTANT);
    await reader.click('#search');
    await reader.page.locator('#verdict.bad').waitFor();
    const promise = (await reader.text('#verdict-title')).split(': ')[1];
    assert(PROMISES.includes(promise), promise);
    assert(DOCS.includes(promise));
    const link = new URLSearchParams(new URL(reader.page.url()).hash.slice(1));
    await assertSameEnd(reader, natively(...[...link].flatMap(([name, value]) => [`--${name}`, value])));
  },

  async 'the link of a failing run leads to its violation, and the reader can watch how it came'(reader) {
    const native = natively('--profile', 'swarm', '--base', 1, '--seeds', 200, '--threads', 1, '--mutant', 'ack-before-sync');
    await replay(reader, new URL(native.link).hash);
    await assertSameEnd(reader, native);
    await reader.click('#watch-end');
    assert.doesNotMatch(await reader.text('#place'), new RegExp(native.hash));
    await reader.page.locator('#speed').selectOption('5');
    await reader.frames(100);
    await assertSameEnd(reader, native);
  },

  async 'the rule of every scene breaks a promise that docs/internals/simulator.md names'(reader) {
    for (const scene of (await reader.scenes()).filter(scene => scene !== 'free')) {
      await reader.open(scene);
      await reader.goTo();
      await reader.click('#break-rule');
      await reader.page.locator('#origin').getByText('with the mutant').waitFor();
      const title = await reader.page.locator('#verdict.bad #verdict-title').textContent();
      console.log(`    ${await reader.text('#origin')} ${title}`);
      assert(DOCS.includes(title.split(': ')[1]), title);
    }
  },

  async 'the rule of a scene breaks, and the page goes to the old answer that a client got'(reader) {
    await reader.open('read');
    await reader.goTo();
    await reader.click('#break-rule');
    await reader.page.locator('#origin').getByText('skip-responders').waitFor();
    const [, moment] = /^>.* \.\. +([\d.]+)ms/m.exec(await reader.text('#violations')) ?? [];
    await reader.click('#watch-end');
    await reader.page.locator('#speed').selectOption('0.05');
    await until('the page pauses', () => reader.frames(100).then(async () => (await reader.text('#play')) === 'Play'));
    // In other runs a check of the leases sees it before any client does.
    if (moment) assert(Math.abs(parseFloat(await reader.text('#clock')) - moment / 1000) < 0.002);
  },

  async 'a failed assertion ends a run, and not the page'(reader) {
    await reader.open('free');
    await reader.page.locator('#rule').selectOption('commit-below-applied');
    await reader.click('#search');
    await reader.page.locator('#violations').getByText('an assertion failed').waitFor();
    await reader.click('#watch-end');
    await reader.page.locator('#speed').selectOption('5');
    await reader.frames(100);
    assert.equal(await reader.text('#play'), 'Play');
    // The page makes another instance of the module meanwhile.
    await until('a scene begins', () => reader.open('election').then(() => reader.shows('#story')));
    await reader.goTo(2);
  },

  async 'the keyboard stops a member, steps, and selects a message'({ page, open, frames, text, shows }) {
    await open('free');
    await frames(120);
    await tabTo(page, '.member.leader');
    await page.keyboard.press('Enter');
    assert.match(await text('#member-facts'), /is leader, in term \d/);
    await tabTo(page, '#stop');
    await page.keyboard.press('Space');
    assert.match(await text('#news'), /Member \d is down\.$/);
    await page.keyboard.press('Escape');
    await frames(30);
    await page.keyboard.press('Space');
    assert.equal(await text('#play'), 'Play');
    for (let steps = 0; !(await shows('#under-way')); steps += 1) {
      assert(steps < 200, 'no message is sent');
      await page.keyboard.press('ArrowRight');
    }
    await tabTo(page, '#message-list button');
    await page.keyboard.press('Enter');
    assert.match(await text('#message-facts'), /Term \d/);
  },

  async 'time goes back with the story, and forward the same way again'(reader) {
    const { page, text, frames } = reader;
    await reader.open('election');
    await reader.goTo(4);
    await frames(5);
    await reader.click('#step');
    const [place, clock] = [await text('#place'), await page.locator('#time').inputValue()];
    await page.keyboard.press('ArrowLeft');
    assert.notEqual(await text('#place'), place);
    await page.keyboard.press('ArrowRight');
    assert.equal(await text('#place'), place);
    await reader.click('#copy');
    const link = new URL(page.url()).hash;
    const pullTo = async time => {
      await page.locator('#time').fill(time);
      await frames(1);
      return { step: (await reader.progress())[0], stopped: await page.locator('.member.stopped').count() };
    };
    assert.deepEqual(await pullTo('0.5'), { step: 1, stopped: 0 });
    assert.deepEqual(await pullTo(clock), { step: 4, stopped: 1 });
    await reader.open('free');
    await page.goto(PAGE + link);
    await page.getByText(place).waitFor();
  },

  async 'a link has what the reader did at its very moment'({ page, open, click, frames, text }) {
    await open('free');
    await frames(120);
    for (const id of ['#play', '[data-member="0"]', '#stop', '#copy']) await click(id);
    const [link, place] = [new URL(page.url()).hash, await text('#place')];
    await open('free');
    await page.goto(PAGE + link);
    await page.getByText(place).waitFor();
    assert.equal(await page.locator('.member.stopped').count(), 1);
  },

  async 'a link to a far event lets the reader go elsewhere meanwhile'({ page, open, shows }) {
    await open('free');
    await page.goto(`${PAGE}#${new URLSearchParams({ script: '{"scene":"group","seed":"1"}', event: 500_000 })}`);
    await page.locator('#story').waitFor({ state: 'hidden' });
    assert.doesNotMatch(await page.locator('#place').textContent(), /^Event 500000,/);
    await open('election');
    assert(await shows('#story'));
  },

  async 'free play has other clusters, and a click on a message shows it'({ page, open, click, frames, text }) {
    await open('free');
    // The page draws the seed.
    await page.evaluate(() => { Math.random = () => 0.5; });
    await page.locator('#world').selectOption('shards');
    await page.locator('#member-count').selectOption('4');
    await page.locator('#client-count').selectOption('5');
    await click('#start-free');
    await frames(100);
    assert.equal(await page.locator('.member').count(), 4);
    assert((await page.locator('#shard-list li').count()) > 0);
    while ((await page.locator('.message').count()) === 0) await frames(1);
    await page.locator('.message').last().dispatchEvent('pointerdown');
    assert.match(await text('#message-name'), /from member \d to member \d/);
  },

  async 'a damaged link says what is wrong with it'({ page }) {
    for (const [hash, reason] of [
      ['#seed=seven', 'is no seed'],
      ['#script=%7B', 'damaged'],
      ['#script=%7B%7D', 'not understood'],
      ['#seed=1&seconds=4000000000', 'at most 600 seconds'],
    ]) {
      await page.goto(PAGE + hash);
      await page.locator('#trouble').getByText(reason).waitFor();
    }
  },

  async 'each language has every step of every scene'({ page }) {
    const lacks = await page.evaluate(async () => (await import('page/languages.js')).lacks());
    assert.deepEqual(lacks, []);
  },

  async 'the page fits a phone, has contrast in light and dark, and can do without motion'(reader) {
    const { page } = reader;
    await page.setViewportSize(PHONE);
    for (const colorScheme of ['light', 'dark']) {
      await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
      assert((await page.evaluate(lowestContrast)) >= CONTRAST_MIN, colorScheme);
    }
    await reader.open('split');
    await reader.goTo(2);
    await reader.click('[data-member="0"]');
    assert(await fits(page), 'the page is wider than a phone');
    await reader.open('election');
    while ((await page.locator('.message').count()) === 0) await reader.frames(1);
    await page.locator('#speed').selectOption('0.01');
    const place = () => page.locator('.message').last().getAttribute('transform');
    const before = await place();
    await reader.frames(5);
    assert.equal(await place(), before);
  },
};

await withBrowser(async browser => {
  const reader = await openReader(browser, { viewport: DESK });
  for (const [name, check] of Object.entries(CHECKS)) {
    const began = performance.now();
    await check(reader);
    console.log(`ok: ${name} (${((performance.now() - began) / 1000).toFixed(1)} s)`);
  }
});
