/**
 * Evicts a Pod when one of its emptyDirs or containers, or all of them together, use more disk space than their limit.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { formatBinaryQuantity, parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { podLimitBytes } from '../spec/resolve.ts';

/** The check interval, the same as in Kubernetes' eviction manager. */
const CHECK_MS = 10_000;

export interface StorageLimitWatch {
  start(): void;
  stop(): void;
}

interface Limit {
  name: string;
  text: string;
  bytes: number;
}

function limitOf(name: string, text: string | undefined): Limit[] {
  const bytes = text === undefined ? 0 : quantityWholeValue(parseQuantity(text));
  return text === undefined || bytes <= 0 ? [] : [{ name, text, bytes }];
}

const volumeLimits = ({ spec }: Pod): Limit[] =>
  (spec?.volumes ?? []).flatMap(({ name, emptyDir }) => limitOf(name, emptyDir?.sizeLimit));

const containerLimits = ({ spec }: Pod): Limit[] =>
  (spec?.containers ?? []).flatMap(({ name, resources }) => limitOf(name, resources?.limits?.['ephemeral-storage']));

export interface StorageLimitExcess {
  /** The Kubernetes eviction signal for the limit. */
  signal: 'emptydirfs.limit' | 'ephemeralcontainerfs.limit' | 'ephemeralpodfs.limit';
  /** The message for the Pod's status. */
  message: string;
}

export function watchStorageLimits(options: {
  clock: Clock;
  log: Log;
  runtime: Runtime;
  volumes: Volumes;
  pod: () => Pod;
  /** The ids of running containers, by name. */
  containers: () => Map<string, string>;
  evict: (excess: StorageLimitExcess) => void;
}): StorageLimitWatch {
  const { clock, log, runtime, pod } = options;
  let stopped = false;

  const volumeBytes = async (name: string): Promise<number> =>
    await options.volumes.emptyDirBytes({ podUid: pod().metadata.uid ?? '', name });

  async function check(): Promise<StorageLimitExcess | undefined> {
    for (const { name, text, bytes } of volumeLimits(pod()))
      if ((await volumeBytes(name)) > bytes)
        return {
          signal: 'emptydirfs.limit',
          message: `Usage of EmptyDir volume "${name}" exceeds the limit "${text}". `,
        };
    const limits = containerLimits(pod());
    if (limits.length === 0 || !runtime.diskBytes) return undefined;
    const running = options.containers();
    let all = 0;
    for (const [name, id] of running) {
      const used = await runtime.diskBytes(id);
      all += used;
      const limit = limits.find((one) => one.name === name);
      if (limit && used > limit.bytes)
        return {
          signal: 'ephemeralcontainerfs.limit',
          message: `Container ${name} exceeded its local ephemeral storage limit "${limit.text}". `,
        };
    }
    const most = podLimitBytes(pod(), 'ephemeral-storage');
    if (most === Infinity) return undefined;
    for (const { name, emptyDir } of pod().spec?.volumes ?? [])
      if (emptyDir && emptyDir.medium !== 'Memory') all += await volumeBytes(name);
    if (all <= most) return undefined;
    const message = `Pod ephemeral local storage usage exceeds the total limit of containers ${formatBinaryQuantity(most)}. `;
    return { signal: 'ephemeralpodfs.limit', message };
  }

  const loop = createLoop({
    clock,
    pauseMs: CHECK_MS,
    async run() {
      const excess = await check();
      if (excess !== undefined && !stopped) options.evict(excess);
    },
    failed: (error) => log.debug('failed to measure the disk usage of a Pod', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'eviction',
      effect: 'The ephemeral storage limit of a Pod is not enforced.',
    },
  });
  return {
    start() {
      if (!stopped && [...volumeLimits(pod()), ...containerLimits(pod())].length > 0) loop.start();
    },
    stop() {
      stopped = true;
      loop.stop();
    },
  };
}
