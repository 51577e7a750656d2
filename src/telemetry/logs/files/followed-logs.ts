/** The container logs that are being read. */
import type { ListedContainerLog } from '#src/base/ports/machine-files.ts';
import type { LogSource } from '../store/sources.ts';
import type { LogFollower } from './follower.ts';

/**
 * How long the node is polled for the reason why a container exited. The reason becomes known shortly after the next
 * run has started.
 */
const NOTE_MS_MAX = 60_000;

/** The log of one container run, tracked from its discovery until it has been read completely. */
export interface FollowedLog extends ListedContainerLog {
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
  /** True once the log has been listed with a file. If the file is missing later, its container has been removed. */
  hadFile?: true;
  hasRead?: true;
  hasFailed?: true;
}

/** Adds new logs to `all`, keyed by name, and marks those that were removed. */
export function updateFollowedLogs(
  all: Map<string, FollowedLog>,
  listed: readonly ListedContainerLog[],
  nowMs: number,
): void {
  for (const followed of all.values()) Object.assign(followed, { isOver: true, file: undefined });
  for (const log of listed) {
    const known = all.get(log.name);
    if (known !== undefined) Object.assign(known, { isOver: false, file: log.file });
    else all.set(log.name, { ...log, foundMs: nowMs, noteUntilMs: log.run.attempt === 0 ? 0 : nowMs + NOTE_MS_MAX });
  }
}
