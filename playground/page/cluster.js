// Questions about the state of a cluster, and what a reader can do to it. `node/sim/src/stage` has both as types.

/** In nanoseconds, the simulator's unit. */
export const SECONDS = 1e9;
/** Down until it is started again. */
const FOR_GOOD = 1e6 * SECONDS;
/** Entries that a member may lack and still count as up to date: clients write all the time. */
const LAG = 2;

export const memberOf = (cluster, number) => cluster.members.find(member => member.number === number);
export const replicaOf = (member, group) => member.replicas.find(replica => replica.group === group);

/** The numbers of the members that run. */
export const running = cluster => cluster.members.filter(member => member.process === 'runs').map(member => member.number);

/** The numbers of all Raft groups, in order. */
export function groupsOf(cluster) {
  const groups = new Set(cluster.members.flatMap(member => member.replicas.map(replica => replica.group)));
  return [...groups].sort((one, other) => one - other);
}

/** The replicas of a group, each with its member. */
export function replicasOf(cluster, group) {
  return cluster.members.map(member => ({ member, replica: replicaOf(member, group) })).filter(one => one.replica);
}

/** The replica that leads a group in the highest term, with its member; undefined if none leads. */
export function leaderOf(cluster, group = 0) {
  const leading = replicasOf(cluster, group).filter(one => one.replica.role === 'leader');
  return leading.sort((one, other) => other.replica.term - one.replica.term)[0];
}

/** The number of the member that leads a group; undefined if none does. */
export const leading = (cluster, group = 0) => leaderOf(cluster, group)?.member.number;

/** The numbers of the members that run and do not lead the first group. */
export const followers = cluster => running(cluster).filter(number => number !== leading(cluster));

/** Whether all running members follow one leader of the first group, and are up to date. */
export function isSettled(cluster) {
  const leader = leaderOf(cluster);
  const all = replicasOf(cluster, 0);
  return leader !== undefined && all.length === running(cluster).length
    && all.every(({ replica }) => replica.leader === leader.member.number && replica.applied + LAG >= leader.replica.commit);
}

/** The shards with keys, in the order of the keys: group, key range, leader if there is one, and prepared transactions. */
export function shardsOf(cluster) {
  const shards = groupsOf(cluster).flatMap(group => {
    const leader = leaderOf(cluster, group);
    const { replica } = leader ?? replicasOf(cluster, group)[0];
    // A replica that has applied nothing does not know yet what it holds.
    const isShard = replica.keys && replica.applied > 0;
    return isShard ? [{ group, leader: leader?.member.number, keys: replica.keys, prepared: replica.prepared }] : [];
  });
  return shards.sort((one, other) => (one.keys[0] < other.keys[0] ? -1 : 1));
}

/** Whether the keys are in shards of their own, and not in the only group. */
export const isSharded = cluster => groupsOf(cluster).some(group => group > 0);

/** What a group is for, in a word or two. */
export function nameOf(cluster, group) {
  if (!isSharded(cluster)) return 'the group';
  if (group === 0) return 'the meta group';
  return replicasOf(cluster, group).some(one => one.replica.keys) ? `shard ${group}` : 'the sequencer';
}

const strike = fault => ({ act: 'strike', fault });

export const crash = machine => strike({ fault: 'crash', machine, down_ns: FOR_GOOD });
export const start = machine => ({ act: 'start', machine });
export const pause = (machine, seconds) => strike({ fault: 'pause', machine, for_ns: seconds * SECONDS });
export const hangDisk = (machine, seconds) => strike({ fault: 'freeze_disk', machine, for_ns: seconds * SECONDS, restarts: false });
export const wipe = machine => strike({ fault: 'wipe', machine, down_ns: 3 * SECONDS });
export const clockAhead = (machine, seconds) => strike({ fault: 'clock_jump', machine, by_ns: seconds * SECONDS });
/** Cuts the links between these machines and all others. Links that are cut already stay so. */
export const cutOff = (...machines) =>
  strike({ fault: 'split', side: machines.reduce((side, machine) => side + 2 ** machine, 0), noticed: 0 });
export const heal = () => strike({ fault: 'heal' });
export const put = (machine, key, value) => ({ act: 'ask', machine, op: { kind: 'put', key, value } });
export const get = (machine, key) => ({ act: 'ask', machine, op: { kind: 'get', key } });
export const wantShards = wanted => ({ act: 'shards', wanted });
