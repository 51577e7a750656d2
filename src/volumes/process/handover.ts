/**
 * Hands the volumes to another program, as in an upgrade, with only a short pause. The successor is a child of this process,
 * since descriptors can only be inherited. It loads its modules first. Then this process answers the requests it has read,
 * releases the volumes and exits; new requests wait in the kernel meanwhile.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Fault } from '#src/base/fault.ts';
import type { InheritedFiles } from '#src/volumes/shared/shares.ts';

/** The timeout for the successor to start, and for pending requests to be answered. */
const READY_MS = 30_000;
/** The descriptors of a successor: standard input, output and error, the channel to its predecessor, then those of volumes. */
const FIRST_DESCRIPTOR = 4;

/** A volume that a successor finds mounted. */
export interface Inherited {
  id: string;
  /** Of its FUSE file. */
  descriptor: number;
  /** Its loop device; '' for the files of a shared volume. */
  device: string;
  /** Of a shared volume. */
  files?: InheritedFiles;
}

/**
 * `letGo` is called when the successor is ready. Resolves when this process can exit. Faults: VOLUME_SUCCESSOR, with nothing
 * changed.
 */
export async function handOver(
  program: readonly string[],
  directory: string,
  volumes: { held(): Inherited[]; letGo(): Promise<void> },
): Promise<void> {
  const held = volumes.held();
  const [path = '', ...args] = program;
  const child = spawn(path, [...args, 'volumes', directory], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc', ...held.map(({ descriptor }) => descriptor)],
    detached: true,
  });
  const failed = Promise.withResolvers<never>();
  const fail = (why: string): void =>
    failed.reject(new Fault('VOLUME_SUCCESSOR', `the program that is to take over does not start: ${why}`, 'later'));
  child.on('error', ({ message }) => fail(message));
  child.on('exit', (code, signal) => fail(`it ended with ${signal ?? code}`));
  const late = setTimeout(() => fail(`it was not ready within ${READY_MS / 1000} s`), READY_MS);
  try {
    await Promise.race([once(child, 'message'), failed.promise]);
    await volumes.letGo();
  } catch (error) {
    child.kill('SIGKILL');
    throw error;
  } finally {
    clearTimeout(late);
    failed.promise.catch(() => undefined);
  }
  const inherited = held.map((volume, index) => ({ ...volume, descriptor: FIRST_DESCRIPTOR + index }));
  await new Promise<void>((resolve) => child.send(inherited, () => resolve()));
  child.disconnect();
  child.unref();
}

/** What a predecessor leaves to this process; undefined if there is none. */
export async function inherit(): Promise<Inherited[] | undefined> {
  if (!process.connected) return undefined;
  // The predecessor has cancelled the handover, and continues.
  const leave = (): never => process.exit(1);
  process.once('disconnect', leave);
  process.send?.('ready');
  const [inherited] = (await once(process, 'message')) as [Inherited[]];
  process.off('disconnect', leave);
  if (process.connected) process.disconnect?.();
  return inherited;
}
