/** The types of inject-fault.cjs. */
import type { Cluster, InjectedFault } from '#src/index.cjs';

/**
 * `fault` is checked by the node (src/base/fault-request.ts). Rejects with an Error that has the `code` of the refusal.
 * `env`, `cwd` and `signal` are for the kind `command`.
 */
export function injectFault(
  cluster: Pick<Cluster, 'server' | 'tls'> & {
    env?: NodeJS.ProcessEnv;
    cwd?: string;
    signal?: AbortSignal;
    hasExited?(): boolean;
  },
  fault: object,
  onNote?: (text: string) => void,
): Promise<InjectedFault & { id: string }>;
