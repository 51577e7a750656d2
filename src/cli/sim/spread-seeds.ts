/** `--results`, `--shard` and `--merge` for the seeds of `kontiki sim`. */
import { hash } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import type { ConsensusCoreChoice } from '#src/sim/cores/core.ts';
import type { RunKey } from '#src/lab/spread/run-store.ts';
import { withImportedModules } from '#src/lab/real/imported-modules.ts';
import { ResultFolders } from '../lab/spread/result-folders.ts';
import type { ParsedFlags } from '../usage.ts';
import { playToSimVerdict, type PrintLine, type SimResult } from './sim-verdict.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';

export interface SpreadSimResult extends SimResult {
  /** The number of seeds with a finding. */
  failed: number;
  /** Why seeds were left unplayed. */
  accidents: readonly string[];
}

export const keyOfSeed = (seed: number, first: number): RunKey => ({ name: `runs/${seed}`, position: seed - first });

/** `options` are the values that decide a seed's run, by their flags. `code` has the user's modules and programs. */
export function openSeedFolders<Run extends { seed: number }>(
  flags: ParsedFlags,
  options: Record<string, string | number | boolean | undefined>,
  code: Record<string, ConsensusCoreChoice | undefined>,
): ResultFolders<Run> | undefined {
  return ResultFolders.open(flags, () => {
    const hashed = Object.entries(code).map(([flag, choice]) => [flag, choice && hashCode(choice)] as const);
    return Object.fromEntries(
      [...Object.entries(options), ...hashed].flatMap(([flag, value]) =>
        value === undefined ? [] : [[`--${flag}`, String(value)]],
      ),
    );
  });
}

/** A word that names a file stands for its content, which is the same wherever a machine keeps it. */
function hashCode(choice: ConsensusCoreChoice): string {
  const parts = (typeof choice === 'string' ? [choice] : choice.run).flatMap((word) => {
    const path = word.replace(/#\w+$/, '');
    if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) return word;
    return [basename(word), ...withImportedModules([path]).map((file) => hash('sha256', readFileSync(file)))];
  });
  return hash('sha256', parts.join(' '));
}

/** A story holds its manifests, and names its modules by their paths on this machine. */
export function hashStories(stories: readonly ActorStory[]): string {
  const portable = stories.map(({ lifecycle, invariants, ...story }) => [
    story,
    ...[lifecycle, invariants].map((path) => path && hashCode(path)),
  ]);
  return hash('sha256', JSON.stringify(portable));
}

/** Returns the exit code of the verdict, or of the shard. */
export async function playSpreadSeeds<Run extends object>(
  flags: ParsedFlags,
  folders: ResultFolders<Run>,
  play: (print: PrintLine) => Promise<SpreadSimResult>,
): Promise<number> {
  if (folders.shard !== undefined) {
    const { failed, accidents } = await play(console.log);
    return folders.finishShard({ failed, doubts: accidents });
  }
  return playToSimVerdict(flags, async (print) => {
    const { evidence, ...result } = await play(print);
    const { doubts = [], notes = [], findings = [] } = evidence;
    const lacks = folders.doubts();
    // A failed verdict prints no doubts.
    const besideFindings = findings.length > 0 ? lacks.map((doubt) => `! ${doubt}`) : [];
    return {
      ...result,
      tookMs: 0,
      evidence: { ...evidence, doubts: [...lacks, ...doubts], notes: [...besideFindings, ...folders.notes, ...notes] },
    };
  });
}
