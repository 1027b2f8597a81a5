// A reader of the playground, for the scripts that check and draw it. The script gives the page its frames, so a run goes the same way
// on a slow machine as on a fast one, and takes no longer than the processor needs.

import assert from 'node:assert/strict';
import { pathToFileURL } from 'node:url';

import { openPage, subjects } from './chromium.mjs';

/** Milliseconds that a frame stands for: the most that the page takes. */
const FRAME = 100;
/** Frames between two looks at the story, and the looks after which a step counts as stuck. Most steps take some seconds. */
const TRY_FRAMES = 50;
const TRIES_MAX = 30;

/** The first subject is the file that `cargo xtask playground --out` writes. */
export const PAGE = pathToFileURL(subjects[0]).href;

/** Runs in the page before its scripts. */
function takeFrames(length) {
  let [next, stamp] = [undefined, 0];
  globalThis.requestAnimationFrame = callback => {
    next = callback;
  };
  /** Gives so many frames at most, and ends early if the story takes a step. Returns whether it has. */
  globalThis.giveFrames = count => {
    const progress = () => document.getElementById('progress').textContent;
    const before = progress();
    for (let given = 0; given < count && progress() === before; given += 1) next((stamp += length));
    return progress() !== before;
  };
}

export async function openReader(browser, options) {
  const page = await openPage(browser, { locale: 'en', ...options });
  await page.addInitScript(takeFrames, FRAME);
  await page.goto(PAGE);
  await page.locator('#content').waitFor();
  const reader = {
    page,
    text: id => page.locator(id).textContent(),
    shows: id => page.locator(id).isVisible(),
    /** Clicks without waiting until the element stands still: no frame is drawn meanwhile anyway. */
    click: id => page.locator(id).click({ force: true }),
    frames: count => page.evaluate(most => giveFrames(most), count),
    scenes: () => page.locator('#scenes button').evaluateAll(buttons => buttons.map(button => button.value)),
    open: scene => reader.click(`#scenes [value=${scene}]`),
    /** The present step of the story, from 1, and the number of steps. */
    progress: async () => ((await reader.text('#progress')) || '1 / 1').split(' / ').map(Number),
    /** Waits and presses buttons until the story is at a step, or at its last one. */
    async goTo(wanted) {
      for (let tries = 0; ; ) {
        const [step, steps] = await reader.progress();
        if (step >= (wanted ?? steps)) return;
        // What a button does may be possible only a little later.
        if (tries > 0 || !(await reader.shows('#go-on'))) await reader.frames(TRY_FRAMES);
        if ((await reader.progress())[0] === step && (await reader.shows('#go-on'))) await reader.click('#go-on');
        tries = (await reader.progress())[0] > step ? 0 : tries + 1;
        if (tries < TRIES_MAX) continue;
        const said = await page.locator('#scene-name, #trouble, #verdict:visible #violations').allTextContents();
        assert.fail(`the story stays at step ${step}: ${said.join(' ')}`);
      }
    },
  };
  return reader;
}
