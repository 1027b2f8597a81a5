// The scenes: what is said, when the story goes on, and what the reader does.

import {
  SECONDS, clockAhead, crash, cutOff, followers, get, heal, isSettled, leaderOf, leading, memberOf, put, running, shardsOf, wantShards, wipe,
} from 'page/cluster.js';

const hasNoLeader = cluster => leading(cluster) === undefined;
const isServing = cluster => isSettled(cluster) && cluster.answers.length > 2;
const allHaveLeases = cluster => cluster.members.every(member => member.replicas.some(replica => replica.reads_locally));
/** Whether there are so many shards, each with a leader. */
const hasShards = (cluster, count) => shardsOf(cluster).filter(shard => shard.leader !== undefined).length === count;

/** For a button that needs a leader: `act` gets its number, and those of the other members that run. */
const withLeader = act => (cluster, memory) => (hasNoLeader(cluster) ? null : act(leading(cluster), followers(cluster), memory));

/**
 * A prepared transaction: its id and its coordinator, which runs. Only at leaders, because followers hear later that it is
 * over, and at another member than the coordinator, so that the locks outlive the coordinator.
 */
function preparedIn(cluster) {
  const all = shardsOf(cluster).flatMap(({ leader, prepared }) => prepared.map(([id, coordinator]) => ({ id, coordinator, leader })));
  return all.find(({ coordinator, leader }) => leader !== undefined && coordinator !== leader && running(cluster).includes(coordinator));
}

/**
 * Each step has a text. The story goes on once `until` holds, or after the reader has pressed `button`, which does what `act` returns.
 * `act` returns null if that is not possible now. Both may keep something in `memory` for later steps. With `pause`, time stands still
 * when the step begins. `speed` is the simulated time in a second. `rule` is a mutant that the reader can switch on at the end, and
 * `broken` says what it does.
 */
export const SCENES = [
  {
    id: 'election',
    title: 'An election',
    speed: 1,
    script: { scene: 'group', members: 5, seed: '11' },
    rule: 'vote-twice',
    broken: 'What if a member voted for every candidate that asks?',
    steps: [
      {
        text: 'Five members start, and none leads. Each waits for an election timeout of random length. The first one whose timeout ends asks the others for their votes.',
        until: isServing,
      },
      {
        text: 'A majority has voted for one member, and it leads. The writes of clients become entries of its log, and it sends them to the others. Its heartbeats keep them from standing for election.',
        button: 'Stop the leader',
        act: withLeader(leader => [crash(leader)]),
      },
      {
        text: 'No heartbeats come any more. After its timeout, a member asks by a pre-vote whether it could win, and then for votes in the next term. Members vote only for a log that is as complete as their own.',
        until: isSettled,
      },
      {
        text: 'Another member leads, in a higher term, and nothing that was committed is lost. Five members can do without two. Now break it: take three away.',
        button: 'Stop two more members',
        act: withLeader((_, others) => others.slice(0, 2).map(crash)),
      },
      {
        text: 'The leader still sends entries, but only one member answers. Two of five are no majority, so nothing commits.',
        until: hasNoLeader,
      },
      {
        text: 'The leader has stepped down, and clients get no answer. Select a member that is down, and start it: three can elect a leader again.',
      },
    ],
  },
  {
    id: 'partition',
    title: 'A partition',
    speed: 1,
    script: { scene: 'group', members: 5, seed: '12' },
    rule: 'half-is-majority',
    broken: 'What if half of the members counted as a majority?',
    steps: [
      {
        speed: 2,
        text: 'Five members start, and elect a leader.',
        until: isServing,
      },
      {
        text: 'The network is about to break in two: the leader and one follower on one side, and three followers on the other.',
        button: 'Cut the network',
        act: withLeader((leader, others, memory) => {
          // Its neighbour in the picture.
          memory.side = [leader, others.find(number => number > leader) ?? others[0]];
          return [cutOff(...memory.side), put(leader, 'k0', 'lost?')];
        }),
      },
      {
        text: 'The old leader still takes writes, but two of five are no majority, so it cannot commit them. After an election timeout it steps down. The other three elect a leader.',
        until: (cluster, memory) => !hasNoLeader(cluster) && memory.side.every(number => memberOf(cluster, number).replicas[0]?.role !== 'leader'),
      },
      {
        text: 'The three serve their clients, and the two do not. Look at the logs: the two have entries that are not committed, where the three have entries of a higher term.',
        button: 'Mend the network',
        act: () => [heal()],
      },
      {
        text: 'The two hear of the higher term, and follow. The new leader replaces the entries that only these two had.',
        until: isSettled,
      },
      {
        text: 'All logs are equal again. Now break it: cut the network so that no side has a majority.',
        button: 'Cut it in three',
        act: withLeader((leader, others) => [cutOff(leader), cutOff(...others.slice(0, 2))]),
      },
      {
        text: 'One member, two, and two. Each side looks for a majority.',
        until: hasNoLeader,
      },
      {
        text: 'No side leads, and no side writes. That is the price of consistency: two sides never accept writes that contradict each other.',
      },
    ],
  },
  {
    id: 'read',
    title: 'A read without a message',
    speed: 1,
    script: { scene: 'leases', members: 3, seed: '13' },
    rule: 'skip-responders',
    broken: 'What if a write did not wait for the members that may read?',
    steps: [
      {
        speed: 2,
        text: 'Usually a follower asks the leader before it answers a read, because its own copy may be old. These three take a roster lease instead: for some seconds at a time, they promise that no write commits before each of them has it.',
        until: allHaveLeases,
      },
      {
        text: 'A green ring is a lease. With it, a member answers reads from its own copy, and is never out of date. Try it.',
        button: 'Read at a follower',
        act: withLeader((_, [follower]) => [get(follower, 'k7')]),
      },
      {
        text: 'The read took a few milliseconds, and no message. Writes pay for that: a write commits only when every member with a lease has it.',
        button: 'Cut off a follower, and write',
        act: withLeader((leader, [follower]) => [cutOff(follower), put(leader, 'k7', 'patience')]),
      },
      {
        text: 'The put waits, although a majority has it: the member that is cut off may still answer reads with the old value. Only when its lease has expired does the put commit.',
        until: cluster => cluster.answers.some(answer => answer.asked === 'put k7 patience'),
      },
      {
        text: 'That write took seconds, and no read was ever old. Later writes are fast again, because the roster now leaves this member out.',
        button: 'Mend the network',
        act: () => [heal()],
      },
      {
        speed: 2,
        text: 'The member catches up, and gets its lease back.',
        until: allHaveLeases,
      },
      {
        text: 'Leases rely on clocks that run at nearly the same rate. Now break it: cut the follower off again, and turn the other two clocks ahead.',
        button: 'Turn the clocks ahead',
        act: withLeader((leader, [far, near]) => [cutOff(far), clockAhead(leader, 10), clockAhead(near, 10), put(leader, 'k7', 'haste')]),
      },
      {
        text: 'The two believe that their promises have expired, while the third member still relies on them. It could now answer with an old value. The simulator’s checks see that, and end the run.',
      },
    ],
  },
  {
    id: 'split',
    title: 'A shard that splits',
    speed: 0.5,
    script: { scene: 'shard', seed: '15' },
    rule: 'foreign-keys-written',
    broken: 'What if a shard went on writing keys that it has given away?',
    steps: [
      {
        speed: 1,
        text: 'All keys are in one shard: a Raft group with a replica on each member. Another group, the meta group, stores which shard has which keys. Clients read and write all the time.',
        until: cluster => hasShards(cluster, 1) && cluster.answers.length > 4,
      },
      {
        text: 'One leader orders all writes. More shards have more leaders, and share the work.',
        button: 'Ask for three shards',
        act: () => [wantShards(3)],
      },
      {
        speed: 1,
        text: 'First a new group begins, the sequencer: it numbers the writes of all shards in one order. Then one log entry divides a shard in two at a key. No data is copied, and clients go on.',
        until: cluster => hasShards(cluster, 3),
      },
      {
        text: 'Three shards, each with a log and a leader of its own. Now break it: stop a member that leads a shard.',
        button: 'Stop a leader',
        act: cluster => (hasShards(cluster, 3) ? [crash(shardsOf(cluster)[0].leader)] : null),
      },
      {
        speed: 1,
        text: 'Each group that this member led holds an election of its own.',
        until: cluster => hasShards(cluster, 3),
      },
      {
        text: 'All shards have leaders again. Start the member, and ask for one shard: the shards merge while clients go on.',
      },
    ],
  },
  {
    id: 'disk',
    title: 'A lost disk',
    speed: 1,
    script: { scene: 'group', members: 3, seed: '14' },
    rule: 'same-id-after-wipe',
    broken: 'What if a member with an empty disk came back under its old id?',
    steps: [
      {
        speed: 2,
        text: 'Three members, each with a log on its own disk. A write counts once a majority has it on disk.',
        until: isServing,
      },
      {
        text: 'A disk is about to be lost, with everything on it: the log, and the member’s vote.',
        button: 'Take a follower’s disk away',
        act: (cluster, memory) => {
          memory.lost = memberOf(cluster, followers(cluster)[0]);
          return memory.lost ? [wipe(memory.lost.number)] : null;
        },
      },
      {
        text: 'The machine comes back empty, as a new member with a new id: the old member had voted and confirmed entries, and cannot stand by that any more. The new one is a learner until it has all data. Only then does it vote.',
        until: (cluster, { lost }) =>
          memberOf(cluster, lost.number)?.id !== lost.id && isSettled(cluster) && leaderOf(cluster).replica.voters.includes(lost.number),
      },
      {
        text: 'Three whole copies again. Now break it: lose another disk, and stop a second member before the first one is replaced.',
        button: 'Lose a disk and a member',
        act: withLeader((_, others) => (others.length === 2 ? [wipe(others[0]), crash(others[1])] : null)),
      },
      {
        text: 'The empty member has no vote, so the leader is alone.',
        until: hasNoLeader,
      },
      {
        text: 'Without a majority, the cluster cannot even take the new member in. No data is lost: start the member that is down, and the repair goes on.',
      },
    ],
  },
  {
    id: 'transaction',
    title: 'A coordinator that dies',
    speed: 0.5,
    script: { scene: 'shards', seed: '16' },
    rule: 'locked-keys-read',
    broken: 'What if reads ignored the locks?',
    steps: [
      {
        speed: 2,
        text: 'The keys are being divided among three shards, each with a leader of its own.',
        until: cluster => hasShards(cluster, 3),
      },
      {
        text: 'A transaction may write to several shards. The member that the client has asked coordinates it: it prepares the transaction on each shard, which locks its keys, and then decides once for all.',
        until: preparedIn,
      },
      {
        text: 'Time stands still. A transaction is prepared and not decided: red frames mark its locks, and a red ring its coordinator. Reads of its keys wait.',
        pause: true,
        button: 'Stop its coordinator',
        act: (cluster, memory) => {
          memory.prepared = preparedIn(cluster);
          return memory.prepared ? [crash(memory.prepared.coordinator)] : null;
        },
      },
      {
        speed: 1,
        text: 'The locks stay, until another member finds them. It asks the shard that keeps the decision. If there is none, this shard records that the transaction is aborted, and then no other outcome is possible.',
        until: (cluster, memory) => hasShards(cluster, 3) && shardsOf(cluster).every(shard => shard.prepared.every(([id]) => id !== memory.prepared.id)),
      },
      {
        text: 'The locks are gone, and the transaction has happened on all of its shards or on none. Now break it: stop a second member.',
        button: 'Stop a second member',
        act: cluster => [crash(running(cluster)[0])],
      },
      {
        speed: 1,
        text: 'One member of three is left.',
        until: cluster => hasShards(cluster, 0),
      },
      {
        text: 'No shard has a majority, so no transaction is decided, and none is left half done. Start a member again, and the cluster completes or aborts what was under way.',
      },
    ],
  },
  {
    id: 'free',
    title: 'Free play',
    speed: 1,
    script: { scene: 'group', members: 5, seed: '17' },
    steps: [
      {
        text: 'Select a member to stop it, cut it off, take its disk away, or read and write there. Pull the slider to go back in time, and try something else.',
      },
    ],
  },
];
