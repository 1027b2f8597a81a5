// Loads the simulator, a WebAssembly module. `playground/src/module.rs` has its functions.

import { find } from 'page/dom.js';

/** Events between two pauses for the browser while a run is searched or repeated: some tens of milliseconds. */
export const EVENTS_PER_SEARCH = 2000;
/** The same near a failed assertion, so that the page can show the state from shortly before it. */
const EVENTS_NEAR_PANIC = 20;
/** Events after which a search gives a run up: more than a minute of work, and the checks remember all of it. */
const EVENTS_SEARCHED_MAX = 5_000_000;
/** Later than any run ends, and still a whole number. */
const NEVER = Number.MAX_SAFE_INTEGER;

let compiled;

/** Lets the browser draw and hear the reader. A timer would wait for a second in a page that is in the background. */
export const breathe = () =>
  new Promise(done => {
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => done(port1.close());
    port2.postMessage(null);
  });

export async function load() {
  const packed = Uint8Array.from(atob(find('module').textContent), letter => letter.charCodeAt(0));
  const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream('gzip'));
  compiled = await WebAssembly.compile(await new Response(stream).arrayBuffer());
}

/** A fresh instance of the module. A failed assertion ends an instance, and not the page. */
export async function instance() {
  const glue = new Function(`${find('glue').textContent}\nreturn wasm_bindgen;`)();
  await glue({ module_or_path: compiled });
  return glue;
}

/**
 * Runs a script to its end, in an instance of its own. Returns the violations, and the event at the end or shortly before a failed
 * assertion; null once `isWanted` says no.
 */
export async function toTheEnd(script, isWanted) {
  let event = 0;
  let panic;
  for (const pace of [EVENTS_PER_SEARCH, EVENTS_NEAR_PANIC]) {
    const wasm = await instance();
    try {
      wasm.begin(JSON.stringify(script));
      wasm.seek(event);
      while (wasm.advance(NEVER, pace)) {
        event += pace;
        if (event > EVENTS_SEARCHED_MAX) throw new Error('This run is longer than the page allows. Repeat it with cargo xtask sim.');
        if (pace === EVENTS_PER_SEARCH) await breathe();
        if (!isWanted()) return null;
      }
      return { violations: JSON.parse(wasm.violations()), event: JSON.parse(wasm.state()).event };
    } catch (error) {
      panic = wasm.panicked();
      if (!panic) throw error;
    }
  }
  return { violations: [`an assertion failed: ${panic}`], event };
}
