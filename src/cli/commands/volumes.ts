/**
 * `kontiki volumes DIR`: carries the bytes of replicated volumes. A node starts it for its data directory, and it outlives the node. Its memory
 * counts on every node, so it loads nothing of the other commands.
 */
import { createClock } from '#src/drivers/clock.ts';
import { readFileSync } from 'node:fs';
import { constants, setPriority, totalmem } from 'node:os';
import { resolve } from 'node:path';
import { messageOf } from '#src/base/fault.ts';
import { loadFfi } from '#src/drivers/system/ffi.ts';
import { programId } from '#src/host/commit.ts';
import { spareMemory } from '#src/host/spare-memory.ts';
import type { VolumesProcess } from '#src/volumes/process/process.ts';
import { readFlags } from '../usage.ts';

export async function volumesCommand(args: string[]): Promise<number> {
  // This process starts it for the files of a shared volume.
  if (args[0] === '--home')
    return await (await import('#src/volumes/shared/linux/home-process.ts')).serveHome(args.slice(1));
  const { VolumesProcess } = await import('#src/volumes/process/process.ts');
  const { linuxMachine } = await import('#src/volumes/process/linux.ts');
  const { serveCsi } = await import('#src/volumes/process/csi.ts');
  const { answerFor } = await import('#src/volumes/process/content.ts');
  const { inherit } = await import('#src/volumes/process/handover.ts');
  const { positionals } = readFlags(args, {}, 1);
  const directory = resolve(positionals[0]!);
  // Threads inherit both from the one that starts them, and those that write and sync files start with the first such work.
  try {
    // Every write to a volume waits for this process, as it would for the kernel's I/O threads.
    setPriority(constants.priority.PRIORITY_HIGH);
  } catch {
    // Some containers do not allow it.
  }
  const limit = neverWaitsForItself() ? undefined : oldMemoryLimit();
  const finished = Promise.withResolvers<'stopped' | 'gone'>();
  const log = (message: string): void => console.error(message);
  const volumes: VolumesProcess = new VolumesProcess({
    directory,
    program: programId(),
    log,
    serveCsi: () => serveCsi(volumes, resolve(directory, 'kubelet')),
    machine: linuxMachine(createClock()),
    answerFor: (agent) => answerFor(volumes, agent),
    gone: () => finished.resolve('gone'),
  });
  // Nothing reads it once the node has exited.
  process.stderr.on('error', () => undefined);
  try {
    await volumes.start(await inherit());
  } catch (error) {
    log(messageOf(error));
    return 1;
  }
  process.once('SIGTERM', () => finished.resolve('stopped'));
  // A terminal sends them to the node, too.
  for (const signal of ['SIGINT', 'SIGHUP'] as const) process.on(signal, () => undefined);
  if (limit !== undefined)
    log(
      `volumes may stop when ${Math.round(limit / 2 ** 20)} MiB of memory are used up: give this node the capability SYS_RESOURCE, or no limit`,
    );
  spareMemory();
  // It ends also if a volume cannot be unmounted: its sockets would keep it running.
  if ((await finished.promise) === 'stopped') await volumes.stop().catch((error: unknown) => log(messageOf(error)));
  process.exit(0);
}

/** prctl(2), since Linux 5.6. */
const PR_SET_IO_FLUSHER = 57;

/**
 * Under memory pressure, the kernel throttles a process until others' dirty data is written. This process would then wait for
 * itself, and block all writers of its volumes; that was seen with both in one nearly full cgroup v1 (cgroup-v1/memory.rst).
 * Returns false if the exemption cannot be set, as without the capability SYS_RESOURCE.
 */
function neverWaitsForItself(): boolean {
  try {
    const about = { prctl: { arguments: ['int32', 'uint64', 'uint64', 'uint64', 'uint64'], return: 'int32' } };
    return loadFfi().dlopen(null, about).functions['prctl']!(PR_SET_IO_FLUSHER, 1n, 0n, 0n, 0n) === 0;
  } catch {
    return false;
  }
}

/** The bytes that the old kind of control groups allows this process; undefined if there is none, or no limit. */
function oldMemoryLimit(): number | undefined {
  try {
    const group = /^\d+:(?:[^:]+,)?memory(?:,[^:]+)?:(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1];
    const bytes = Number(readFileSync(`/sys/fs/cgroup/memory${group}/memory.limit_in_bytes`, 'utf8'));
    return group !== undefined && bytes < totalmem() ? bytes : undefined;
  } catch {
    return undefined;
  }
}
