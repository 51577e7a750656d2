/** Converts containerd's status objects to the types of the Runtime port. Pure. */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { RuntimeContainerState, SandboxState } from '#src/base/ports/runtime.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import { CRI_STOP_SIGNAL_KEY } from './specs.ts';

type Texts = Record<string, string>;

export interface CriSandbox {
  id: string;
  metadata: { uid: string; attempt: number } | null;
  state: number;
  createdAt: number;
  labels: Texts;
  annotations: Texts;
}

export interface CriContainerStatus {
  id: string;
  metadata: { name: string; attempt: number } | null;
  state: number;
  createdAt: number;
  startedAt: number;
  finishedAt: number;
  exitCode: number;
  imageRef: string;
  reason: string;
  message: string;
  labels: Texts;
  annotations: Texts;
  logPath: string;
}

export interface CriContainerListItem {
  id: string;
  podSandboxId: string;
  state: number;
  annotations: Texts;
}

const RUNNING = 1;
const EXITED = 2;
const STATES = ['created', 'running', 'exited', 'unknown'] as const;

const callersLabels = (labels: Texts): Texts =>
  Object.fromEntries(Object.entries(labels).filter(([key]) => key !== RUNTIME_DRIVER_LABELS.directory));

export function sandboxStateFromCri(
  sandbox: CriSandbox,
  { pid, ip }: { pid: number | undefined; ip: string | undefined },
): SandboxState {
  const { annotations } = sandbox;
  const hostNetwork = annotations[RUNTIME_DRIVER_LABELS.hostNetwork] === 'true';
  const isReady = sandbox.state === 0;
  return {
    id: sandbox.id,
    podUid: sandbox.metadata?.uid ?? '',
    attempt: sandbox.metadata?.attempt ?? 0,
    state: isReady ? 'ready' : 'notReady',
    ...(isReady && !hostNetwork && pid !== undefined ? { netnsPath: `/proc/${pid}/ns/net` } : {}),
    ...(ip === undefined || hostNetwork ? {} : { ip }),
    createdAtMs: Math.round(sandbox.createdAt / 1e6),
    labels: callersLabels(sandbox.labels),
  };
}

const msOf = (nanos: number): number | undefined => (nanos > 0 ? Math.round(nanos / 1e6) : undefined);

export function containerStateFromCri(
  status: CriContainerStatus,
  { sandboxId, pid }: { sandboxId: string; pid: number | undefined },
): RuntimeContainerState {
  const { annotations } = status;
  const startedAtMs = msOf(status.startedAt);
  const createdAtMs = msOf(status.createdAt) ?? 0;
  const stopSignal = annotations[CRI_STOP_SIGNAL_KEY];
  const base: RuntimeContainerState = {
    id: status.id,
    sandboxId,
    podUid: annotations[RUNTIME_DRIVER_LABELS.podUid] ?? '',
    name: status.metadata?.name ?? '',
    attempt: status.metadata?.attempt ?? 0,
    state: STATES[status.state] ?? 'unknown',
    image: annotations[RUNTIME_DRIVER_LABELS.image] ?? '',
    imageId: status.imageRef,
    createdAtMs,
    labels: callersLabels(status.labels),
    ...(startedAtMs === undefined ? {} : { startedAtMs }),
    ...(stopSignal === undefined ? {} : { stopSignal }),
    ...(status.logPath === '' ? {} : { logPath: status.logPath }),
  };
  if (status.state === RUNNING) return pid === undefined ? base : { ...base, pid };
  if (status.state !== EXITED) return base;
  return {
    ...base,
    exitCode: status.exitCode,
    finishedAtMs: Math.max(msOf(status.finishedAt) ?? 0, startedAtMs ?? createdAtMs),
    reason: status.reason || (status.exitCode === 0 ? 'Completed' : 'Error'),
    ...(status.message === '' ? {} : { message: status.message }),
  };
}

/** The partial state of a container that a list response contains. */
export const containerStateFromCriList = ({
  id,
  podSandboxId,
  state,
  annotations,
}: CriContainerListItem): Pick<RuntimeContainerState, 'id' | 'podUid' | 'sandboxId' | 'state'> => ({
  id,
  podUid: annotations[RUNTIME_DRIVER_LABELS.podUid] ?? '',
  sandboxId: podSandboxId,
  state: STATES[state] ?? 'unknown',
});

/** Ignores a not-found error, which means that the object is already removed, and rethrows all others. */
export function ignoreCriNotFound(error: unknown): undefined {
  if (!isKontikiError(error, 'RUNTIME_NOT_FOUND')) throw error;
}

/**
 * Awaits a create call, and frees the name if it is already in use. containerd assigns each name only once, but a retry
 * uses the same attempt number and thus the same name. So the object that a late response or a later failure left
 * behind is removed, and the next try finds the name free.
 */
export async function freeCriNameOnConflict<T>(making: Promise<T>, remove: (id: string) => Promise<void>): Promise<T> {
  try {
    return await making;
  } catch (error) {
    const holder = /is reserved for "(\w+)"/.exec(errorMessageOf(error))?.[1];
    if (holder !== undefined) await remove(holder);
    throw error;
  }
}
