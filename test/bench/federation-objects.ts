/**
 * Measures the load that 1,000 objects propagated to ten clusters put on the leader node of the cluster that leads the
 * federation: a sync round without changes, a round after one object changed, and the longest event-loop turn. The
 * other clusters exist only as records.
 */
import type { KubeObject } from '#src/api/object.ts';
import { DEPLOYMENTS } from '#src/api/resources.ts';
import { putClusterRecord } from '#src/cluster/record-data.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createRandom } from '#src/drivers/random.ts';
import type { Federation } from '#src/federation/federation.ts';
import { FEDERATION_COPY_STATUS_PREFIX, FEDERATION_PLACEMENTS_PREFIX } from '#src/federation/shared-records.ts';
import {
  type ClusterPlacementRecord,
  type CopyStatusRecord,
  readCachedFederationRecords,
} from '#src/federation/workloads/records.ts';
import { propagateWorkloads } from '#src/federation/workloads/workloads.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import { definitions } from '../../.build/generators/federation/definitions.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';
import { row, titles } from './load.ts';

const CLUSTERS = Array.from({ length: 10 }, (_, i) => `c${i}`);
const OBJECTS = 1_000;
const SECONDS = 5;
const ROUNDS_PER_SECOND = 4;
const namespace = 'default';

const clock = createClock();
const ports = { clock, random: createRandom(), log: createLog({ level: 'error' }), crypto: createCrypto() };
const own = memoryReplica({ keepsLog: false });
const registry = createRegistry({
  ...ports,
  ...own,
  config: { serviceCidr: '10.96.0.0/16' },
  isFederated: () => true,
});
const client = registry.clientFor({ user: 'root', groups: ['system:masters'] });
const shared = memoryReplica({ keepsLog: false });
const rest = async (ms: number): Promise<void> => await new Promise<void>((resolve) => void clock.after(ms, resolve));

const room = { cpuMillis: 1e6, memoryBytes: 1e13, pods: 10_000 };
const { certificatePem, privateKeyPem } = await ports.crypto.createAuthority({ commonName: 'c0', validityDays: 1 });
const federation: Federation = {
  privateKeyPem,
  certificateOf: () => certificatePem,
  id: 'f',
  name: 'f',
  self: 'c0',
  proposer: shared.proposer,
  reader: shared.reader,
  leadingTerm: () => 1,
  members: () =>
    CLUSTERS.map((name) => ({
      name,
      labels: {},
      isSelf: name === 'c0',
      isLeader: name === 'c0',
      isVoter: true,
      isWitness: false,
      capacity: { allocatable: room, requested: { cpuMillis: 0, memoryBytes: 0, pods: 0 } },
      lastHeardMs: 0,
      release: '1',
    })),
  onLeadership(handle) {
    handle(1);
    return () => undefined;
  },
  ask: async () => await Promise.reject(new Error('nobody answers here')),
  onAsk: () => undefined,
  openStream: async () => await Promise.reject(new Error('there are no streams here')),
  onStream: () => undefined,
};

/** Writes the records in which the other clusters report that all of their replicas are available. */
async function answer(placements: Iterable<[string, ClusterPlacementRecord]>, generation: number): Promise<void> {
  for (const [key, { uid, shares }] of placements) {
    const told = Object.entries(shares).filter(([cluster]) => cluster !== 'c0');
    shared.apply(
      told.map(([cluster, { replicas }]) => {
        const status = { replicas, readyReplicas: replicas, availableReplicas: replicas, updatedReplicas: replicas };
        const share: CopyStatusRecord = {
          type: 'apps/v1/Deployment',
          uid,
          generation,
          applied: true,
          health: 'Healthy',
          available: replicas,
          status,
        };
        return {
          conditions: [],
          operations: [putClusterRecord(`${FEDERATION_COPY_STATUS_PREFIX}${cluster}/${key}`, share)],
        };
      }),
    );
    // Yields to the event loop, because this is the other clusters' work and must not be measured as a long event-loop
    // turn.
    await new Promise<void>((resolve) => void setImmediate(resolve));
  }
}

const cpuMs = (): number => {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
};

/** Prints the CPU time per second and the longest single event-loop turn. */
async function measure(title: string, disturb: (i: number) => Promise<void> | undefined): Promise<void> {
  let longest = 0;
  let last = 0;
  let isOver = false;
  const look = (): void => {
    const now = cpuMs();
    longest = Math.max(longest, now - last);
    last = now;
    if (!isOver) setImmediate(look);
  };
  const beganMs = cpuMs();
  for (let i = 0; i < SECONDS * ROUNDS_PER_SECOND; i += 1) {
    await disturb(i);
    await rest(1000 / ROUNDS_PER_SECOND);
  }
  const perRound = (cpuMs() - beganMs) / (SECONDS * ROUNDS_PER_SECOND);
  last = cpuMs();
  look();
  for (let i = 0; i < SECONDS * ROUNDS_PER_SECOND; i += 1) {
    await disturb(i);
    await rest(1000 / ROUNDS_PER_SECOND);
  }
  isOver = true;
  row([title, perRound.toFixed(1), longest.toFixed(1)]);
}

await createMissingObjects(client, [...defaultNamespaceObjects(), ...definitions()]);
const stop = propagateWorkloads({
  ...ports,
  client,
  term: () => 1,
  graceMs: () => 60_000,
  definitions: async () => await Promise.resolve([]),
})(federation);
const policies = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
const placement = { replicaScheduling: { weightPreference: { dynamicWeight: 'AvailableReplicas' } } };
const resourceSelectors = [{ apiVersion: 'apps/v1', kind: 'Deployment' }];
await client.create(policies, {
  metadata: { name: 'all', namespace },
  spec: { resourceSelectors, placement },
} as KubeObject);
for (let i = 0; i < OBJECTS; i += 1) {
  const labels = { app: `web-${i}` };
  const containers = [{ name: 'c', image: 'one', env: [{ name: 'NUMBER', value: `${i}` }] }];
  const spec = {
    replicas: 20,
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: { containers } },
  };
  await client.create(DEPLOYMENTS, { metadata: { name: `web-${i}`, namespace }, spec } as KubeObject);
}
const placements = (): Map<string, ClusterPlacementRecord> =>
  readCachedFederationRecords(shared.reader.local(), FEDERATION_PLACEMENTS_PREFIX);
while (placements().size < OBJECTS) await rest(500);
await answer(placements(), 1);
const revision = (): number => shared.reader.local().revision + own.reader.local().revision;
for (let before = -1; before !== revision();) {
  before = revision();
  await rest(6_000);
}

await rest(20_000);
titles(['1,000 objects in 10 clusters', 'ms of CPU for 250 ms', 'longest turn, ms']);
await measure('nothing changes', () => undefined);
await measure('one share changes each time', (i) => answer([...placements()].slice(i, i + 1), 2 + i));
await measure('all shares change once', (i) => (i === 0 ? answer(placements(), Math.round(cpuMs())) : undefined));
stop();
process.exit(0);
