/**
 * Finds container logs in this node's log directory (drivers/container-logs.ts), which has a symlink for each container
 * run.
 */
import { readdirSync, readlinkSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerRun } from '../line.ts';
import type { LogSource } from '../store/sources.ts';
import type { LogFollower } from './follower.ts';

/** Two changes of the directory within this interval may have the same modification time. */
const STAMP_MS = 50;
/**
 * How long the node is polled for the reason why a container exited. The reason becomes known shortly after the next
 * run has started.
 */
const NOTE_MS_MAX = 60_000;
const LINK = /^\.\.\/pods\/([^_/]+)_([^_/]+)_([^_/]+)\/([^/]+)\/(\d+)\.log$/;

/** The log of one container run, tracked from its discovery until it has been read completely. */
export interface FollowedLog {
  run: ContainerRun;
  path: string;
  /** The engine's id of the container. */
  id: string;
  source?: LogSource;
  follower?: LogFollower;
  /** The time until which the node is polled for the reason why the previous run ended. */
  noteUntilMs: number;
  foundMs: number;
  /** True once the log's symlink has been removed. No more lines arrive after the remaining ones are read. */
  isOver?: boolean;
  /** The next time to ask the node whether the container has exited, while a line is incomplete. */
  askEndMs?: number;
  isAsked?: true;
  hasRead?: true;
  hasFailed?: true;
}

/**
 * Returns a function that adds new logs to `all`, keyed by symlink name, and marks the logs that were removed. It reads
 * the directory only when it has changed. `directory` contains the `containers` directory.
 */
export function createLogDirectoryWatch(
  all: Map<string, FollowedLog>,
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

function followedOf(directory: string, name: string, nowMs: number): FollowedLog | undefined {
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

/** Returns the target of a symlink, or '' if the link has been removed meanwhile. */
function linkOf(path: string): string {
  try {
    return readlinkSync(path);
  } catch {
    return '';
  }
}
