/** The faults of a shared volume's nodes. Each fault declares which guarantees it suspends (trouble.ts). */
import { pause } from '#src/base/loop.ts';
import { SIM_EXT4_BLOCK_BYTES } from './ext4.ts';
import { SIM_SHARED_VOLUME_ID, type SimSharedVolumeNode } from './node.ts';
import { pickRandomValue } from './workload.ts';
import type { SharedVolumeSim } from './world.ts';

export interface SharedVolumeFaultContext {
  sim: SharedVolumeSim;
  node: SimSharedVolumeNode;
  other: SimSharedVolumeNode;
  /** Resolves when the fault is to end. */
  over: Promise<void>;
}

interface FaultKind {
  /** The nodes whose messages may stop reaching the file server; `all` if the victim is or becomes the file server. */
  silences: 'none' | 'victims' | 'all';
  blocks: 'none' | 'victims' | 'all';
  isAbsence?: true;
  /**
   * True if the fault starts or stops the victim's volume process or Pod, so that no other such fault may be active
   * there.
   */
  isExclusive?: true;
  hitsBoth?: true;
  isPossible?(node: SimSharedVolumeNode): boolean;
  /** Injects the fault and resolves when it has ended. */
  run(happening: SharedVolumeFaultContext): Promise<void>;
}

/** The time limit for a handover on a healthy volume, which waits only for a few slow syncs. */
const LET_GO_MS = 4000;

const isHome = (node: SimSharedVolumeNode): boolean => node.homes.some(({ clock }) => !clock.revoked);

async function disconnect(
  { sim, over }: SharedVolumeFaultContext,
  from: Set<readonly string[]>,
  nodes: SimSharedVolumeNode[],
): Promise<void> {
  const names = nodes.map(({ name }) => name);
  from.add(names);
  sim.links.rerouted();
  await over;
  from.delete(names);
  sim.links.rerouted();
}

async function kill({ sim, node, over }: SharedVolumeFaultContext, how: { isSilent: boolean }): Promise<void> {
  node.killProcess(how);
  await over;
  void sim.boot(node);
}

/** Simulates an upgrade, in which the new process takes over the mounts or fails to. */
export async function handOverSimNode(
  { sim, node }: Pick<SharedVolumeFaultContext, 'sim' | 'node'>,
  { fails }: { fails: boolean },
): Promise<void> {
  const { shares, growth } = node.process!;
  const held = [
    ...(node.disk === undefined ? [] : [{ id: SIM_SHARED_VOLUME_ID, descriptor: 8, device: '/dev/loop0' }]),
    ...shares.held,
  ];
  const startMs = sim.world.nowMs();
  const isAlone = sim.trouble.count === 1;
  await shares.letGo(held);
  const tookMs = sim.world.nowMs() - startMs;
  if (isAlone && sim.trouble.count === 1 && tookMs > LET_GO_MS)
    sim.broke('liveness', `${node.name} has needed ${tookMs.toFixed(0)} ms to let go of a healthy volume`);
  await pause(sim.world, pickRandomValue(sim.prng, [1, 30, 500]));
  if (fails) return shares.goBack();
  growth.stop();
  node.exitProcess({ isSilent: false });
  await pause(sim.world, pickRandomValue(sim.prng, [5, 100, 1000]));
  const next = await node.startProcess();
  await next.shares.goOn(JSON.parse(JSON.stringify(held)) as typeof held);
  if (node.disk?.hasFailed === true) next.shares.diskEnded(SIM_SHARED_VOLUME_ID);
  void next.shares.mountAgain().then(() => sim.startPod(node));
}

export const SHARED_VOLUME_FAULTS = {
  /** The links of a node are reset. */
  'lost-link': { silences: 'all', blocks: 'none', run: ({ sim, node }) => Promise.resolve(sim.links.reset(node.name)) },
  /** Two nodes cannot reach each other, but both reach the cluster. */
  cut: {
    silences: 'victims',
    blocks: 'victims',
    hitsBoth: true,
    run: (at) => disconnect(at, at.sim.cuts, [at.node, at.other]),
  },
  isolated: { silences: 'all', blocks: 'victims', run: (at) => disconnect(at, at.sim.partitions, [at.node]) },
  /** Two nodes reach only each other. */
  partition: {
    silences: 'all',
    blocks: 'victims',
    hitsBoth: true,
    run: (at) => disconnect(at, at.sim.partitions, [at.node, at.other]),
  },
  pause: {
    silences: 'all',
    blocks: 'victims',
    isExclusive: true,
    async run({ node, over }) {
      const { clocks } = node;
      for (const clock of clocks) clock.pause();
      await over;
      for (const clock of clocks) clock.resume();
    },
  },
  /** Only the file server's process hangs, as when its disk hangs. */
  'hung-home': {
    silences: 'all',
    blocks: 'all',
    isExclusive: true,
    isPossible: isHome,
    async run({ node, over }) {
      const { clock } = node.homes.at(-1)!;
      clock.pause();
      await over;
      clock.resume();
    },
  },
  'killed-home': {
    silences: 'none',
    blocks: 'none',
    isPossible: isHome,
    run: ({ node }) => Promise.resolve(node.homes.at(-1)!.crash()),
  },
  /** The file server is killed, and the next one on its node is slow to start. */
  'slow-home': {
    silences: 'all',
    blocks: 'all',
    isPossible: isHome,
    async run({ sim, node }) {
      const slowMs = pickRandomValue(sim.prng, [4000, 7000, 25_000]);
      node.slowStartMs = slowMs;
      node.homes.at(-1)!.crash();
      await pause(sim.world, slowMs);
      node.slowStartMs = 0;
    },
  },
  'killed-process': {
    silences: 'victims',
    blocks: 'victims',
    isAbsence: true,
    isExclusive: true,
    run: (at) => kill(at, { isSilent: false }),
  },
  power: {
    silences: 'victims',
    blocks: 'victims',
    isAbsence: true,
    isExclusive: true,
    run: (at) => kill(at, { isSilent: true }),
  },
  /** The volume process stops cleanly. */
  stop: {
    silences: 'victims',
    blocks: 'victims',
    isExclusive: true,
    async run(at) {
      const { shares, growth, clock } = at.node.process!;
      growth.stop();
      at.node.isStopping = true;
      await Promise.race([shares.stop(), pause(clock, 4000)]);
      at.node.isStopping = false;
      await kill(at, { isSilent: false });
    },
  },
  handover: {
    silences: 'victims',
    blocks: 'all',
    isExclusive: true,
    run: (at) => handOverSimNode(at, { fails: false }),
  },
  'failed-handover': {
    silences: 'victims',
    blocks: 'all',
    isExclusive: true,
    run: (at) => handOverSimNode(at, { fails: true }),
  },
  /** A node's Pod exits, and another Pod starts later. */
  leave: {
    silences: 'none',
    blocks: 'none',
    isExclusive: true,
    async run({ sim, node, over }) {
      await sim.stopPod(node);
      await over;
      sim.wanting.add(node.name);
      void sim.startPod(node);
    },
  },
  /** The volume grows. For a while, its file system may be too busy to be unmounted. */
  grow: {
    silences: 'none',
    blocks: 'none',
    async run({ sim, node, other, over }) {
      sim.record = { ...sim.record, bytes: sim.record.bytes + 2 ** 20 };
      sim.isDiskBusy ||= node === other;
      for (const { process: running } of sim.nodes.values())
        running?.clock.after(1, () => running.growth.check(SIM_SHARED_VOLUME_ID));
      if (node !== other) return;
      await over;
      sim.isDiskBusy = false;
    },
  },
  'disk-errors': {
    silences: 'none',
    blocks: 'all',
    async run({ sim, over }) {
      sim.volume.errorChance = pickRandomValue(sim.prng, [0.05, 0.3, 1]);
      await over;
      sim.volume.errorChance = 0;
    },
  },
  /** No volume copy accepts the file server's writes any more, so its file system must be mounted again. */
  'disk-ends': {
    silences: 'none',
    blocks: 'none',
    isPossible: isHome,
    run: ({ node }) => Promise.resolve(node.endDisk(node.disk!)),
  },
  'disk-full': {
    silences: 'none',
    blocks: 'none',
    async run({ sim: { volume, prng }, over }) {
      volume.capacityBytes = (volume.mounts.at(-1)?.usedBytes ?? 0) + prng.below(4) * SIM_EXT4_BLOCK_BYTES;
      volume.capacityBytes += SIM_EXT4_BLOCK_BYTES - (volume.capacityBytes % SIM_EXT4_BLOCK_BYTES);
      await over;
      volume.capacityBytes = 2 ** 20;
    },
  },
} satisfies Record<string, FaultKind>;
export type SharedVolumeFaultKind = keyof typeof SHARED_VOLUME_FAULTS;

/** Starts faults, and ends them after their time. */
export class SharedVolumeFaultInjector {
  readonly #sim: SharedVolumeSim;
  readonly #running = new Set<{
    kind: SharedVolumeFaultKind;
    victim: SimSharedVolumeNode | undefined;
    end: () => void;
  }>();

  constructor(sim: SharedVolumeSim) {
    this.#sim = sim;
  }

  get kinds(): SharedVolumeFaultKind[] {
    return [...this.#running].map(({ kind }) => kind);
  }

  /** Starts a fault. Returns false if it is not possible now. */
  start(name: SharedVolumeFaultKind, [first = '', second = first]: readonly string[], lastsMs: number): boolean {
    const sim = this.#sim;
    const kind: FaultKind = SHARED_VOLUME_FAULTS[name];
    const node = sim.nodes.get(first);
    const other = sim.nodes.get(second);
    if (node?.process === undefined || other === undefined || kind.isPossible?.(node) === false) return false;
    if (kind.hitsBoth === true && node === other) return false;
    if (kind.isExclusive === true && [...this.#running].some(({ victim }) => victim === node)) return false;
    const victims = kind.hitsBoth === true ? [first, second] : [first];
    const mayBeHome =
      lastsMs > 0 &&
      (victims.includes(sim.record.writer ?? first) || sim.trouble.recoveredMs(first) > sim.world.nowMs());
    const isShaky = name === 'leave' && sim.trouble.recoveredMs(first) > sim.world.nowMs();
    const scopes = { none: [], victims, all: sim.names };
    const silences = isShaky || (kind.silences === 'all' && !mayBeHome) ? 'victims' : kind.silences;
    const endTrouble = sim.trouble.begin({
      silenced: scopes[silences],
      blocked: scopes[kind.blocks],
      cutOff: kind.blocks === 'victims' ? victims : [],
      isAbsence: kind.isAbsence === true,
    });
    const over = Promise.withResolvers<void>();
    const running = { kind: name, victim: kind.isExclusive === true ? node : undefined, end: over.resolve };
    this.#running.add(running);
    sim.world.after(lastsMs, over.resolve);
    void kind.run({ sim, node, other, over: over.promise }).then(() => {
      this.#running.delete(running);
      endTrouble();
    });
    return true;
  }

  endAll(): void {
    for (const { end } of this.#running) end();
  }
}
