// node admin-keys.mjs LIBRARY FOLDER MEMBERS: follows a prefix in the admin page, which uses the cache for the edge for that. MEMBERS is
// JSON with the URLs of each member.

import assert from 'node:assert/strict';

import { realMember } from '../../playground/edge/testing.js';
import { DESK, PHONE, fileOf, fits, openPage, subjects, until, withBrowser } from './chromium.mjs';

const [asked, other] = JSON.parse(subjects[0]);

await withBrowser(async browser => {
  const page = await openPage(browser, { viewport: DESK });
  const member = realMember(other.client);
  const shows = (...cells) =>
    until(`the table has ${cells}`, async () => `${await page.locator('#key-rows :is(th, td)').allTextContents()}` === `${cells}`);
  async function follow(endpoint) {
    await page.getByLabel('Client port').fill(endpoint);
    await page.getByLabel('Prefix').fill('flags/');
    await page.keyboard.press('Enter');
  }

  await member.write([['flags/dark-mode', 'on'], ['flags/old', 'on'], ['other', 'unseen']]);
  await page.goto(asked.admin);
  // Each member permits its own admin page only.
  await follow(other.client);
  await page.getByText(`the member needs --cors ${asked.admin}`).waitFor();
  await follow(asked.client);
  await shows('flags/dark-mode', 'on', 'flags/old', 'on');
  const revision = await member.write([['flags/dark-mode', '<b>off</b>'], ['flags/old'], ['flags/new', 'on']]);
  await shows('flags/dark-mode', '<b>off</b>', 'flags/new', 'on');
  await page.getByText(`At revision ${revision.toLocaleString('en')}.`).waitFor();
  await page.locator('section:has(#keys)').screenshot({ path: fileOf('admin-keys') });
  await page.setViewportSize(PHONE);
  assert(await fits(page), 'the page is wider than a phone');
  await page.getByRole('button', { name: 'Stop' }).click();
  await page.locator('#key-table').waitFor({ state: 'hidden' });
  console.log('The admin page follows a prefix.');
});
