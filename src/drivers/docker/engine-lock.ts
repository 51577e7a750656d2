/**
 * A lock for work that the nodes sharing one engine must not do twice. The lock is a container with a fixed name that
 * is never started: the engine grants a container name to only one creator, whereas it would create a network twice.
 */
import { readlinkSync } from 'node:fs';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import { bootId, processStartTime } from '../system/process-identity.ts';
import {
  callDockerOrDefault,
  type DockerEngine,
  dockerEngineError,
  dockerErrorMessage,
  dockerErrorStatus,
} from './engine.ts';

const POLL_MS = 100;
/** A lock holder whose process cannot be checked is considered dead after holding the lock for this long. */
const HELD_MS_MAX = 60_000;
/** The longest time that work under the lock may take. */
export const DOCKER_LOCK_HOLD_MS_MAX = 600_000;
/** The label that identifies the process that holds the lock. */
const HOLDER = 'kontiki.holder';

export interface DockerLockedWork<T> {
  /** The name of the lock container. */
  name: string;
  /** Returns an image for the lock container; it must be present locally. */
  image: () => Promise<string>;
  /** Returns the result if the work has already been done. */
  done: () => Promise<T | undefined>;
  work: () => Promise<void>;
}

export async function runOnceWithDockerLock<T>(engine: DockerEngine, log: Log, once: DockerLockedWork<T>): Promise<T> {
  const { name, done } = once;
  const begun = await done();
  if (begun !== undefined) return begun;
  let seen = { id: '', sinceMs: 0 };
  for (;;) {
    const own = await take(engine, name, await once.image());
    if (own !== undefined) {
      try {
        if ((await done()) === undefined) await once.work();
      } finally {
        await drop(engine, own, { name, log });
      }
      const made = await done();
      if (made !== undefined) return made;
      throw new KontikiError(
        'RUNTIME_UNSUPPORTED',
        `the engine at ${engine.where} did the work of ${name}, and nothing came of it`,
        'later',
      );
    }
    const holder = await holderOf(engine, name);
    if (holder && holder.id !== seen.id) seen = { id: holder.id, sinceMs: Date.now() };
    const limitMs = { lives: DOCKER_LOCK_HOLD_MS_MAX, unknown: HELD_MS_MAX, gone: 0 };
    // The container is removed by its id, since its name may belong to the next holder by now.
    if (holder && Date.now() - seen.sinceMs >= limitMs[holder.state]) await drop(engine, holder.id, { name, log });
    else await new Promise((resolve) => void setTimeout(resolve, POLL_MS));
    const result = await done();
    if (result !== undefined) return result;
  }
}

/**
 * Returns a unique identity of a process, from the machine's boot id, the pid namespace and the process. Undefined if
 * that cannot be determined.
 */
function nameOf(pid: number): { place: string; process: string | undefined } | undefined {
  if (process.platform !== 'linux') return undefined;
  return { place: `${bootId()} ${readlinkSync('/proc/self/ns/pid')}`, process: processStartTime(pid) };
}

const self = (): string => {
  const own = nameOf(process.pid);
  return own ? `${own.place} ${process.pid} ${own.process}` : '';
};

/** Inspects the holder of the lock; undefined if the lock is free again. */
async function holderOf(
  engine: DockerEngine,
  name: string,
): Promise<{ id: string; state: 'lives' | 'gone' | 'unknown' } | undefined> {
  const found = await callDockerOrDefault(engine, name, engine.calls.getContainer(name).inspect(), undefined);
  if (!found) return undefined;
  const id = found.Id;
  const [, place = '', pid = '', started = ''] = /^(.*) (\d+) (\S+)$/.exec(found.Config.Labels[HOLDER] ?? '') ?? [];
  const there = nameOf(Number(pid));
  if (place === '' || there?.place !== place) return { id, state: 'unknown' };
  return { id, state: there.process === started ? 'lives' : 'gone' };
}

/** Tries to take the lock. Returns the lock container's id, or undefined if another process holds the lock. */
async function take(engine: DockerEngine, name: string, image: string): Promise<string | undefined> {
  try {
    return (await engine.calls.createContainer({ name, Image: image, Labels: { [HOLDER]: self() } })).id;
  } catch (error) {
    // Podman reports a name conflict with status 500.
    if (dockerErrorStatus(error) === 409 || /name .* is already in use/.test(dockerErrorMessage(error)))
      return undefined;
    throw dockerEngineError(engine, error, name);
  }
}

async function drop({ calls }: DockerEngine, id: string, { name, log }: { name: string; log: Log }): Promise<void> {
  await calls
    .getContainer(id)
    .remove({ force: true })
    .catch((error: unknown) => {
      if (dockerErrorStatus(error) !== 404)
        log.warn(
          'failed to remove the container that serves as a lock among the nodes on this Docker engine; they may wait for it',
          {
            name,
            error: errorMessageOf(error),
          },
        );
    });
}
