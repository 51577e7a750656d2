/**
 * The interface of the store in which a `kontiki` command saves the result of each run (docs/many-runs.md). A run is a
 * function of the program, the command's inputs and its name. So resuming, shards and merging depend only on which
 * names are stored.
 * Read next: shard.ts; src/cli/lab/spread/result-folders.ts (the files); src/lab/measurement/stored-runs.ts.
 */
import type { Shard } from './shard.ts';

export interface RunKey {
  /** A path without an extension, such as `runs/17`. */
  name: string;
  /** Its place among all runs of the command, which decides its shard. */
  position: number;
}

export interface RunStore<Run> {
  readonly shard?: Shard | undefined;
  /** False for the runs of other shards. In a merge it is false for the runs that no folder has, which are counted. */
  includes(key: RunKey): boolean;
  /** Returns the run from each folder that has it. */
  read(key: RunKey): Run[];
  write(key: RunKey, run: Run): void;
}

/** Returns the run, which is played unless it is stored; undefined if it is not included. */
export async function readOrPlay<Run>(
  store: RunStore<Run> | undefined,
  key: RunKey,
  play: () => Promise<Run>,
): Promise<Run | undefined> {
  if (store?.includes(key) === false) return undefined;
  const [stored] = store?.read(key) ?? [];
  if (stored !== undefined) return stored;
  const run = await play();
  store?.write(key, run);
  return run;
}
