import assert from 'node:assert/strict';
import { register } from 'node:module';
import test from 'node:test';

const moduleOf = source => `data:text/javascript,${encodeURIComponent(source)}`;

/** Stands for all interfaces of WASI. Its timers end at once. */
const WASI = moduleOf(`
  export let now, handle, Fields, OutgoingBody, OutgoingRequest;
  export const subscribeDuration = () => ({ [Symbol.dispose ?? Symbol.for('dispose')]() {} });
  export const poll = pollables => Uint32Array.from(pollables.keys());`);
register(moduleOf(`export const resolve = (name, context, next) => next(name.startsWith('wasi:') ? ${JSON.stringify(WASI)} : name, context);`));
const { TURNS_MAX, after, runUntil, serve } = await import('./platform.js');

test('an answer that waits goes before a timer that has ended, but not for ever', () => {
  const [timer, answer] = [{ isTimer: true }, { isTimer: false }];
  for (const [ready, before, served, putOff] of [
    [[timer, answer], 0, [answer], 1],
    [[timer, answer], TURNS_MAX, [timer, answer], 0],
    [[timer], 1, [timer], 0],
    [[answer], 1, [answer], 0],
  ]) {
    assert.deepEqual(serve(ready, before), { served, putOff });
  }
});

test('a timer that is cancelled in the turn in which it ends does nothing', async () => {
  await runUntil(new Promise(resolve => {
    after(1, () => resolve(cancel()));
    const cancel = after(1, assert.fail);
  }));
});
