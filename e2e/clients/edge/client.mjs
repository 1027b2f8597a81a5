// Uses the cache for clients far from the cluster (`playground/edge`) with one endpoint, through connections that break.

import { checkThroughCuts, randomFrom, realMember } from '../../../playground/edge/testing.js';

/** Connections that break. */
const CUTS = 100;

const revisions = await checkThroughCuts(realMember(`http://${process.argv[2]}`), randomFrom(1), CUTS);
console.log(`a cache through ${CUTS} cuts and a compaction, true at all ${revisions} revisions that it named`);
process.exit(0);
