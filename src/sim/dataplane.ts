/** The simulator's data plane, which only records its rules. The first node that requests it becomes its owner. */
import { assert, KontikiError } from '#src/base/errors.ts';
import type {
  Dataplane,
  NodeNetwork,
  PodNetworkAttachment,
  DataplaneServicePort,
  NetworkCheckResult,
} from '#src/base/ports/dataplane.ts';

/** The data plane state that the nodes of one simulated host share. */
export interface SimDataplaneHost {
  owner: object | undefined;
  waiting: { who: object; take: () => void }[];
  services: DataplaneServicePort[];
  pods: Map<string, PodNetworkAttachment>;
  /** Addresses that this host answers for. */
  announced: readonly string[];
  /** The reason why Pod connections fail on this host; undefined if they work. */
  failure?: string | undefined;
  /** While set, the data plane operation named here fails with the given fault code. */
  refusal?: `${keyof Dataplane} DATAPLANE_${string}` | undefined;
}

export function createSimDataplaneHost(): SimDataplaneHost {
  return { owner: undefined, waiting: [], services: [], pods: new Map(), announced: [] };
}

export interface SimDataplane extends Dataplane {
  /** Simulates a killed process: the kernel releases its lock, and the rules remain. */
  crash(): void;
}

export function createSimDataplane(host: SimDataplaneHost): SimDataplane {
  const me = {};
  let network: NodeNetwork | undefined;

  function refusalOf(operation: keyof Dataplane): Promise<never> | undefined {
    const [refused, code = ''] = host.refusal?.split(' ') ?? [];
    if (refused !== operation) return undefined;
    return Promise.reject(new KontikiError(code, `the simulated data plane fails ${operation}`, 'later'));
  }

  function give(): void {
    if (host.owner === me) {
      const next = host.waiting.shift();
      host.owner = next?.who;
      next?.take();
    } else {
      host.waiting = host.waiting.filter((waiting) => waiting.who !== me);
    }
  }

  return {
    capabilities: () => Promise.resolve({ mode: 'sim', limits: [], ipv6: true }),
    prepareNode(next) {
      const refusal = refusalOf('prepareNode');
      if (refusal !== undefined) return refusal;
      network = next;
      return Promise.resolve();
    },
    acquire() {
      const refusal = refusalOf('acquire');
      if (refusal !== undefined) return refusal;
      assert(network, 'prepareNode comes before acquire');
      if (host.owner === undefined || host.owner === me) {
        host.owner = me;
        return Promise.resolve();
      }
      return new Promise((take) => host.waiting.push({ who: me, take }));
    },
    owns: () => host.owner === me,
    claimAddress: () => Promise.resolve(),
    useRemotePodDialer: () => false,
    attachPod(pod) {
      const refusal = refusalOf('attachPod');
      if (refusal !== undefined) return refusal;
      host.pods.set(pod.podUid, pod);
      return Promise.resolve();
    },
    detachPod(podUid) {
      host.pods.delete(podUid);
      return Promise.resolve();
    },
    applyServices(services) {
      const refusal = refusalOf('applyServices');
      if (refusal !== undefined) return refusal;
      assert(host.owner === me, 'only the owner of the data plane applies rules');
      host.services = services;
      return Promise.resolve();
    },
    selfTest() {
      const result: NetworkCheckResult =
        host.failure === undefined
          ? { result: 'passed', detail: 'simulated' }
          : { result: 'failed', detail: host.failure };
      return Promise.resolve({ services: result, dns: result });
    },
    applyRoutes: () => Promise.resolve(),
    applyPolicies: () => Promise.resolve(),
    announce(ips) {
      host.announced = ips;
      return Promise.resolve();
    },
    applyHealthChecks: () => Promise.resolve(),
    release() {
      give();
      return Promise.resolve();
    },
    removeAll() {
      host.pods.clear();
      host.services = [];
      return Promise.resolve();
    },
    crash: give,
  };
}
