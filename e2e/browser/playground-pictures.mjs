// node playground-pictures.mjs LIBRARY FOLDER PAGE: saves a picture of each scene of the playground, for the docs.

import { writeFileSync } from 'node:fs';

import { fileOf, withBrowser } from './chromium.mjs';
import { openReader } from './playground-reader.mjs';

/** As narrow as two columns go, so that the words can be read where the picture is shown small. */
const VIEW = { width: 1000, height: 504 };
/** Leaves the picture of the cluster, the story, and the first panel below it. */
const STYLE = `header, #stage > :not(svg), .side > section:not([hidden]) ~ section { display: none }
  #stage { display: grid; align-content: center } svg { max-height: none } main { align-items: stretch; height: 100vh; padding-bottom: 0 } .side { display: grid }`;
/** Of WebP, which takes a third of the bytes of PNG here. */
const QUALITY = 85;
/** Frames within which the moment of a picture comes. */
const FRAMES_MAX = 300;

/** For each scene: the step of its picture, and what must be on the page then. */
const MOMENTS = {
  election: [3, '.member.candidate', '.message.vote'],
  partition: [4, '.logs .durable', '.message.append'],
  read: [4, '.client.told[data-key="1"]', '.client.waits', 'tr:has(.durable) ~ tr:has(.durable)'],
  split: [4, '.message.append'],
  disk: [3, '.member.learner', '.message'],
  transaction: [3, '.replica.locked'],
};

await withBrowser(async browser => {
  const reader = await openReader(browser, { viewport: VIEW });
  const { page } = reader;
  await page.addStyleTag({ content: STYLE });
  const session = await page.context().newCDPSession(page);
  for (const [scene, [step, ...wanted]] of Object.entries(MOMENTS)) {
    await page.evaluate(id => { location.hash = `scene=${id}`; }, scene);
    await page.locator(`#scenes [value=${scene}][aria-pressed=true]`).waitFor({ state: 'attached' });
    await reader.goTo(step);
    for (let frames = 0; !(await page.evaluate(all => all.every(one => document.querySelector(one)), wanted)); frames += 1) {
      if (frames === FRAMES_MAX) throw new Error(`the scene ${scene} never shows ${wanted.join(' and ')}`);
      await reader.frames(1);
    }
    const { data } = await session.send('Page.captureScreenshot', { format: 'webp', quality: QUALITY });
    writeFileSync(fileOf(`playground-${scene}`).replace(/png$/, 'webp'), data, 'base64');
  }
});
