/**
 * Benchmarks the scheduler with its whole stack in one process: three replicas with real disks and TLS links, the
 * registry and watches. Nodes exist only as API objects. It measures from the first Pod's creation until all Pods are
 * bound.
 */
import { mkdtempSync, mkdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { createTrustBundle, issuePeerCertificate } from '#src/cluster/pki.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { Write, Client } from '#src/client/client.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import { createReplica, type Replica } from '#src/consensus/replica/replica.ts';
import { createScheduler } from '#actors/scheduler/scheduler.ts';
import { createWire } from '#src/consensus/wire/wire.ts';
import { percentile } from './load.ts';
import { benchNode, type SchedulerShape } from './scheduler-shapes.ts';

const PORT = 23_943;
const NODES = { group: '', version: 'v1', resource: 'nodes' };
const PODS = { group: '', version: 'v1', resource: 'pods' };
const NAMESPACES = { group: '', version: 'v1', resource: 'namespaces' };
/** The number of objects that the load creates in one Raft proposal. */
const CREATED_AT_ONCE = 250;
/** The maximum number of Pods that are created but not yet bound. scheduler_perf creates at most 5,000 a second. */
const AHEAD_MAX = 2_000;

const ports = () => ({ clock: createClock(), random: createRandom(), log: createLog({ level: 'warn' }, 'bench') });

async function startGroup(directory: string, closers: (() => Promise<void>)[]): Promise<Replica> {
  const { clock, random, log } = ports();
  const crypto = createCrypto();
  const transport = createTransport();
  const trust = await createTrustBundle(crypto);
  const names = ['a', 'b', 'c'];
  const addresses = Object.fromEntries(names.map((name, i) => [name, `127.0.0.1:${PORT + i}`]));
  const replicas: Replica[] = [];
  for (const [i, self] of names.entries()) {
    mkdirSync(join(directory, self), { recursive: true });
    const identity = { ...(await issuePeerCertificate(crypto, trust, self)), authorityPem: trust.peer.certificatePem };
    const wire = await createWire({
      transport,
      clock,
      random,
      log,
      self,
      identity,
      clusterId: 'bench',
      incarnation: random.uuid(),
      version: 'bench',
      listen: { host: '127.0.0.1', port: PORT + i },
    });
    closers.push(() => wire.close());
    const replica = await createReplica({
      ports: { clock, random, log, disk: createDisk(join(directory, self)) },
      directory: 'consensus',
      clusterId: 'bench',
      self,
      peers: wire,
      config: { bootstrap: { voters: names, addresses } },
      onFatal: (fault) => console.error(fault.message),
    });
    closers.unshift(() => replica.stop({ transfer: false }));
    replicas.push(replica);
  }
  for (const replica of replicas) replica.start();
  for (;;) {
    const leader = replicas.find(({ raft }) => raft.role === 'leader');
    if (leader !== undefined) return leader;
    await sleep(20);
  }
}

async function createAll(client: Client, resource: typeof NODES, objects: readonly KubeObject[]): Promise<void> {
  for (let at = 0; at < objects.length; at += CREATED_AT_ONCE) {
    const writes = objects
      .slice(at, at + CREATED_AT_ONCE)
      .map((object): Write => ({ verb: 'create', resource, object }));
    const failed = (await client.batch(writes)).find(({ ok }) => !ok);
    if (failed?.ok === false) throw failed.error;
  }
}

/** Returns a Pod as a user would write it, because the API server assigns `uid` and `priority`. */
function asUserWrites({ metadata: { uid: _uid, ...metadata }, spec, ...pod }: Pod): Pod {
  return { ...pod, metadata, spec: { ...spec, containers: spec?.containers ?? [] } };
}

export async function clusterRun(
  shape: SchedulerShape,
): Promise<{ perSecond: number; perCpuSecond: number; p99Ms: number }> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-scheduler-'));
  const closers: (() => Promise<void>)[] = [];
  try {
    const leader = await startGroup(directory, closers);
    const { clock, random, log } = ports();
    const config = { serviceCidr: '10.96.0.0/16' };
    const registry = createRegistry({ clock, random, log, proposer: leader.writes, reader: leader.reads, config });
    const admin = registry.clientFor({ user: 'admin', groups: ['system:masters', 'system:authenticated'] });
    const client = registry.clientFor({ user: 'system:kube-scheduler', groups: ['system:authenticated'] });
    await createMissingObjects(admin, defaultNamespaceObjects());
    const namespaces = ['sched-0', 'sched-1', ...Array.from({ length: 100 }, (_, i) => `team-${i}`)];
    const teams = namespaces.map((name) => ({
      apiVersion: 'v1',
      kind: 'Namespace',
      metadata: { name, labels: { team: 'devops' } },
    }));
    await createAll(admin, NAMESPACES, teams);
    await createAll(
      admin,
      NODES,
      Array.from({ length: shape.nodes }, (_, i) => benchNode(i)),
    );
    // One cache serves all readers, as on a real node.
    const cache = createServerCache({ client: admin, clock, log, random });
    const scheduler = createScheduler({ client, clock, log, random, cache });
    closers.unshift(async () => await Promise.resolve(scheduler.close()));
    const made = new Map<string, number>();
    const waits: number[] = [];
    const seen = cache.whole<Pod>(PODS);
    closers.unshift(async () => await Promise.resolve(seen.stop()));
    let bound = 0;
    seen.onChange((type, pod, previous) => {
      if (type === 'DELETED' || (pod.spec?.nodeName ?? '') === '' || (previous?.spec?.nodeName ?? '') !== '') return;
      bound += 1;
      const madeAt = made.get(pod.metadata.name ?? '');
      if (madeAt !== undefined) waits.push(performance.now() - madeAt);
    });
    seen.start();
    scheduler.start(leader.raft.currentTerm);
    const feed = async ({ count, make }: SchedulerShape['measured']) => {
      const from = bound;
      for (let done = 0; done < count; done += CREATED_AT_ONCE) {
        while (done - (bound - from) > AHEAD_MAX) await sleep(1);
        const pods = Array.from({ length: Math.min(CREATED_AT_ONCE, count - done) }, (_, i) =>
          asUserWrites(make(done + i)),
        );
        for (const { metadata } of pods) made.set(metadata.name ?? '', performance.now());
        await createAll(admin, PODS, pods);
      }
      while (bound - from < count) await sleep(2);
    };
    await feed(shape.before);
    waits.length = 0;
    const start = performance.now();
    const cpuStart = process.cpuUsage();
    await feed(shape.measured);
    const seconds = (performance.now() - start) / 1000;
    const cpu = process.cpuUsage(cpuStart);
    const { count } = shape.measured;
    const perCpuSecond = (count * 1_000_000) / (cpu.user + cpu.system);
    return { perSecond: count / seconds, perCpuSecond, p99Ms: percentile(waits, 0.99) };
  } finally {
    for (const close of closers) await close();
    rmSync(directory, { recursive: true, force: true });
  }
}
