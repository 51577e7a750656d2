/**
 * A lock that elects one data plane owner per network namespace and cluster, using an abstract Unix socket. When the
 * owner is killed, the kernel frees the socket and closes the connections of the waiting processes.
 * Read next: lock-socket.ts (how the socket is taken).
 */
import type { Server, Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { KontikiError } from '#src/base/errors.ts';
import { takeLockSocket } from './lock-socket.ts';

/** A random part is added, so that two processes that gave way to each other do not collide again. */
const RETRY_MS = 50;
/**
 * How long `isAlone` waits for other processes to connect. Every process that wants the lock retries several times
 * within it.
 */
const OTHERS_ASK_MS = 300;
/**
 * How long a release waits for running work. Work that hangs must not delay the exit of this process, which frees the
 * lock anyway.
 */
const WORK_END_MS = 5000;

export interface DataplaneLock {
  acquire(): Promise<void>;
  /** Returns true while this process has the lock. It is false as soon as the release begins. */
  owns(): boolean;
  /** Runs work that only the owner may do. The next owner starts only after this work has finished. */
  during(work: () => Promise<void>): Promise<void>;
  /** Resolves when all work in progress has finished. */
  settled(): Promise<void>;
  /** Returns true if no other process holds the lock or waits for it. In that case this process holds it afterwards. */
  isAlone(): Promise<boolean>;
  /** Releases the lock. `last` runs when all other work has ended, before there is another owner. */
  release(last?: () => Promise<void>): Promise<void>;
}

export function createDataplaneLock(name: string): DataplaneLock {
  const socketName = `kontiki-dataplane-${name}`;
  let held: Server | undefined;
  const waiting = new Set<Socket>();
  const works = new Set<Promise<void>>();
  let released = false;

  /** Takes the lock if it is free. Otherwise it returns a connection to the holder. */
  async function tryTake(): Promise<Socket | undefined> {
    const outcome = await takeLockSocket(socketName, (socket) => {
      // The connection stays open until this process exits; its closing notifies the waiting process.
      waiting.add(socket);
      socket.on('close', () => waiting.delete(socket));
    });
    if ('holder' in outcome) return outcome.holder;
    held = outcome.server;
    return undefined;
  }

  async function untilClosed(holder: Socket): Promise<void> {
    if (!holder.closed) await new Promise((resolve) => holder.once('close', resolve));
    await sleep(RETRY_MS * (1 + Math.random()), undefined, { ref: false });
  }

  async function settled(): Promise<void> {
    await Promise.allSettled(works); // Errors are reported to the caller that started the work.
  }

  async function free(): Promise<void> {
    const server = held;
    held = undefined;
    if (!server) return;
    await new Promise<void>((resolve) => {
      server.close(() => resolve());
      // Waiting processes are notified by the closing of their connections.
      for (const socket of waiting) socket.destroy();
    });
  }

  return {
    async acquire() {
      while (!released) {
        const holder = await tryTake();
        if (holder === undefined) break;
        await untilClosed(holder);
      }
      if (!released) return;
      // The lock was acquired just as `release` was called.
      await free();
      throw new KontikiError('DATAPLANE_RELEASED', 'the data plane was released while waiting for its lock', 'never');
    },
    owns: () => held !== undefined && !released,
    async during(work) {
      const done = work();
      works.add(done);
      try {
        await done;
      } finally {
        works.delete(done);
      }
    },
    settled,
    async isAlone() {
      const holder = await tryTake();
      holder?.destroy();
      if (holder !== undefined) return false;
      await sleep(OTHERS_ASK_MS);
      return waiting.size === 0;
    },
    async release(last) {
      released = true;
      try {
        await Promise.race([settled(), sleep(WORK_END_MS, undefined, { ref: false })]);
        await last?.();
      } finally {
        await free();
      }
    },
  };
}
