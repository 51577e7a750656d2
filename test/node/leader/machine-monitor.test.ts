/** Tests the leader's verdict on a machine, in virtual time and against the real registry. */
import test from 'ava';
import { isMachineDegraded, machineLossOf } from '#src/api/machine-conditions.ts';
import { NODE_PROBLEMS_ANNOTATION } from '#src/api/node-problems.ts';
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { pause } from '#src/base/loop.ts';
import type { ProbeTarget } from '#src/base/ports/prober.ts';
import { BrokenPathObserver } from '#src/node/leader/broken-path.ts';
import { LinkMeter } from '#src/node/leader/link-meter.ts';
import { createMachineMonitor } from '#src/node/leader/machine-monitor.ts';
import { CopySyncMeter } from '#src/volumes/process/copies/sync-meter.ts';
import { applyVolumeProblemReport, type VolumeProblemReport } from '#src/volumes/records/process-problems.ts';
import { SlowDiskObserver } from '#src/volumes/records/slow-disks.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const NAMES = ['db', 'a', 'b'];
const IDLE = -1;
const FACTS = {
  silent: [] as string[],
  doVotersAgree: true,
  port: 'open',
  isWriter: true,
  isAgent: false,
  term: 1,
  probes: 0,
  avoidsDegraded: true,
};

const NO_POD_NETWORK = { part: 'pod-network', blocks: 'new-pods', cause: 'no answer', effect: '', sinceMs: 0 };

async function annotateProblems(plane: Awaited<ReturnType<typeof controlPlane>>, node: string, problems: object[]) {
  const body = { metadata: { annotations: { [NODE_PROBLEMS_ANNOTATION]: JSON.stringify(problems) } } };
  await plane.run(plane.admin.patch(NODES, node, { type: 'merge', body }));
}

const ANSWERED_BYTES_MAX: Record<string, number> = { open: Infinity, narrow: 1200, hung: 0 };
const isAnswered = (port: string, target: ProbeTarget): boolean =>
  target.type === 'tcp' && (target.bytes ?? 0) <= (ANSWERED_BYTES_MAX[port] ?? -1);

/** The node `db` writes a volume. The leader notices silence after 2 s, so the times below count from then. */
async function scene(first: Partial<typeof FACTS> = {}) {
  const plane = await controlPlane();
  for (const name of NAMES)
    await plane.run(plane.admin.create(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name } }));
  const facts = { ...FACTS, ...first };
  const listNodes = async () => (await plane.run(plane.admin.list<Node>(NODES))).items;
  let nodes = await listNodes();
  const nodeOf = (name: string) => nodes.find(({ metadata }) => metadata.name === name);
  const disks = new SlowDiskObserver();
  createMachineMonitor({
    avoidsDegraded: facts.avoidsDegraded,
    links: new LinkMeter({ clock: plane.clock, prober: { probe: () => Promise.resolve({}) } }),
    linkPoll: { reports: () => new Map(), alertLeader: () => undefined, isAlerted: () => false },
    paths: new BrokenPathObserver(),
    readMoveView: () => Promise.reject(new Error('no path is broken')),
    voters: () => NAMES,
    slowDiskOf: (name) => disks.runs.get(name),
    client: { ...plane.admin, update: (kind, object) => plane.admin.update(kind, object, { subresource: 'status' }) },
    clock: plane.clock,
    log: plane.log,
    prober: {
      async probe(target, timeoutMs) {
        facts.probes += 1;
        if (isAnswered(facts.port, target)) return {};
        if (facts.port === 'closed') throw new Error('refused', { cause: { code: 'ECONNREFUSED' } });
        await pause(plane.clock, timeoutMs);
        throw new Error('timeout');
      },
    },
    nodeGraceMs: 40_000,
    leaderTerm: () => facts.term,
    writers: () => new Map(facts.isWriter ? [['db', '192.0.2.1:7000']] : []),
    peers: () =>
      NAMES.map((name) => ({
        name,
        address: `${name}:6444`,
        isAgent: facts.isAgent,
        isHeard: !facts.silent.includes(name),
      })),
    nodeOf,
    confirmSilent: (names) => Promise.resolve(facts.doVotersAgree ? [...names] : []),
  }).start();
  await plane.pass(2000);
  /** Changes the facts, lets time pass, and returns whether the machine was called lost at any moment. */
  async function isLostWithin(ms: number, change: Partial<typeof facts> = {}): Promise<boolean> {
    Object.assign(facts, change);
    let isLost = false;
    for (let passedMs = 0; passedMs < ms; passedMs += 250) {
      await plane.pass(250);
      nodes = await listNodes();
      isLost ||= machineLossOf(nodeOf('db')) !== undefined;
    }
    return isLost;
  }
  async function expireLease(): Promise<void> {
    const body = { status: { conditions: [{ type: 'Ready', status: 'Unknown' }] } };
    await plane.run(plane.admin.patch(NODES, 'db', { type: 'strategic', body }, { subresource: 'status' }));
    await isLostWithin(2000);
  }
  const meters = new Map<string, CopySyncMeter>();
  /** Syncs each volume's copies every 2 s, each in its given time. Returns the nodes that are degraded at the end. */
  async function degradedAfter(ms: number, volumes: readonly Record<string, number>[]) {
    const meterOf = (node: string, id: number) =>
      meters.getOrInsert(`${node} ${id}`, new CopySyncMeter(plane.clock, () => undefined));
    const records = volumes.map((times, id) => {
      const copies = Object.keys(times).map((node) => ({ node, state: 'whole' as const }));
      return { id: String(id), bytes: 1, wanted: 2, generation: 1, snapshots: [], copies };
    });
    const reportOf = (node: string) => ({
      freeBytes: 0,
      states: Object.fromEntries(volumes.map((_, id) => [id, { pace: meterOf(node, id).pace }])),
    });
    for (let passedMs = 0; passedMs < ms; passedMs += 2000) {
      for (const [id, times] of volumes.entries())
        for (const [node, syncMs] of Object.entries(times))
          if (syncMs !== IDLE) plane.clock.after(syncMs, meterOf(node, id).begin());
      await plane.pass(2000);
      disks.observe(records, new Map(NAMES.map((node) => [node, reportOf(node)])), plane.clock.monotonicMs());
      nodes = await listNodes();
    }
    return NAMES.filter((name) => isMachineDegraded(nodeOf(name)));
  }
  async function reportProblems(name: string, now: VolumeProblemReport): Promise<void> {
    const reported: object[] = [];
    const failed = (kind: object, cause: unknown) => void reported.push({ ...kind, cause, sinceMs: 0 });
    applyVolumeProblemReport({ ...plane.log.problems, failed }, { before: {}, now });
    await annotateProblems(plane, name, reported);
  }
  return {
    facts,
    reportProblems,
    losePodNetwork: (name: string) => annotateProblems(plane, name, [NO_POD_NETWORK]),
    isLostWithin,
    degradedAfter,
    expireLease,
    loss: () => machineLossOf(nodeOf('db')),
  };
}

const CRASHED = { silent: ['db'], port: 'silent' };
const WELL = { silent: [], port: 'open' };

test('a crashed machine is lost after five seconds, stays so when its volumes are taken, and not when it returns', async (t) => {
  const { isLostWithin } = await scene();
  t.false(await isLostWithin(4000, CRASHED));
  t.true(await isLostWithin(2500));
  await isLostWithin(2000, { isWriter: false });
  t.true(await isLostWithin(250));
  await isLostWithin(2000, WELL);
  t.false(await isLostWithin(2000));
});

for (const [title, change] of [
  ['whose node restarts or is overloaded, while its volume process accepts connections', { silent: ['db'] }],
  ['that only the leader does not hear', { ...CRASHED, doVotersAgree: false }],
  ['that is silent together with two others', { ...CRASHED, silent: ['db', 'a', 'b'] }],
] satisfies [string, object][])
  test(`a machine ${title} is not lost`, async (t) => {
    t.false(await (await scene()).isLostWithin(15_000, change));
  });

test('a link that is away again and again, each time for a few seconds, loses no machine', async (t) => {
  const { isLostWithin } = await scene();
  for (let round = 0; round < 3; round += 1) {
    t.false(await isLostWithin(3500, CRASHED));
    t.false(await isLostWithin(1000, WELL));
  }
});

for (const [title, first, port, early, late] of [
  ['a server without volumes that is off', { isWriter: false }, 'silent', 'MachineSilent', 'MachineSilent'],
  ['an agent that is off', { isWriter: false, isAgent: true }, 'silent', 'MachineSilent', 'MachineSilent'],
  ['a server whose link drops large packets', { isWriter: false }, 'narrow', 'LargePacketsLost', 'LargePacketsLost'],
  ['a server whose process hangs', { isWriter: false }, 'hung', undefined, 'NodeSilent'],
  ['a writer whose processes have ended', {}, 'closed', 'NoAnswer', 'NoAnswer'],
  ['a server whose process has ended', { isWriter: false }, 'closed', undefined, 'NodeSilent'],
  ['an agent behind a firewall', { isWriter: false, isAgent: true, port: 'silent' }, 'silent', undefined, 'NodeSilent'],
] as const)
  test(`${title} is lost as ${late}, ${early ? 'before' : 'when'} its Lease expires`, async (t) => {
    const { isLostWithin, expireLease, loss } = await scene(first);
    await isLostWithin(7000, { silent: ['db'], port });
    t.is(loss(), early);
    await expireLease();
    t.is(loss(), late);
  });

test('a machine that stays away is no longer probed, and stays lost under a new leader', async (t) => {
  const { facts, isLostWithin, expireLease, loss } = await scene();
  await isLostWithin(7000, CRASHED);
  await expireLease();
  const { probes } = facts;
  await isLostWithin(45_000, { term: 2 });
  t.deepEqual([facts.probes, loss()], [probes, 'MachineSilent']);
});

const SLOW_B = [{ a: 5, b: 1500 }];

test('a slow disk degrades its machine within 20 s, for ten minutes, and for twenty the next time', async (t) => {
  const { degradedAfter } = await scene({ isWriter: false });
  for (const lastsMs of [600_000, 1_200_000]) {
    t.deepEqual(await degradedAfter(10_000, SLOW_B), []);
    t.deepEqual(await degradedAfter(10_000, SLOW_B), ['b']);
    t.deepEqual(await degradedAfter(lastsMs - 20_000, []), ['b']);
    t.deepEqual(await degradedAfter(30_000, []), []);
  }
});

for (const [title, volumes, facts] of [
  ['all disks are slow', [{ a: 400, b: 1500 }], {}],
  ['a disk is slower than its peer, but not slow', [{ a: 1, b: 150 }], {}],
  ["another volume's load explains it", [...SLOW_B, { db: 1400, b: 1500 }], {}],
  ['two disks turn slow together', [...SLOW_B, { a: 5, db: 1500 }], {}],
  ['a server is lost', SLOW_B, CRASHED],
  ['the setting is off', SLOW_B, { avoidsDegraded: false }],
] as [string, Record<string, number>[], Partial<typeof FACTS>][])
  test(`no machine is degraded if ${title}`, async (t) => {
    t.deepEqual(await (await scene(facts)).degradedAfter(60_000, volumes), []);
  });

test('short stalls degrade no machine, nor does one after which the volume is idle', async (t) => {
  const { degradedAfter } = await scene();
  for (const syncMs of [1500, 5, 1500, 5, 1500]) await degradedAfter(8000, [{ a: 5, b: syncMs }]);
  t.deepEqual(await degradedAfter(60_000, [{ a: IDLE, b: IDLE }]), []);
});

test('a disk that hangs degrades its machine although it gives no sync times, unless another hangs too', async (t) => {
  for (const hung of [['b'], ['a', 'b']]) {
    const { reportProblems, degradedAfter } = await scene();
    for (const name of hung) await reportProblems(name, { stalledDisk: { '': 'a write has waited for 10 s' } });
    t.deepEqual(await degradedAfter(4000, []), hung.length === 1 ? hung : []);
  }
});

test('a second machine is not degraded while the first is, also under a new leader', async (t) => {
  const { facts, degradedAfter } = await scene();
  await degradedAfter(20_000, SLOW_B);
  facts.term += 1;
  t.deepEqual(await degradedAfter(60_000, [{ a: 1500, db: 5 }]), ['b']);
});

test('a disk that has given no evidence for a minute gives way to a machine whose network fails now', async (t) => {
  const { degradedAfter, losePodNetwork } = await scene();
  await degradedAfter(20_000, SLOW_B);
  await losePodNetwork('db');
  t.deepEqual(await degradedAfter(40_000, []), ['b']);
  t.deepEqual(await degradedAfter(40_000, []), ['db']);
});

test('a machine whose Pods have had no network for 12 s is degraded, unless another has none either', async (t) => {
  const alone = await scene();
  await alone.losePodNetwork('db');
  t.deepEqual(await alone.degradedAfter(12_000, []), []);
  t.deepEqual(await alone.degradedAfter(6000, []), ['db']);
  const shared = await scene();
  await shared.losePodNetwork('db');
  await shared.degradedAfter(6000, []);
  await shared.losePodNetwork('a');
  t.deepEqual(await shared.degradedAfter(60_000, []), []);
});
