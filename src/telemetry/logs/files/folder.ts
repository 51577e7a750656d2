/** Finds the logs of containers in the folder of this node (drivers/container-logs.ts): each run of a container has a link there. */
import { readdirSync, readlinkSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerRun } from '../line.ts';
import type { Source } from '../store/history.ts';
import type { Follower } from './follower.ts';

/** A change of the folder within this time after the last one may have the same time stamp. */
const STAMP_MS = 50;
/** The time in which the node is asked how a container ended: the answer is known a little after the next run has begun. */
const NOTE_MS_MAX = 60_000;
const LINK = /^\.\.\/pods\/([^_/]+)_([^_/]+)_([^_/]+)\/([^/]+)\/(\d+)\.log$/;

/** The log of one run of a container, from the moment when it was found until all is read. */
export interface Followed {
  run: ContainerRun;
  path: string;
  /** The engine's id of the container. */
  id: string;
  source?: Source;
  follower?: Follower;
  /** The time until which the node is asked why the run before ended. */
  noteUntilMs: number;
  foundMs: number;
  /** True when the log's name has gone: once all is read, no more lines come. */
  isOver?: boolean;
  /** The next time when the node is asked whether the container has ended, while there is the beginning of a line. */
  askEndMs?: number;
  isAsked?: true;
  hasRead?: true;
  hasFailed?: true;
}

/**
 * Returns a function that adds new logs to `all`, by the names of their links, and marks those that have gone. It reads the folder only
 * when that has changed. `directory` has the folder `containers`.
 */
export function createFolderWatch(
  all: Map<string, Followed>,
  { directory, nowMs }: { directory: string; nowMs: () => number },
): () => void {
  const folder = join(directory, 'containers');
  let lookedAtMs = 0;
  return () => {
    const changedMs = statSync(folder, { throwIfNoEntry: false })?.mtimeMs ?? 0;
    if (changedMs + STAMP_MS < lookedAtMs) return;
    lookedAtMs = nowMs();
    if (changedMs === 0) return;
    const names = new Set(readdirSync(folder));
    for (const [name, followed] of all) followed.isOver = !names.has(name);
    for (const name of names) {
      const found = all.has(name) ? undefined : followedOf(directory, name, nowMs());
      if (found !== undefined) all.set(name, found);
    }
  };
}

function followedOf(directory: string, name: string, nowMs: number): Followed | undefined {
  const [, namespace, pod, podUid, container, attempt] = LINK.exec(linkOf(join(directory, 'containers', name))) ?? [];
  if (!namespace || !pod || !podUid || !container) return undefined;
  return {
    run: { namespace, pod, podUid, container, attempt: Number(attempt) },
    path: join(directory, 'pods', `${namespace}_${pod}_${podUid}`, container, `${attempt}.log`),
    id: name.slice(`${pod}_${namespace}_${container}-`.length, -'.log'.length),
    foundMs: nowMs,
    noteUntilMs: Number(attempt) === 0 ? 0 : nowMs + NOTE_MS_MAX,
  };
}

/** The target of a link; '' when the link has gone in the meantime. */
function linkOf(path: string): string {
  try {
    return readlinkSync(path);
  } catch {
    return '';
  }
}
