/** Reports the exit of the process runtime's containers and sandboxes, from the files that their shims write. */
import { type FSWatcher, watch } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { Runtime, RuntimeEvent } from '#src/base/ports/runtime.ts';
import { unrefClock } from '../clock.ts';
import { readJsonFile } from '../system/json-files.ts';
import { processStartTime } from '../system/process-identity.ts';
import {
  type ContainerRecordFile,
  listDirectorySorted,
  type ProcessRuntimeFiles,
  type SandboxRecordFile,
  type ShimStateFile,
} from './files.ts';
import { readProcessContainerState, readProcessSandboxState } from './state.ts';

const STATE_UNREADABLE: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'Containers that exit are noticed late.',
  remedy: 'Check the free space and the permissions of the data directory.',
  expiresMs: 30_000,
};

/**
 * The polling interval. A process whose shim was also killed leaves no exit file, so its exit is found only by polling.
 */
const POLL_MS = 1000;

interface Events {
  subscribe: Runtime['onEvent'];
  /** Drops the state of a removed container or sandbox. */
  forget(id: string): void;
}

export function createProcessExitEvents(files: ProcessRuntimeFiles, log: Log): Events {
  const listeners = new Set<(event: RuntimeEvent) => void>();
  const reported = new Set<string>();
  /**
   * The processes of the containers and sandboxes that were running at the last poll. While they live, no file has to
   * be read. The value is undefined for a sandbox without a process, which never exits by itself.
   */
  const running = new Map<string, { pid: number; started: string } | undefined>();
  let watcher: FSWatcher | undefined;
  const loop = createLoop({ clock: unrefClock, run: () => quietly(poll), pauseMs: POLL_MS });

  function report(id: string): void {
    if (reported.has(id)) return;
    const file = readJsonFile<ContainerRecordFile>(files.container(id, 'container.json'));
    if (!file?.started) return;
    const { state } = readProcessContainerState(files, file);
    const program = state === 'running' ? readJsonFile<ShimStateFile>(files.container(id, 'state.json')) : undefined;
    if (program !== undefined) running.set(id, program);
    if (state !== 'exited') return;
    reported.add(id);
    const sandbox = readJsonFile<SandboxRecordFile>(files.sandbox(file.sandboxId));
    for (const listener of listeners)
      listener({
        type: 'containerExited',
        podUid: sandbox?.spec.podUid ?? '',
        sandboxId: file.sandboxId,
        containerId: id,
      });
  }

  function runsStill(id: string): boolean {
    if (!running.has(id)) return false;
    const program = running.get(id);
    if (program === undefined || processStartTime(program.pid) === program.started) return true;
    running.delete(id);
    return false;
  }

  function poll(): void {
    for (const id of listDirectorySorted(files.containers)) if (!runsStill(id)) report(id);
    for (const name of listDirectorySorted(files.sandboxes)) {
      if (runsStill(name.replace(/\.json$/, ''))) continue;
      const file = readJsonFile<SandboxRecordFile>(join(files.sandboxes, name));
      if (!file || file.stopped || reported.has(file.id)) continue;
      if (readProcessSandboxState(file).state === 'ready') {
        running.set(file.id, file.holder);
        continue;
      }
      reported.add(file.id);
      for (const listener of listeners)
        listener({ type: 'sandboxExited', podUid: file.spec.podUid, sandboxId: file.id });
    }
  }

  /**
   * Runs an action from a timer or file watcher, which cannot handle errors. Whatever fails now is picked up by the
   * next poll.
   */
  function quietly(act: () => void): void {
    try {
      act();
    } catch (error) {
      log.warn('failed to read the container states; retrying', { error: errorMessageOf(error) }, STATE_UNREADABLE);
    }
  }

  function watchAll(): void {
    if (watcher) return;
    watcher = watch(files.containers, { recursive: true }, (_event, name) => {
      if (name?.endsWith('exit.json')) quietly(() => report(name.split('/')[0] ?? ''));
    });
    watcher.unref();
    // Polling finds whatever a failed watcher misses.
    watcher.on('error', () => undefined);
    loop.start();
  }

  return {
    subscribe(handle) {
      listeners.add(handle);
      watchAll();
      return () => {
        listeners.delete(handle);
        if (listeners.size > 0) return;
        watcher?.close();
        watcher = undefined;
        loop.stop();
      };
    },
    forget(id) {
      reported.delete(id);
      running.delete(id);
    },
  };
}
