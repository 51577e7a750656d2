/**
 * One owner per network namespace and cluster, through an abstract Unix socket: the kernel frees it when the owner is killed, and
 * closes the connections of the processes that wait.
 */
import { connect, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault } from '#src/base/fault.ts';

const RETRY_MS = 50;
/** The time after which each process that waits for the lock has tried again, several times. */
const OTHERS_ASK_MS = 300;
/** Work that hangs must not hold up the end of this process, which frees the lock anyway. */
const WORK_END_MS = 5000;

export interface Ownership {
  acquire(): Promise<void>;
  /** Returns true while this process has the lock. It is false as soon as the release begins. */
  owns(): boolean;
  /** Does work that only the owner may do: the next owner begins after its end. */
  during(work: () => Promise<void>): Promise<void>;
  /** Resolves when all calls under way have ended. */
  settled(): Promise<void>;
  /** Returns true if no other process has the lock or waits for it. This process holds it then. */
  isAlone(): Promise<boolean>;
  /** Releases the lock. `last` runs when all other work has ended, before there is another owner. */
  release(last?: () => Promise<void>): Promise<void>;
}

export function createOwnership(name: string): Ownership {
  const path = `\0kontiki-dataplane-${name}`;
  let held: Server | undefined;
  const waiting = new Set<Socket>();
  const works = new Set<Promise<void>>();
  let released = false;

  function tryListen(): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const server = createServer((socket) => {
        // The connection stays open until this process ends: its end is the signal for the processes that wait.
        waiting.add(socket);
        socket.on('error', () => socket.destroy());
        socket.on('close', () => waiting.delete(socket));
        socket.unref();
      });
      server.once('error', (error: NodeJS.ErrnoException) => {
        if (error.code === 'EADDRINUSE') resolve(false);
        else reject(new Fault('DATAPLANE_LOCK', `cannot take the data plane lock: ${error.message}`, 'later', error));
      });
      server.listen(path, () => {
        server.unref();
        held = server;
        resolve(true);
      });
    });
  }

  function untilHolderEnds(): Promise<void> {
    return new Promise((resolve) => {
      const socket = connect(path);
      const again = (): void => void setTimeout(resolve, RETRY_MS).unref();
      socket.on('error', () => undefined);
      socket.on('close', again);
      socket.unref();
    });
  }

  async function settled(): Promise<void> {
    await Promise.allSettled(works); // The caller gets the error.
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
      while (!released && !(await tryListen())) await untilHolderEnds();
      if (!released) return;
      // The lock was acquired at the very moment it was given up.
      held?.close();
      held = undefined;
      throw new Fault('DATAPLANE_RELEASED', 'the data plane was released while waiting for its lock', 'never');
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
      if (!(await tryListen())) return false;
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
