/** Derives the states of sandboxes and containers from their files and from the processes that those files name. */
import { chmodSync, closeSync, existsSync, fstatSync, openSync, readSync, writeFileSync } from 'node:fs';
import type { RuntimeContainerState, SandboxState } from '#src/base/ports/runtime.ts';
import { isDemoImage } from '#src/base/demo-image.ts';
import { readJsonFile, rethrowIfOutOfDescriptors, writeJsonFileAtomic } from '../system/json-files.ts';
import { isSameProcessAlive } from '../system/process-identity.ts';
import type {
  ContainerRecordFile,
  ProcessRuntimeFiles,
  SandboxRecordFile,
  ShimExitFile,
  ShimStateFile,
} from './files.ts';

export function readProcessSandboxState(file: SandboxRecordFile): SandboxState {
  const { id, spec, holder } = file;
  const ready = !file.stopped && (holder ? isSameProcessAlive(holder) : true);
  return {
    id,
    podUid: spec.podUid,
    attempt: spec.attempt,
    state: ready ? 'ready' : 'notReady',
    ...(holder && ready ? { netnsPath: `/proc/${holder.pid}/ns/net` } : {}),
    ...(spec.hostNetwork || spec.podIp === undefined ? {} : { ip: spec.podIp }),
    createdAtMs: file.createdAtMs,
    labels: spec.labels,
  };
}

export function readProcessContainerState(
  files: ProcessRuntimeFiles,
  file: ContainerRecordFile,
): RuntimeContainerState {
  const { id, spec } = file;
  const state = readJsonFile<ShimStateFile>(files.container(id, 'state.json'));
  const sandbox = readJsonFile<SandboxRecordFile>(files.sandbox(file.sandboxId));
  const base: RuntimeContainerState = {
    id,
    sandboxId: file.sandboxId,
    podUid: sandbox?.spec.podUid ?? spec.labels['io.kubernetes.pod.uid'] ?? '',
    name: spec.name,
    attempt: spec.attempt,
    state: 'created',
    image: spec.image,
    imageId: isDemoImage(spec.image) ? 'process://kontiki/demo' : 'process://host',
    createdAtMs: file.createdAtMs,
    logPath: files.container(id, 'log'),
    labels: spec.labels,
    ...(spec.stopSignal === undefined ? {} : { stopSignal: spec.stopSignal }),
    ...(state ? { pid: state.pid, startedAtMs: state.startedAtMs } : {}),
  };
  // Liveness is checked before the exit file is read, because the shim writes that file just after the process exits,
  // and then exits itself.
  const isAlive =
    state !== undefined &&
    (isSameProcessAlive(state) || isSameProcessAlive({ ...state, pid: state.shimPid, started: state.shimStarted }));
  const exit = readJsonFile<ShimExitFile>(files.container(id, 'exit.json'));
  if (exit) {
    const { exitCode, finishedAtMs, signal, reason } = exit;
    const message = exit.message ?? terminationMessageOf(files, file, exitCode);
    return {
      ...base,
      state: 'exited',
      exitCode,
      finishedAtMs,
      ...(signal === undefined ? {} : { signal }),
      reason: reason ?? (exitCode === 0 ? 'Completed' : 'Error'),
      ...(message === undefined ? {} : { message }),
    };
  }
  if (!state) return base;
  if (isAlive) return { ...base, state: 'running' };
  const lost = {
    exitCode: 137,
    finishedAtMs: Date.now(),
    reason: 'ContainerStatusUnknown',
    message: 'the process and its shim are gone (killed, or the host was restarted)',
  };
  try {
    // No shim is left to write the exit file, so it is written here. If the exit were derived each time, the container
    // would seem to exit again whenever its node starts.
    writeJsonFileAtomic(files.container(id, 'exit.json'), lost satisfies ShimExitFile);
  } catch (error) {
    rethrowIfOutOfDescriptors(error); // The disk is full, or the container is being removed.
  }
  return { ...base, state: 'exited', ...lost };
}

/** The size limits of a termination message, the same as in Kubernetes' kubelet. */
const MESSAGE_BYTES_MAX = 4096;
const LOG_BYTES_MAX = 2048;
const MESSAGE = 'message';

export const terminationFileOf = (files: ProcessRuntimeFiles, id: string): string => files.container(id, MESSAGE);

/**
 * Creates a container's termination message file. Its path is passed in KONTIKI_TERMINATION_MESSAGE, because only a
 * confined container has it at the path in the Pod's spec.
 */
export function createProcessTerminationFile(files: ProcessRuntimeFiles, id: string): string {
  const path = terminationFileOf(files, id);
  writeFileSync(path, '');
  chmodSync(path, 0o666);
  return path;
}

function terminationMessageOf(
  files: ProcessRuntimeFiles,
  { id, spec }: ContainerRecordFile,
  exitCode: number,
): string | undefined {
  if (spec.terminationMessage === undefined) return undefined;
  const said = part(terminationFileOf(files, id), { bytes: MESSAGE_BYTES_MAX, fromEnd: false });
  if (said !== '' || !spec.terminationMessage.orLogs || exitCode === 0) return said || undefined;
  // Lines of the log begin with time, stream and tag.
  const lines = part(files.container(id, 'log'), { bytes: 2 * LOG_BYTES_MAX, fromEnd: true }).split('\n');
  const text = lines.flatMap((line) => /^\S+Z (?:stdout|stderr) [FP] (.*)$/.exec(line)?.[1] ?? []).join('\n');
  return text.slice(-LOG_BYTES_MAX) || undefined;
}

function part(path: string, { bytes, fromEnd }: { bytes: number; fromEnd: boolean }): string {
  if (!existsSync(path)) return '';
  const file = openSync(path, 'r');
  try {
    const buffer = Buffer.alloc(bytes);
    const from = fromEnd ? Math.max(0, fstatSync(file).size - bytes) : 0;
    return buffer.toString('utf8', 0, readSync(file, buffer, 0, bytes, from));
  } finally {
    closeSync(file);
  }
}
