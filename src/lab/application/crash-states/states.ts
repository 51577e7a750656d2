/**
 * Enumerates the distinct disk states that a power cut at any point of a recorded I/O trace can leave, and chooses a
 * sample if there are too many. Pure.
 *
 * The model is a disk with a volatile cache. What a flush has covered is durable. Of the blocks written since, any
 * subset may have been stored, each as a whole. Nothing else happens: reordering across a flush would blame an
 * application that has synced correctly.
 */
import type { Prng } from '#src/sim/random.ts';
import { listFileChanges } from './file-changes.ts';
import { type DiskFiles, fingerprintOfFiles, listDiskFiles, shapeOfFiles } from './files.ts';
import type { BlockStore, BlockWrite, CrashRecord, Cut, DiskImage } from './record.ts';
import { drawSubsets, listAllSubsets } from './subsets.ts';
import type { FileChange } from './timeline.ts';

/** The files of more cuts than this would take minutes to compare. */
const CUTS_COMPARED_MAX = 1500;

export interface CrashState {
  cut: Cut;
  /** The unflushed writes that have reached the disks. */
  kept: readonly BlockWrite[];
  damage?: AimedDamage;
  /** Equal for states that differ only in the content of their files. */
  shape?: string;
}

export type AimedDamage = { path: string; write: BlockWrite } & (
  | { kind: 'torn-sector'; offset: number; newPart: 'before' | 'after' }
  | { kind: 'flipped-bit'; offset: number; bit: number }
);

export interface CrashStateSearch {
  /** By the fingerprint of their files. */
  states: Map<string, CrashState>;
  /** By cut: how its writes change the files. A cut that was not compared adds its changes to the next. */
  changes: Map<number, FileChange[]>;
  comparedCuts: number;
  /** The compared cuts that had too many unflushed blocks for all subsets. */
  drawnCuts: number;
}

export interface StateSearchTools {
  store: BlockStore;
  prng: Prng;
  /** Leaves out the cuts before the first acknowledged write. */
  skipsFirstStart?: boolean;
  /** Is awaited between cuts, so that a long search can be interrupted. */
  pause: () => Promise<void>;
}

export const writesOfState = ({ kept, damage }: CrashState): readonly BlockWrite[] =>
  damage === undefined ? kept : [...kept, damage.write];

/**
 * Most states differ only in the file system's journal, and show the application the same files. Of those, the one of the
 * latest cut is kept, because it has the most acknowledged numbers to answer for. Keeping the first instead would miss the
 * commonest mistake of all: an acknowledgement that no change of the disk came before.
 */
export async function findCrashStates(record: CrashRecord, tools: StateSearchTools): Promise<CrashStateSearch> {
  const search: CrashStateSearch = { states: new Map(), changes: new Map(), comparedCuts: 0, drawnCuts: 0 };
  let from = listDiskFiles(tools.store, record.base);
  const noteChanges = (cut: number, to: DiskFiles): void => {
    search.changes.set(cut, listFileChanges(tools.store, { from, to }));
    from = to;
  };
  const skipped = tools.skipsFirstStart ? record.firstStartCuts() : 0;
  if (skipped > 0) noteChanges(skipped, listDiskFiles(tools.store, record.imagesAt(skipped + 1, [])));
  for await (const { cut, durable } of cutsToCompare(record, tools)) {
    search.comparedCuts += 1;
    const completed = cut.unflushed.filter(({ isHeld }) => !isHeld);
    noteChanges(cut.number, listDiskFiles(tools.store, durable, completed));
    const all = listAllSubsets(tools.store, durable, cut.unflushed);
    if (all === undefined) search.drawnCuts += 1;
    for (const { kept, files } of all ?? drawSubsets(tools, durable, cut.unflushed)) {
      const fingerprint = fingerprintOfFiles(tools.store, files);
      if (search.states.get(fingerprint)?.cut === cut) continue;
      // A Map keeps the place of a key's first entry, and the states must be in the order of their cuts.
      search.states.delete(fingerprint);
      search.states.set(fingerprint, { cut, kept, shape: shapeOfFiles(tools.store, files) });
    }
  }
  return search;
}

export async function* cutsToCompare(
  record: CrashRecord,
  { prng, pause, skipsFirstStart = false }: StateSearchTools,
): AsyncGenerator<{ cut: Cut; durable: readonly DiskImage[] }> {
  const all = Array.from({ length: record.cutCount }, (_, at) => at + 1);
  const starting = all.slice(0, skipsFirstStart ? 0 : record.firstStartCuts());
  const working = all.slice(record.firstStartCuts());
  const chosen = new Set(
    sampleHalves({ starting, working }, CUTS_COMPARED_MAX, (cuts, count) => spreadSample(cuts, count, prng)),
  );
  for (const one of record.cuts()) {
    if (!chosen.has(one.cut.number)) continue;
    await pause();
    yield one;
  }
}

/** Chooses at most `count` states. */
export function sampleCrashStates(states: readonly CrashState[], count: number, prng: Prng): CrashState[] {
  const starting = states.filter(({ cut }) => cut.acknowledgedCount === 0);
  const working = states.filter(({ cut }) => cut.acknowledgedCount > 0);
  return sampleHalves({ starting, working }, count, (some, most) => sampleShapes(some, most, prng));
}

/**
 * A first start can have a hundred times the cuts and states of the client's writes, and would crowd them out of an even
 * sample. So each of the two gets half, and what the other cannot use.
 */
function sampleHalves<T>(
  { starting, working }: { starting: T[]; working: T[] },
  count: number,
  sample: (items: T[], count: number) => T[],
): T[] {
  const startingCount = Math.min(starting.length, Math.max(Math.floor(count / 2), count - working.length));
  return [...sample(starting, startingCount), ...sample(working, count - startingCount)];
}

/**
 * Prefers one state of each shape. A recovery decides mostly by which files exist, but one large write alone gives dozens
 * of states with the same files.
 */
function sampleShapes(states: readonly CrashState[], count: number, prng: Prng): CrashState[] {
  const lastOfShapes = new Set(new Map(states.map((state) => [state.shape, state])).values());
  const chosen = new Set(
    spreadSample(
      states.filter((state) => lastOfShapes.has(state)),
      count,
      prng,
    ),
  );
  for (const state of spreadSample(
    states.filter((one) => !chosen.has(one)),
    count - chosen.size,
    prng,
  ))
    chosen.add(state);
  return states.filter((state) => chosen.has(state));
}

/** Draws one item from each of `count` equal ranges, and from the last range its last item. */
export function spreadSample<T>(items: readonly T[], count: number, prng: Prng): T[] {
  if (items.length <= count) return [...items];
  return Array.from({ length: count }, (_, range) => {
    const from = Math.floor((range * items.length) / count);
    const to = Math.floor(((range + 1) * items.length) / count);
    return items[range === count - 1 ? to - 1 : from + prng.below(to - from)]!;
  });
}
