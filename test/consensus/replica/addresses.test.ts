/**
 * Tests which members' addresses the replica adds to and removes from the peer network. A member that no node dials can
 * never catch up.
 */
import test from 'ava';
import { encodeConfiguration, leaveJoint, nextConfiguration } from '#src/consensus/raft/configuration.ts';
import { RaftLog } from '#src/consensus/raft/log.ts';
import type { RaftConfiguration, RaftEntry } from '#src/consensus/raft/types.ts';
import { PeerAddressAnnouncer } from '#src/consensus/replica/members/members.ts';
import { writeWalMarker } from '#src/consensus/wal/marker-files.ts';
import { Cluster, put } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };
const before: RaftConfiguration = {
  voters: ['n1', 'n2', 'n3'],
  votersOutgoing: [],
  learners: ['n4'],
  addresses: { n1: 'a:1', n2: 'b:1', n3: 'c:1', n4: 'd:1' },
};

function entry(index: number, configuration: RaftConfiguration): RaftEntry {
  return { index, term: 1, type: 'configuration', data: encodeConfiguration(configuration) };
}

function recorded(): { told: Map<string, string>; addresses: PeerAddressAnnouncer } {
  const told = new Map<string, string>();
  const setAddress = (name: string, address: string | undefined): void => {
    if (address === undefined) told.delete(name);
    else told.set(name, address);
  };
  return { told, addresses: new PeerAddressAnnouncer({ self: 'n1', setAddress }) };
}

test("a removed learner's address is kept until the removal is committed, because another leader may undo it", (t) => {
  const after = nextConfiguration(before, { type: 'remove', id: 'n4' });
  const log = new RaftLog(undefined, [entry(1, before), entry(2, after)]);
  const { told, addresses } = recorded();
  addresses.announce(log, 1);
  t.deepEqual([...told.keys()], ['n2', 'n3', 'n4']);
  addresses.announce(log, 2);
  t.deepEqual([...told.keys()], ['n2', 'n3']);
});

test("a leaving voter's address is kept until the final configuration is committed", (t) => {
  const joint = nextConfiguration(before, { type: 'remove', id: 'n3' });
  const log = new RaftLog(undefined, [entry(1, before), entry(2, joint), entry(3, leaveJoint(joint))]);
  const { told, addresses } = recorded();
  addresses.announce(log, 2);
  t.deepEqual([...told.keys()], ['n2', 'n3', 'n4']);
  addresses.announce(log, 3);
  t.deepEqual([...told.keys()], ['n2', 'n4']);
});

test("a member whose state was replaced with the leader's learns the addresses of members that joined meanwhile", async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const odd = (await cluster.followers())[0]!.id;
  await cluster.settle(writeWalMarker(cluster.member(odd).disk, 'raft/diverged.json', { why: 'been planted' }));
  cluster.crash(odd);
  await cluster.start('n4', { joins: true });
  await cluster.settle(leader.replica.members.addLearner('n4', 'n4:1'));
  await cluster.settle(leader.replica.writes.propose([put('a')], WAIT));
  const { net } = await cluster.start(odd);
  await cluster.until(() => cluster.marks.has('replica: diverged state refilled'));
  t.is(net.addresses.get('n4'), 'n4:1');
});
