/**
 * Hands the volumes over to another program, as in an upgrade, with only a short pause.
 *
 * Each volume's FUSE descriptor must stay open throughout, because requests for its file fail as soon as no process
 * holds it. Descriptors can only be inherited, so the successor is started as a child of this process. It first loads
 * its modules and reports that it is ready. Only then does this process answer the requests that it has already read,
 * release the volumes and exit. New requests wait in the kernel meanwhile. If the successor does not start, it is
 * killed and this process continues to serve the volumes.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { KontikiError } from '#src/base/errors.ts';
import type { InheritedSharedVolume } from '#src/volumes/shared/shares.ts';

/** The timeout for the successor to start, and for pending requests to be answered. */
const READY_MS = 30_000;
/**
 * The first volume descriptor in a successor. It follows standard input, output and error, and the channel to the
 * predecessor.
 */
const FIRST_DESCRIPTOR = 4;

/** A mounted volume that a successor process inherits. */
export interface InheritedVolume {
  id: string;
  /** The descriptor of the volume's FUSE file. */
  descriptor: number;
  /** The volume's loop device, or '' for the files of a shared volume. */
  device: string;
  /** The inherited state of a shared volume's files. */
  files?: InheritedSharedVolume;
}

/** The message by which a successor reports that it is ready. Earlier releases send a string, and accept anything. */
export interface SuccessorAbilities {
  renewsPodLeases?: boolean;
}

/**
 * Starts a successor and hands the volumes to it. `letGo` is called when the successor is ready. Resolves when this
 * process can exit.
 * @throws VOLUME_SUCCESSOR, with nothing changed.
 */
export async function handOverVolumes(
  program: readonly string[],
  directory: string,
  volumes: { held(): InheritedVolume[]; letGo(successor: SuccessorAbilities): Promise<void> },
): Promise<void> {
  const held = volumes.held();
  const [path = '', ...args] = program;
  const child = spawn(path, [...args, 'volumes', directory], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc', ...held.map(({ descriptor }) => descriptor)],
    detached: true,
  });
  const failed = Promise.withResolvers<never>();
  const fail = (why: string): void =>
    failed.reject(
      new KontikiError('VOLUME_SUCCESSOR', `the program that is to take over does not start: ${why}`, 'later'),
    );
  child.on('error', ({ message }) => fail(message));
  child.on('exit', (code, signal) => fail(`it ended with ${signal ?? code}`));
  const late = setTimeout(() => fail(`it was not ready within ${READY_MS / 1000} s`), READY_MS);
  try {
    const [ready] = await Promise.race([once(child, 'message'), failed.promise]);
    await volumes.letGo(ready as SuccessorAbilities);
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

/** Receives the volumes from the predecessor process. Returns undefined if there is no predecessor. */
export async function inheritVolumes(): Promise<InheritedVolume[] | undefined> {
  if (!process.connected) return undefined;
  // Exit if the predecessor cancels the handover and keeps the volumes.
  const leave = (): never => process.exit(1);
  process.once('disconnect', leave);
  process.send?.({ renewsPodLeases: true } satisfies SuccessorAbilities);
  const [inherited] = (await once(process, 'message')) as [InheritedVolume[]];
  process.off('disconnect', leave);
  if (process.connected) process.disconnect?.();
  return inherited;
}
