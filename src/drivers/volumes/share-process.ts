/** The child process that makes one call to a share for a node (share-calls.ts). It may hang at any time. */
import { execFileSync } from 'node:child_process';
import { closeSync, mkdirSync, openSync, statSync } from 'node:fs';
import { errorMessageOf, type KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { findProgram } from '../system/commands.ts';
import { giveVolumeToGroup } from './fs-group.ts';
import { openHostPath } from './host-path.ts';
import { openSubPath } from './sub-path.ts';

const PROGRESS_EVERY_MS = 1000;

const METHODS = {
  openHostPath: (volume: { path: string; type: string }) => openHostPath(volume),
  giveToGroup: (volume: Parameters<Volumes['giveToGroup']>[0]) => giveVolumeToGroup(volume, reportProgress),
  isDirectory: (path: string) => statSync(path, { throwIfNoEntry: false })?.isDirectory(),
  /** Returns the path for the engine. Only this process has the file open, so it also makes the mount at `bindAt`. */
  openSubPath({ root, subPath, bindAt }: { root: string; subPath: string; bindAt?: string }): string {
    const { path, handle, isDirectory } = openSubPath(root, subPath);
    if (bindAt === undefined || handle === undefined) return path;
    if (isDirectory) mkdirSync(bindAt, { mode: 0o700 });
    else closeSync(openSync(bindAt, 'w'));
    execFileSync(findProgram('mount') ?? 'mount', ['--no-canonicalize', '--bind', handle, bindAt], { stdio: 'pipe' });
    return bindAt;
  },
};

export type ShareMethods = typeof METHODS;

export interface ShareCall {
  method: keyof ShareMethods;
  argument: unknown;
}

export type ShareMessage =
  | { type: 'progress' }
  | { type: 'result'; result: unknown }
  | ({ type: 'fault' } & Pick<KontikiError, 'code' | 'message' | 'retry'>);

/** Answers one call. The parent then kills this process. */
export function serveShareCall(): void {
  process.once('message', (call: ShareCall) => void answer(call).then(send));
  // An orderly exit would wait for the threads that hang.
  const exit = (): void => void process.kill(process.pid, 'SIGKILL');
  process.on('disconnect', exit);
  if (!process.connected) exit();
}

async function answer({ method, argument }: ShareCall): Promise<ShareMessage> {
  try {
    return { type: 'result', result: await (METHODS[method] as (argument: unknown) => unknown)(argument) };
  } catch (error) {
    const { code, retry } = isKontikiError(error) ? error : ({ code: 'RUNTIME_VOLUME', retry: 'later' } as const);
    return { type: 'fault', code, retry, message: errorMessageOf(error) };
  }
}

/** A failure to send means that the parent has gone, which ends this process. */
const send = (message: ShareMessage): void => void process.send?.(message, () => undefined);

let reportedMs = 0;

function reportProgress(): void {
  if (performance.now() - reportedMs < PROGRESS_EVERY_MS) return;
  reportedMs = performance.now();
  send({ type: 'progress' });
}
