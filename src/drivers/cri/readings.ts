/** Reads containers' states, termination messages and resource use from containerd and the machine. */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ContainerUsage, RuntimeContainerState } from '#src/base/ports/runtime.ts';
import { readCgroupUsageOfProcess } from '../engines/cgroup.ts';
import { isInCgroupOf } from '../engines/container-processes.ts';
import { openCriLogFile } from '../engines/log-files.ts';
import { readTerminationMessageFile } from '../engines/message-files.ts';
import { withOomKilledReason } from '../engines/oom-kills.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import { fileSizeOrZero } from '../volumes/volumes.ts';
import type { CriEngine } from './client.ts';
import { createCriLogRotation } from './log-rotation.ts';
import { containerStateFromCri, type CriContainerStatus, ignoreCriNotFound } from './states.ts';

const LOG_LINES_MAX = 80;
const LOG_BYTES_MAX = 2048;

interface Nanos {
  usageCoreNanoSeconds: { value: number } | null;
}

interface Bytes {
  workingSetBytes: { value: number } | null;
}

/** Reads a container's resource usage from its cgroup, because the CRI does not report disk I/O or processes. */
export const readContainerCgroupUsage = ({ id, pid = 0 }: RuntimeContainerState): ContainerUsage | undefined =>
  isInCgroupOf(pid, id) ? readCgroupUsageOfProcess(pid, id) : undefined;

async function terminationMessageOf(
  status: CriContainerStatus,
  state: RuntimeContainerState,
): Promise<{ message?: string }> {
  if (state.message !== undefined) return {};
  const file = status.annotations[RUNTIME_DRIVER_LABELS.message];
  const said = file === undefined ? '' : readTerminationMessageFile(file);
  if (said !== '') return { message: said };
  if (status.annotations[RUNTIME_DRIVER_LABELS.messageOrLogs] !== 'true' || state.exitCode === 0) return {};
  let text = '';
  await openCriLogFile(status.logPath, { follow: false, timestamps: false, tailLines: LOG_LINES_MAX }, () => true).pump(
    (chunk) => void (text = (text + Buffer.from(chunk).toString()).slice(-LOG_BYTES_MAX)),
  );
  return text === '' ? {} : { message: text };
}

export interface CriContainerReader {
  inspect: (id: string) => Promise<RuntimeContainerState>;
  /** The states of all containers with these labels. */
  list: (labels: Record<string, string>) => Promise<RuntimeContainerState[]>;
  /** The resource usage of a container; undefined if it is not running. */
  usage: (id: string) => Promise<ContainerUsage | undefined>;
  diskParts: (id: string) => Promise<{ writtenBytes: number; logBytes: number }>;
  /** Drops the cached state of a removed container. */
  forget: (id: string) => void;
}

export function createCriContainerReader(engine: CriEngine, log: Log): CriContainerReader {
  const rotateLog = createCriLogRotation(engine);
  /** The cached states of exited containers, which no longer change. */
  const over = new Map<string, RuntimeContainerState>();

  async function inspect(id: string): Promise<RuntimeContainerState> {
    const known = over.get(id);
    if (known) return known;
    const { status, info } = await engine.call<{ status: CriContainerStatus; info: Record<string, string> }>(
      'ContainerStatus',
      {
        containerId: id,
        verbose: true,
      },
    );
    const parsed = JSON.parse(info['info'] ?? '{}') as { sandboxID?: string; pid?: number };
    const state = containerStateFromCri(status, { sandboxId: parsed.sandboxID ?? '', pid: parsed.pid });
    if (state.state === 'running')
      await rotateLog(id, status.logPath).catch((error: unknown) =>
        log.debug('failed to rotate a container log', { container: id, error: errorMessageOf(error) }),
      );
    if (state.state !== 'exited') return state;
    const whole = { ...withOomKilledReason(state), ...(await terminationMessageOf(status, state)) };
    over.set(id, whole);
    return whole;
  }

  return {
    inspect,
    async list(labelSelector) {
      const { containers } = await engine.call<{ containers: { id: string }[] }>('ListContainers', {
        filter: { labelSelector },
      });
      const there = new Set(containers.map(({ id }) => id));
      for (const id of over.keys()) if (!there.has(id)) over.delete(id);
      const found = await Promise.all(containers.map(({ id }) => inspect(id).catch(ignoreCriNotFound)));
      return found.flatMap((state) => state ?? []);
    },
    async usage(id) {
      const state = await inspect(id).catch(() => undefined); // The container has been removed.
      if (state?.state !== 'running') return undefined;
      const counted = readContainerCgroupUsage(state);
      if (counted !== undefined) return counted;
      const answer = await engine
        .call<{ stats: { cpu: Nanos | null; memory: Bytes | null } | null }>('ContainerStats', { containerId: id })
        .catch(() => undefined); // The container has exited.
      const cpuNanos = answer?.stats?.cpu?.usageCoreNanoSeconds?.value ?? 0;
      const memoryBytes = answer?.stats?.memory?.workingSetBytes?.value ?? 0;
      return cpuNanos === 0 ? undefined : { containerId: id, cpuMicros: Math.round(cpuNanos / 1000), memoryBytes };
    },
    async diskParts(id) {
      const { stats } = await engine.call<{ stats: { writableLayer: { usedBytes: { value: number } | null } | null } }>(
        'ContainerStats',
        { containerId: id },
      );
      const { status } = await engine.call<{ status: CriContainerStatus }>('ContainerStatus', { containerId: id });
      return { writtenBytes: stats.writableLayer?.usedBytes?.value ?? 0, logBytes: fileSizeOrZero(status.logPath) };
    },
    forget: (id) => void over.delete(id),
  };
}
