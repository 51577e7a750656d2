/**
 * Runs user-written policies, each in its own worker thread. A policy that never returns is stopped, and one that runs
 * out of memory dies without taking the node down. A TypeScript file is loaded directly; Node strips its types.
 */
import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Worker } from 'node:worker_threads';
import { KontikiError } from '#src/base/errors.ts';
import type { UserPolicyRunner } from '#src/base/ports/policies.ts';

/** The memory limit of one policy, including its copy of the cluster's state. */
const MEMORY_MB_MAX = 1_024;

type Reply = { ok: true; answer: unknown } | { ok: false; message: string };

interface Waiting {
  resolve: (value: unknown) => void;
  reject: (error: Error) => void;
}

export function createUserPolicyRunner(): UserPolicyRunner {
  return {
    async fingerprint(file) {
      const { mtimeMs, size, ino } = await stat(resolve(file));
      return `${mtimeMs} ${size} ${ino}`;
    },
    open(file, engine) {
      const worker = new Worker(new URL('./worker.ts', import.meta.url), {
        workerData: { engine: engine.url, policy: pathToFileURL(resolve(file)).href },
        resourceLimits: { maxOldGenerationSizeMb: MEMORY_MB_MAX },
        // The policy gets neither the node's environment nor its profiler.
        env: {},
        execArgv: [],
      });
      worker.unref();
      const waiting: Waiting[] = [];
      let ended: KontikiError | undefined;
      const end = (message: string) => {
        ended ??= new KontikiError('POLICY_ENDED', message, 'later');
        for (const one of waiting.splice(0)) one.reject(ended);
      };
      worker.on('message', (reply: Reply) => {
        const one = waiting.shift();
        if (reply.ok) one?.resolve(reply.answer);
        else one?.reject(new KontikiError('POLICY_FAILED', reply.message, 'later'));
      });
      worker.on('error', (error: unknown) =>
        end(`its thread ended: ${error instanceof Error ? error.message : 'unknown'}`),
      );
      worker.on('exit', () => end('it was stopped'));
      return {
        ask: (question) =>
          new Promise((answered, reject) => {
            if (ended !== undefined) {
              reject(ended);
              return;
            }
            waiting.push({ resolve: answered, reject });
            worker.postMessage(question);
          }),
        stop() {
          end('it was stopped');
          void worker.terminate();
        },
      };
    },
  };
}
