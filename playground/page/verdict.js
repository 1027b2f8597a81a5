// Explains what the simulator's checks have found.

/**
 * Violations by words in their text; the first one that fits counts. Each has the promise that is broken, where it can in the words
 * of "What is checked" in docs/internals/simulator.md, and what that means.
 */
const MEANINGS = [
  [/^an assertion failed/, 'no assertion fails', 'The production code itself noticed that something impossible had happened.'],
  [/^liveness|^waiting/, 'a working majority must serve', 'The cluster had a majority and a working network, but made no progress.'],
  [/^I\d+:/, 'read leases are safe', 'Members answer reads from their own copies because of promises between them, and one was not kept. A read could now return an old value.'],
  [/^client \d+ of watches/, 'every change arrives once and in order', 'A watch has missed a change, or got one that it should not have.'],
  [/both lead/, 'one leader per term', 'Two members lead in the same term. Each could commit what the other does not know.'],
  [/votes for \S+ and for/, 'one vote per term', 'A member voted twice in one term, so two members could win the same election.'],
  [/log matching/, 'log matching', 'Two logs have different entries with the same index and term.'],
  [/leader completeness/, 'leader completeness', 'A leader lacks an entry that was committed before its term.'],
  [/state machine safety|another result|cannot apply/, 'equal entries and equal answers everywhere', 'Two members do not get the same data from the same log. They will never agree again.'],
  [/no majority has durably/, 'committed and applied only when they are durable on a majority', 'A member committed an entry that too few disks have. The other members could elect a leader that lacks it.'],
  [/starts in term|cannot start|were lost|reads entry/, 'a restart loses nothing durable', 'A member has forgotten something that it had confirmed, and others still rely on it.'],
  [/configuration|promotes/, 'membership changes one step at a time', 'Members disagree about which of them vote. Two majorities could then have no member in common.'],
  [/durabl/, 'nothing is promised before it is durable', 'A member confirmed something before its disk had it. A power cut could lose it.'],
  [/serves a read|confirmed since/, 'no read is older than what was committed when it began', 'A member answered a read from a copy that may lack a write which was already confirmed.'],
  [/both own|is in two groups/, 'no key is owned by two groups', 'Two shards hold the same key. Each could take another value for it.'],
  [/^violation|revision/, 'the history of each key must be linearizable', 'A client got an answer that one single copy of the data could not have given.'],
  [/which is committed/, 'a committed entry stays', 'A member has removed an entry that was committed. A client may have been told of it.'],
  [/commit index|commits up to/, 'what is committed stays committed', 'A member took something for committed that another leader could still replace.'],
  [/^/, 'a check of the simulator has failed', 'The check says below what it saw.'],
];

/** The promise that a violation breaks, what that means, and its text with the numbers of members in place of their ids. */
export function explain(violation, cluster) {
  // Those of one group among many begin with its number.
  const [, promise, meaning] = MEANINGS.find(([pattern]) => pattern.test(violation.replace(/^group \d+: /, '')));
  const text = cluster.members.reduce((named, member) => named.replaceAll(member.id, `member ${member.number}`), violation);
  return { promise, meaning, text };
}

/**
 * When a client got the answer that a violation is about, in nanoseconds. The checker of histories sees that only after the run, and marks
 * the answer's line with `>`. Undefined for other violations: they end the run at once.
 */
export function momentOf(violation) {
  const [, milliseconds] = /^>\s+[\d.]+ms \.\. +([\d.]+)ms/m.exec(violation) ?? [];
  // The text leaves out what is below a microsecond.
  return milliseconds && Number(milliseconds) * 1e6 + 1e3;
}
