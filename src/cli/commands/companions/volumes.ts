/**
 * `kontiki volumes DIR`: the helper process that handles the data of replicated volumes. A node starts it for its data
 * directory, and it keeps running when the node exits. It uses memory on every node, so it loads no code of other
 * commands.
 */
import { createClock } from '#src/drivers/clock.ts';
import { readFileSync } from 'node:fs';
import { constants, setPriority, totalmem } from 'node:os';
import { resolve } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { loadFfi } from '#src/drivers/system/ffi.ts';
import { VOLUME_THREAD_POOL_SIZE } from '#src/drivers/volume-disk.ts';
import { programReleaseId } from '#src/host/commit.ts';
import { startIdleGc } from '#src/host/idle-gc.ts';
import { keepFreedMemory } from '#src/host/malloc.ts';
import type { VolumesProcess } from '#src/volumes/process/process.ts';
import { readFlags } from '../../usage.ts';

export async function volumeProcessCommand(args: string[]): Promise<number> {
  // The volume process runs this command with `--home` to start the file server of a shared volume, and with
  // `--watchdog` for the process that stops its Pods if it fails.
  if (args[0] === '--home')
    return await (await import('#src/volumes/shared/linux/home-process.ts')).runFileServerProcess(args.slice(1));
  if (args[0] === '--watchdog')
    return await (await import('#src/volumes/process/watchdog.ts')).runPodLeaseWatchdog(createClock(), args[1] ?? '');
  // Node reads this when it first uses its thread pool.
  process.env['UV_THREADPOOL_SIZE'] = String(VOLUME_THREAD_POOL_SIZE);
  const { VolumesProcess } = await import('#src/volumes/process/process.ts');
  const { createLinuxVolumeProcessPorts } = await import('#src/volumes/process/linux.ts');
  const { serveCsi } = await import('#src/volumes/process/mounts/csi.ts');
  const { createVolumeContentHandler } = await import('#src/volumes/process/content.ts');
  const { inheritVolumes } = await import('#src/volumes/process/handover.ts');
  const { positionals } = readFlags(args, {}, 1);
  const directory = resolve(positionals[0]!);
  // Set the priority and the I/O flusher flag before any file I/O. Threads inherit both from their creator, and the I/O
  // threads start with the first file operation.
  try {
    // Every write to a volume waits for this process, as it would for the kernel's I/O threads.
    setPriority(constants.priority.PRIORITY_HIGH);
  } catch {
    // Some containers do not allow raising the priority.
  }
  // TLS allocates for all data that it carries.
  keepFreedMemory();
  const limit = becomeIoFlusher() ? undefined : cgroupV1MemoryLimit();
  const finished = Promise.withResolvers<'stopped' | 'gone'>();
  const log = (message: string): void => console.error(message);
  const volumes: VolumesProcess = new VolumesProcess({
    directory,
    program: programReleaseId(),
    log,
    serveCsi: () => serveCsi(volumes, resolve(directory, 'kubelet')),
    machine: await createLinuxVolumeProcessPorts(createClock(), directory),
    answerFor: (agent) => createVolumeContentHandler(volumes, agent),
    gone: () => finished.resolve('gone'),
  });
  // Ignore write errors on stderr, which has no reader once the node has exited.
  process.stderr.on('error', () => undefined);
  try {
    await volumes.start(await inheritVolumes());
  } catch (error) {
    log(errorMessageOf(error));
    return 1;
  }
  process.once('SIGTERM', () => finished.resolve('stopped'));
  // Ignore these signals, which a terminal sends to both the node and this process.
  for (const signal of ['SIGINT', 'SIGHUP'] as const) process.on(signal, () => undefined);
  if (limit !== undefined)
    log(
      `I/O on replicated volumes may hang when this node reaches its memory limit of ${Math.round(limit / 2 ** 20)} MiB: give this node the capability SYS_RESOURCE, or remove its memory limit`,
    );
  startIdleGc();
  // Exit explicitly even if a volume cannot be unmounted; open sockets would otherwise keep the process running.
  if ((await finished.promise) === 'stopped')
    await volumes.stop().catch((error: unknown) => log(errorMessageOf(error)));
  process.exit(0);
}

/** The prctl(2) option that marks a process as an I/O flusher, available since Linux 5.6. */
const PR_SET_IO_FLUSHER = 57;

/**
 * Exempts this process from dirty-page throttling. Under memory pressure, the kernel throttles a process until the
 * dirty data of others is written. This process writes that data, so it would wait for itself and block all writers of
 * its volumes; this happens when both are in one nearly full v1 cgroup (cgroup-v1/memory.rst). Returns false if the
 * exemption cannot be set, for example without the SYS_RESOURCE capability.
 */
function becomeIoFlusher(): boolean {
  try {
    const about = { prctl: { arguments: ['int32', 'uint64', 'uint64', 'uint64', 'uint64'], return: 'int32' } };
    return loadFfi().dlopen(null, about).functions['prctl']!(PR_SET_IO_FLUSHER, 1n, 0n, 0n, 0n) === 0;
  } catch {
    return false;
  }
}

/** Returns this process's cgroup v1 memory limit in bytes, or undefined if it has no such cgroup or no limit. */
function cgroupV1MemoryLimit(): number | undefined {
  try {
    const group = /^\d+:(?:[^:]+,)?memory(?:,[^:]+)?:(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1];
    const bytes = Number(readFileSync(`/sys/fs/cgroup/memory${group}/memory.limit_in_bytes`, 'utf8'));
    return group !== undefined && bytes < totalmem() ? bytes : undefined;
  } catch {
    return undefined;
  }
}
