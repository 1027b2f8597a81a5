// Makes pictures small enough for the repository.

import { execFileSync } from 'node:child_process';

/** Enough for text, lines and a heat map. With all colours, a picture is four times as large. */
const COLOURS = 64;

/** Reduces the colours of a PNG file. */
export function shrink(file) {
  execFileSync('pngquant', [`${COLOURS}`, '--nofs', '--strip', '--force', '--output', file, file]);
}
