/** Reads the sandboxes and containers of the process runtime from their files. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { isSameProcessAlive } from '#src/drivers/system/process-identity.ts';
import { readJsonFile } from '../system/json-files.ts';
import {
  type ContainerRecordFile,
  listDirectorySorted,
  type ProcessRuntimeFiles,
  type SandboxRecordFile,
  type ShimStateFile,
} from './files.ts';

export interface ProcessRuntimeRecords {
  readonly files: ProcessRuntimeFiles;
  /** Reads a sandbox. @throws RUNTIME_NOT_FOUND. */
  sandbox(id: string): SandboxRecordFile;
  sandboxes(): SandboxRecordFile[];
  /** Reads a container. @throws RUNTIME_NOT_FOUND. */
  container(id: string): ContainerRecordFile;
  containers(): ContainerRecordFile[];
  /** The state that a container's shim has written; undefined if there is none yet. */
  state(containerId: string): ShimStateFile | undefined;
  /**
   * Kills a container, even if its shim was started by an earlier process of this node and has not written its state
   * yet.
   */
  kill(containerId: string): void;
}

export function createProcessRuntimeRecords(files: ProcessRuntimeFiles): ProcessRuntimeRecords {
  const containerFile = (id: string): ContainerRecordFile | undefined =>
    readJsonFile<ContainerRecordFile>(files.container(id, 'container.json'));
  const state = (id: string): ShimStateFile | undefined =>
    readJsonFile<ShimStateFile>(files.container(id, 'state.json'));
  return {
    files,
    sandbox(id) {
      const file = readJsonFile<SandboxRecordFile>(files.sandbox(id));
      if (!file) throw new KontikiError('RUNTIME_NOT_FOUND', `there is no sandbox ${id}`, 'never');
      return file;
    },
    sandboxes: () =>
      listDirectorySorted(files.sandboxes)
        .filter((name) => name.endsWith('.json'))
        .flatMap((name) => readJsonFile<SandboxRecordFile>(join(files.sandboxes, name)) ?? []),
    container(id) {
      const file = containerFile(id);
      if (!file) throw new KontikiError('RUNTIME_NOT_FOUND', `there is no container ${id}`, 'never');
      return file;
    },
    containers: () => listDirectorySorted(files.containers).flatMap((id) => containerFile(id) ?? []),
    state,
    kill(id) {
      // Removing the spec file makes the shim kill the container as soon as the shim has written its state file.
      if (!state(id)) rmSync(files.container(id, 'spec.json'), { force: true });
      const begun = state(id);
      if (begun) signalContainerProcesses(begun, 'SIGKILL');
    },
  };
}

/** Sends a signal to the processes of a container. */
export function signalContainerProcesses(state: ShimStateFile, name: NodeJS.Signals): void {
  if (!isSameProcessAlive({ pid: state.pid, started: state.started, bootId: state.bootId }) || state.pid <= 1) return;
  try {
    // The container leads its own process group: its children get the signal too.
    process.kill(-state.pid, name);
  } catch {
    try {
      process.kill(state.pid, name);
    } catch {
      // The process exited between the check and the signal.
    }
  }
}
