/**
 * Test fixture of a one-cluster federation in virtual time. Its only member uses the disk kept in a cluster's store.
 */
import type { FederationAdmissionContext } from '#src/federation/admission.ts';
import { openStoreBackedDisk } from '#src/federation/disk/cluster-disk.ts';
import { openFederationMember, type FederationMember } from '#src/federation/member.ts';
import { FEDERATION_TIMES } from '#src/federation/settings.ts';
import { createSimWorld, type SimNodeClock, type SimWorld } from '#src/sim/clock.ts';
import { SimPeerNetwork } from '#src/sim/consensus/network.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createEventTraceHash } from '#src/sim/state-checks.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { memoryReplica, type MemoryReplica } from '#test/support/memory-replica.ts';
import { runFor, settle } from '#test/support/virtual.ts';

export const DISK = '/disk/';

export interface Founded extends FederationAdmissionContext {
  world: SimWorld;
  clock: SimNodeClock;
  member: FederationMember;
  random: ReturnType<typeof createSimRandom>;
  cluster: MemoryReplica;
}

/** Starts the federation's only member. Pass `cluster` to restart the member on the store of an earlier run. */
export async function found(cluster: MemoryReplica = memoryReplica({ keepsLog: false })): Promise<Founded> {
  const world = createSimWorld();
  const clock = world.clock();
  const prng = createPrng(7);
  const random = createSimRandom(prng);
  const { proposer, reader } = cluster;
  const disk = await openStoreBackedDisk({ proposer, reader, term: 1, prefix: DISK });
  const network = new SimPeerNetwork({ world, prng, trace: createEventTraceHash() });
  const member = await settle(
    world,
    openFederationMember({
      ports: { clock, random, log: memoryLog() },
      disk,
      peers: network.enter('a', clock),
      times: FEDERATION_TIMES,
      membership: { federationId: 'f', federationName: 'world', cluster: 'a', member: 'a', isFounder: true },
      onFatal: (fault) => {
        throw fault;
      },
    }),
  );
  member.start();
  while (member.federation.leadingTerm() === undefined) await runFor(world, 100);
  return { world, clock, member, random, cluster, crypto: createSimCrypto({ clock, prng }) };
}
