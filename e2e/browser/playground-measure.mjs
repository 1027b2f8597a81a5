// node playground-measure.mjs LIBRARY FOLDER PAGE MINUTES: lets five members play in real time, and prints for each minute the frames a
// second, the processor time of a frame, and the memory. Each minute the leader is stopped, and started again later.

import assert from 'node:assert/strict';
import { setTimeout as pass } from 'node:timers/promises';

import { DESK, openPage, subjects, withBrowser } from './chromium.mjs';
import { PAGE } from './playground-reader.mjs';

const MINUTES = Number(subjects[1]);
const MIB = 2 ** 20;
/** Most memory of module and JavaScript together: three times what ten minutes take, and little for a phone. */
const MEMORY_MAX = 32 * MIB;

/** Runs in the page before its scripts: counts frames, and finds the memory of the module. */
function observe() {
  globalThis.observed = { frames: 0 };
  const count = () => {
    observed.frames += 1;
    requestAnimationFrame(count);
  };
  requestAnimationFrame(count);
  const { instantiate } = WebAssembly;
  WebAssembly.instantiate = async (...given) => {
    const instance = await instantiate(...given);
    observed.memory = instance.exports.memory;
    return instance;
  };
}

await withBrowser(async browser => {
  const page = await openPage(browser, { viewport: DESK, locale: 'en' });
  await page.addInitScript(observe);
  await page.goto(`${PAGE}#scene=free`);
  const [ofPage, ofBrowser] = [await page.context().newCDPSession(page), await browser.newBrowserCDPSession()];
  await ofPage.send('Performance.enable');

  /** Counters since the start; times are in milliseconds. */
  async function look() {
    const { metrics } = await ofPage.send('Performance.getMetrics');
    const { processInfo } = await ofBrowser.send('SystemInfo.getProcessInfo');
    const named = Object.fromEntries(metrics.map(({ name, value }) => [name, value]));
    return {
      ...(await page.evaluate(() => ({ time: performance.now(), frames: observed.frames, module: observed.memory.buffer.byteLength }))),
      thread: 1000 * named.ThreadTime,
      all: 1000 * processInfo.reduce((sum, { cpuTime }) => sum + cpuTime, 0),
      heap: named.JSHeapUsedSize,
      nodes: named.Nodes,
    };
  }
  const click = id => page.locator(id).first().dispatchEvent('click');

  await page.locator('.member.leader').waitFor();
  console.log('minute  frames/s  ms a frame: page, whole browser  MiB: module, JavaScript  DOM nodes  events');
  for (let minute = 1; minute <= MINUTES; minute += 1) {
    const before = await look();
    await click('.member.leader');
    await click('#stop');
    await pass(20_000);
    await click('#stop');
    await page.keyboard.press('Escape');
    await pass(40_000);
    const after = await look();
    await ofPage.send('HeapProfiler.collectGarbage');
    const { module, heap, nodes } = await look();
    const frames = after.frames - before.frames;
    const perFrame = name => (after[name] - before[name]) / frames;
    const figures = [1000 / perFrame('time'), perFrame('thread'), perFrame('all'), module / MIB, heap / MIB].map(figure => figure.toFixed(1));
    const [events] = /\d+/.exec(await page.locator('#place').textContent());
    const widths = [6, 10, 18, 15, 13, 12, 11, 8];
    console.log([minute, ...figures, nodes, events].map((cell, at) => String(cell).padStart(widths[at])).join(''));
    assert(module + heap < MEMORY_MAX, `the page takes more than ${MEMORY_MAX / MIB} MiB`);
  }
});
