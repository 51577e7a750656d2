/** Gives a measurement fresh programs in a temporary directory, and removes both afterwards. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { signalUnlessGone } from '#src/drivers/system/process-identity.ts';
import { commandLineOf, familyOf, processesOf } from './processes.ts';

export class Interrupted extends Error {}

export interface Scratch {
  directory: string;
  /** Registers how to stop something. What was started last is stopped first. */
  defer: (stop: () => unknown) => void;
}

/**
 * Starts programs, uses them for at most `useMsMax`, and stops them. It also stops them on a signal, and then throws
 * `Interrupted`, because Kontiki's servers are detached and would keep running.
 */
export async function inScratch<World, T>(steps: {
  start: (scratch: Scratch) => Promise<World>;
  use: (world: World) => Promise<T>;
  useMsMax: number;
}): Promise<T> {
  const ended = Promise.withResolvers<never>();
  ended.promise.catch(() => undefined); // A signal takes effect after the start, when there is something to stop.
  const interruption = new AbortController();
  const interrupt = (signal: string): void => {
    interruption.abort(new Interrupted(`ended by ${signal}`));
    ended.reject(interruption.signal.reason);
  };
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-'));
  const stops: (() => unknown)[] = [];
  let timer: NodeJS.Timeout | undefined;
  try {
    const world = await steps.start({ directory, defer: (stop) => void stops.unshift(stop) });
    interruption.signal.throwIfAborted();
    timer = setTimeout(() => ended.reject(new Error(`not done after ${steps.useMsMax / 1000} s`)), steps.useMsMax);
    return await Promise.race([ended.promise, steps.use(world)]);
  } finally {
    clearTimeout(timer);
    for (const stop of stops) await Promise.try(stop).catch((error: unknown) => console.error(String(error)));
    // A start that failed halfway leaves processes that nobody has registered.
    const left = processesOf().filter((pid) => commandLineOf(pid).some((word) => word.startsWith(`${directory}/`)));
    for (const pid of familyOf(left)) signalUnlessGone(pid, 'SIGKILL');
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
    // A terminal's signal also reaches the child processes, whose failure must not hide it.
    interruption.signal.throwIfAborted();
  }
}
