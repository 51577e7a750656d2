/** The types of inject-fault.cjs. */
import type { Cluster, InjectedFault } from '../../index.cjs';

/** `fault` is checked by the node (src/base/pod-faults.ts). Rejects with an Error that has the `code` of the refusal. */
export function injectFault(cluster: Pick<Cluster, 'server' | 'tls'>, fault: object): Promise<InjectedFault>;
