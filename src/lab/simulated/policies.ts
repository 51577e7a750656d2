/**
 * Runs the scheduling policies of loaded modules without files or threads, so that a seed always gives the same
 * decisions.
 */
import type { UserPolicyRunner } from '#src/base/ports/policies.ts';

interface SimPolicies extends UserPolicyRunner {
  /** Adds or replaces a policy. With `hangs` it never answers. */
  put(file: string, policy: unknown, options?: { hangs?: boolean }): void;
}

/** Creates the simulated policy host. `run` wraps every call to a policy's code. */
export function createSimPolicyRunner(run: <T>(act: () => T) => T = (act) => act()): SimPolicies {
  const files = new Map<string, { policy: unknown; hangs: boolean; version: number }>();
  const read = (file: string) => {
    const found = files.get(file);
    if (found === undefined) throw new Error(`there is no file ${file}`);
    return found;
  };
  return {
    put(file, policy, { hangs = false } = {}) {
      files.set(file, { policy, hangs, version: (files.get(file)?.version ?? 0) + 1 });
    },
    fingerprint: async (file) => await Promise.resolve().then(() => String(read(file).version)),
    open(file, module) {
      const { policy, hangs } = read(file);
      let engine: ReturnType<typeof module.createEngine> | undefined;
      let isStopped = false;
      return {
        async ask(question) {
          const own = (engine ??= module.createEngine(policy));
          if (hangs && question !== undefined) return await new Promise<never>(() => undefined);
          // The query and the response are copied, as they would be between threads.
          const answer = structuredClone(run(() => own.answer(structuredClone(question))));
          if (isStopped) throw new Error('it was stopped');
          return await Promise.resolve(answer);
        },
        stop() {
          isStopped = true;
        },
      };
    },
  };
}
