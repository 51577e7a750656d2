/** `kontiki sim --search --mutants`: plants each known bug in turn, and searches for it. */
import { evidenceOfMutants, type SimEvidence } from '#src/lab/simulated/seed-evidence.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import { describeSimCase } from '#src/search/finding.ts';
import { searchSimWorldsByCoverage, searchSimWorldsExhaustively } from '#src/search/search.ts';
import type { SearchableSimWorld, SimCounterexample } from '#src/search/world.ts';
import { modelOfWorld } from './search-evidence.ts';

interface MutantSearchOptions {
  seed: number;
  /** The processor time for each bug. */
  seconds: number;
  usedSeconds: () => number;
  between: () => Promise<void>;
  load: (worlds: readonly string[], code: { mutation?: string }) => Promise<SearchableSimWorld[]>;
  print: (line: string) => void;
}

export async function searchForPlantedBug(
  worlds: readonly SearchableSimWorld[],
  limits: Omit<MutantSearchOptions, 'load' | 'print'>,
): Promise<SimCounterexample | undefined> {
  // The mistakes of a world with a graph are all within reach of its small setups.
  const isExhaustive = worlds.every(({ graph }) => graph !== undefined);
  return (await (isExhaustive ? searchSimWorldsExhaustively : searchSimWorldsByCoverage)(worlds, limits)).finding;
}

/**
 * `able` names the worlds in which a bug can be planted. It counts as found only if both the steps that found it and the
 * same search pass without it.
 */
export async function searchForMutants(
  mutants: readonly { mutation: string; able: string[] }[],
  { seed, seconds, usedSeconds, between, load, print }: MutantSearchOptions,
): Promise<{ evidence: SimEvidence; table: object[] }> {
  const search = (worlds: SearchableSimWorld[], limit: number) =>
    searchForPlantedBug(worlds, { seed, seconds: limit, usedSeconds, between });
  /** For each list of worlds, the seconds for which the search has passed without a planted bug. */
  const passedSeconds = new Map<string, number>();
  const failureWithoutBug = async (worlds: string[], finding: SimCounterexample, took: number) => {
    const [world] = await load([finding.world], {});
    const { broken } = await describeSimCase(world!, finding);
    if (broken !== undefined || took <= (passedSeconds.get(worlds.join()) ?? 0)) return broken;
    // Twice the time covers the same steps, although processor times vary.
    const other = await search(await load(worlds, {}), Math.min(seconds, 2 * took));
    if (other === undefined) passedSeconds.set(worlds.join(), took);
    return other?.broken;
  };
  const table = [];
  const unplanted: LabFinding[] = [];
  const models: string[] = [];
  for (const { mutation, able } of mutants) {
    const worlds = await load(able, { mutation });
    const beganSeconds = usedSeconds();
    const finding = await search(worlds, seconds);
    const took = usedSeconds() - beganSeconds;
    const plain = finding && (await failureWithoutBug(able, finding, took));
    const found = finding !== undefined && plain === undefined;
    const what = plain ? `fails without the mistake: ${plain.message}` : (finding?.broken.message ?? 'not found');
    if (plain) unplanted.push({ cause: plain.rule, message: `the search for ${mutation} ${what}` });
    models.push(...able.map(modelOfWorld));
    table.push({ mutation, found, seconds: took, world: finding?.world, violation: what });
    print(
      `${found ? '✔' : '✘'} ${mutation.padEnd(34)} ${took.toFixed(1).padStart(6)} s  ${(finding?.world ?? '').padEnd(10)} ${what.split('\n')[0]!.slice(0, 90)}`,
    );
  }
  return { evidence: evidenceOfMutants(table, { unplanted, models }), table };
}
