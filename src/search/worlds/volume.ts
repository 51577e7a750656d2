/**
 * A simulation for the search (`--world volume`): the real writer and copies of a replicated volume, with the disks,
 * Pods and checks of the random runs (volumes/run.ts). A step is either a fault or a wait until the situation changes.
 * Faults therefore hit moments that a random time seldom hits: a takeover, a volume copy that is being filled, or a
 * writer that was replaced without knowing it.
 */
import type { VolumePlantedBug } from '#src/volumes/replication/safeguards.ts';
import type { RecordedSimFault } from '#src/sim/engine.ts';
import type { Prng } from '#src/sim/random.ts';
import { VOLUME_LOAD_PATTERN_NAMES, type VolumeLoadPatternName } from './volumes/pods.ts';
import { prepareVolumeSim, VOLUME_FAULTS, type PreparedVolumeSim, type VolumeFault } from './volumes/run.ts';
import type { SimVolume, SimVolumeNode } from './volumes/world.ts';
import type { GuaranteeViolation, SearchableSimWorld, SimSearchRun, SimStateSummary } from '../world.ts';

export interface VolumeSimSetup {
  seed: number;
  faults: VolumeFault[];
  cuts: boolean;
  /** The write pattern; absent in simulator runs saved by earlier releases. */
  load?: VolumeLoadPatternName;
}

export type VolumeSimStep =
  /** Waits until the situation has changed `changes` times, for at most `ms`. */
  | { do: 'pass'; changes: number; ms: number }
  | ({ do: 'fault' } & Pick<RecordedSimFault<VolumeFault>, 'kind' | 'nodes' | 'lastsMs'>)
  /** Ends all faults. All volume copies must then get back in sync, and flushed data must survive a power cut. */
  | { do: 'heal' };

/**
 * The latest virtual time of a situation to which the simulator's search returns. Replaying later ones would take most
 * of its time.
 */
const MS_MAX = 40_000;
const HEAL_CHANCE = 0.5;
const FAULT_KINDS = [2, 3, 4, 6];
/**
 * The fault durations. Some faults end before they are noticed, and some outlast the time-limited promises that volume
 * copies make.
 */
const LASTS_MS = [20, 300, 2_000, 6_000, 15_000, 30_000];

const TRAITS = {
  'is down': 1,
  'is behind': 2,
  'has lost power': 4,
  'is cut off': 8,
  'has no cluster': 16,
  'has a bad disk': 32,
  'greets the copies': 64,
  'starts its first mark': 128,
  serves: 256,
  'was replaced': 512,
  'fills a copy': 1024,
  'was rolled back': 2048,
  'compares the copies': 4096,
} as const;
const WRITER_TRAITS = {
  handshake: TRAITS['greets the copies'],
  starting: TRAITS['starts its first mark'],
  serving: TRAITS.serves,
};
const RARE = [
  TRAITS['starts its first mark'],
  TRAITS['was replaced'],
  TRAITS['fills a copy'],
  TRAITS['compares the copies'],
];
const markOf = (trait: string): string => `volume: a fault hits while a node ${trait}`;

export function createVolumeSimWorld(mutation?: VolumePlantedBug): SearchableSimWorld<VolumeSimSetup, VolumeSimStep> {
  return {
    name: 'volume',
    marks: Object.keys(TRAITS).map(markOf),
    stepsPerSetup: 600,
    drawSetup(prng) {
      // Enable only a few kinds of fault, so that they overlap often.
      const faults = Array.from({ length: pick(prng, FAULT_KINDS) }, () => pick(prng, VOLUME_FAULTS));
      if (prng.chance(0.5))
        faults.push(pick(prng, ['isolated', 'power', 'process', 'failing-sync', 'rolled-back'] as const));
      return {
        seed: prng.uint32(),
        faults: [...new Set(faults)],
        cuts: prng.chance(0.3),
        load: pick(prng, VOLUME_LOAD_PATTERN_NAMES),
      };
    },
    describe: ({ seed, cuts, load = 'mixed' }) =>
      `disks, links and Pods of seed ${seed}, with the load ${load}${cuts ? ', with cuts' : ''}`,
    simpler: (setup) => (setup.cuts ? [{ ...setup, cuts: false }] : []),
    begin: (setup, mark) => new VolumeRun(setup, prepareVolumeSim({ ...setup, ...(mutation && { mutation }) }), mark),
  };
}

const pick = <T>(prng: Prng, values: readonly T[]): T => values[prng.below(values.length)]!;

class VolumeRun implements SimSearchRun<VolumeSimStep> {
  readonly #setup: VolumeSimSetup;
  readonly #volume: PreparedVolumeSim;
  readonly #mark: (name: string) => void;
  #isHealed = false;

  constructor(setup: VolumeSimSetup, volume: PreparedVolumeSim, mark: (name: string) => void) {
    this.#setup = setup;
    this.#volume = volume;
    this.#mark = mark;
    volume.start([]);
  }

  get broken(): GuaranteeViolation | undefined {
    const [first] = this.#volume.sim.violations;
    return first && { rule: first.kind, message: first.message };
  }

  *walk(prng: Prng): Generator<VolumeSimStep, void, void> {
    const { sim } = this.#volume;
    const names = [...sim.nodes.keys()];
    if (!sim.isUsed) yield { do: 'pass', changes: 8, ms: 1_000 };
    for (let count = 2 + prng.below(8); count > 0; count -= 1) {
      if (prng.chance(0.6)) {
        const victim = prng.chance(0.4) ? sim.record.writer : pick(prng, sim.record.copies).node;
        const nodes = [prng.chance(0.85) ? (victim ?? names[0]!) : pick(prng, names), pick(prng, names)];
        yield { do: 'fault', kind: pick(prng, this.#setup.faults), nodes, lastsMs: pick(prng, LASTS_MS) };
      }
      yield { do: 'pass', changes: 1 + prng.below(prng.chance(0.7) ? 2 : 6), ms: 3 * 4 ** prng.below(7) };
    }
    if (prng.chance(HEAL_CHANCE)) yield { do: 'heal' };
  }

  async take(step: VolumeSimStep): Promise<boolean> {
    const { sim, faults, isPossible, heal } = this.#volume;
    if (this.#isHealed || (step.do === 'fault' && !isPossible(step.kind, step.nodes[0]!))) return false;
    this.#isHealed = step.do === 'heal';
    await sim.play(async () => {
      if (step.do === 'heal') return await heal();
      if (step.do === 'pass') return await this.#pass(step);
      const traits = this.#traits().reduce((all, one) => all | one, 0);
      for (const [name, bit] of Object.entries(TRAITS)) if (traits & bit) this.#mark(markOf(name));
      const { kind, nodes, lastsMs } = step;
      faults.happen({ kind, nodes, lastsMs, atMs: sim.world.nowMs(), amount: 0 });
    });
    return true;
  }

  async #pass({ changes, ms }: { changes: number; ms: number }): Promise<void> {
    const { sim } = this.#volume;
    const code = (): number => {
      let sum = 0;
      for (const node of sim.nodes.values()) sum = (Math.imul(sum, 8191) + traitsOf(sim, node)) | 0;
      return sum;
    };
    let last = code();
    let left = changes;
    await sim.pass(ms, () => {
      const now = code();
      if (now !== last) [last, left] = [now, left - 1];
      return left === 0;
    });
  }

  #traits(): number[] {
    const { sim } = this.#volume;
    return [...sim.nodes.values()].map((node) => traitsOf(sim, node));
  }

  situation(): SimStateSummary | undefined {
    if (this.#isHealed || this.#volume.sim.world.nowMs() > MS_MAX) return undefined;
    const all = this.#traits();
    const rare = all.reduce((sum, traits) => sum | traits, 0);
    const worth = RARE.reduce((product, trait) => product * (rare & trait ? 4 : 1), 1);
    return { name: all.toSorted((a, b) => a - b).join(), worth };
  }

  tell(step: VolumeSimStep): string {
    const { sim } = this.#volume;
    const at = `${sim.world.nowMs().toFixed(1)} ms:`;
    if (step.do === 'fault') return `${at} ${step.kind} ${step.nodes.join(', ')} for ${step.lastsMs} ms`;
    const nodes = [...sim.nodes.values()].flatMap((node) => {
      const words = Object.entries(TRAITS).flatMap(([name, bit]) => (traitsOf(sim, node) & bit ? [name] : []));
      return words.length === 0 ? [] : [`${node.name} ${words.join(', ')}`];
    });
    const copies = sim.record.copies.map(({ node }) => node).join(', ');
    const state = [`generation ${sim.record.generation} with copies on ${copies}`, ...nodes].join('; ');
    return `${at} ${step.do === 'heal' ? 'all faults have ended; ' : ''}${state}`;
  }
}

/** Returns the traits of a node as a bitmask. It is computed after every event. */
function traitsOf({ record, cuts }: SimVolume, { name, process, disk, hasCluster }: SimVolumeNode): number {
  let traits = process === undefined ? TRAITS['is down'] : 0;
  const isBehind = record.copies.some(({ node, state }) => node === name && state === 'behind');
  if (isBehind) traits |= TRAITS['is behind'];
  if (disk.stored !== undefined && disk.stored.head.bootId !== String(disk.bootId)) traits |= TRAITS['has lost power'];
  for (const cut of cuts) if (cut.startsWith(name)) traits |= TRAITS['is cut off'];
  if (disk.isRolledBack) traits |= TRAITS['was rolled back'];
  if (!hasCluster) traits |= TRAITS['has no cluster'];
  if (disk.isFull || disk.isFailing || disk.slowMs > 0 || disk.damaged.size > 0) traits |= TRAITS['has a bad disk'];
  const writer = process?.writer;
  if (writer === undefined || writer.state === 'ended') return traits;
  traits |= WRITER_TRAITS[writer.state];
  if (writer.verifying !== undefined) traits |= TRAITS['compares the copies'];
  if (writer.generation < record.generation) traits |= TRAITS['was replaced'];
  const behind = writer.state === 'serving' ? record.copies.filter(({ state }) => state === 'behind') : [];
  if (behind.some(({ node }) => writer.missing[node] !== undefined)) traits |= TRAITS['fills a copy'];
  return traits;
}
