/** The self-test probes of a node. Each probe takes the same path as user traffic. */
import type { Service } from '#src/api/objects/service.ts';
import { CLUSTER_DOMAIN } from '#src/api/well-known.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Dataplane, NetworkCheckResult, NetworkSelfTestResults } from '#src/base/ports/dataplane.ts';
import type { Prober } from '#src/base/ports/prober.ts';
import type { RuntimeInfo } from '#src/base/ports/runtime.ts';
import type { NodeCache } from '#src/client/cache.ts';
import type { ClusterDns } from '#src/network/dns/dns.ts';
import type { IngressController } from '#src/network/ingress/ingress.ts';
import type { ServiceProxy } from '#src/network/proxy.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import type { SelfTestProbe } from './self-tests.ts';

/** How long to wait for the API and DNS Services, which a new cluster creates shortly after its first node starts. */
const FIRST_OBJECTS_MS = 60_000;
const PENDING: NetworkCheckResult = { result: 'pending', detail: 'the node has not read the Services yet' };
const IN_ENGINE_NETWORK =
  "Pods are in the container engine's own network, which does not lead to Services or their DNS";
const HOST_RESOLVERS = "Pods use this machine's resolvers, which do not know the names of Services";
const RESTART = 'If the process hangs, kill it: the node starts another.';
const ANSWER_MS = 5000;
/**
 * The delay before the first telemetry test. The telemetry process starts after the Pods, and a query would start it at
 * once.
 */
const TELEMETRY_FIRST_MS = 15_000;

export function networkSelfTestProbe(parts: {
  clock: Clock;
  dataplane: Dataplane;
  cache: NodeCache;
  proxy: ServiceProxy;
  dns: ClusterDns;
  podNetwork: RuntimeInfo['network'];
}): SelfTestProbe<'services' | 'dns'> {
  const { clock, dataplane, proxy, dns } = parts;
  // The service proxy keeps this informer running.
  const services = parts.cache.shared<Service>('services');
  const startMs = clock.monotonicMs();
  return {
    tests: {
      services: {
        part: 'pod-network',
        effect: 'Pods on this node do not reach Services. The node gets no new Pods and no traffic of load balancers.',
        remedy: "Look at the node's other problems, and at firewalls that drop forwarded packets ('nft list ruleset').",
        blocks: 'new-pods',
        afterMs: 8000,
      },
      dns: { part: 'dns', effect: 'Pods on this node cannot resolve names.', afterMs: 8000 },
    },
    async run() {
      const { clusterIP: ip, ports } = services.get('default', 'kubernetes')?.spec ?? {};
      const server = dns.serverForPods();
      const port = ports?.[0]?.port;
      const isMissing = ip === undefined || services.get('kube-system', 'kube-dns') === undefined;
      const isEarly = isMissing && clock.monotonicMs() - startMs < FIRST_OBJECTS_MS;
      if (!proxy.hasBegun() || isEarly) return { services: PENDING, dns: PENDING };
      const isAsked = server !== undefined && server !== 'pending' && ip !== undefined;
      const tested = await dataplane.selfTest({
        service: ip === undefined || port === undefined ? undefined : { ip, port },
        dns: isAsked ? { server, name: `kubernetes.default.svc.${CLUSTER_DOMAIN}` } : undefined,
      });
      const found = networkTestResultsForPods(tested, { podNetwork: parts.podNetwork, hasResolver: dns.isReachable() });
      if (found.services.result === 'failed') proxy.repair();
      const outage = ip === undefined ? 'the Service default/kubernetes is missing' : dns.serviceOutage();
      if (outage !== undefined) return { ...found, dns: { result: 'failed', detail: outage } };
      if (server === 'pending') return { ...found, dns: PENDING };
      if (found.dns.result !== 'failed') return found;
      dns.repair();
      return { ...found, dns: { result: 'failed', detail: [found.dns.detail, ...dns.limits()].join('; ') } };
    },
  };
}

/**
 * Adjusts self-test results to what they prove about Pods. Without a routed network the tests run in the machine's own
 * network. A failure there affects Pods too, but a success is valid only if Pods use the same path. `hasResolver` is
 * true if Pods are given the cluster's DNS server.
 */
export function networkTestResultsForPods(
  found: NetworkSelfTestResults,
  { podNetwork, hasResolver }: { podNetwork: RuntimeInfo['network']; hasResolver: boolean },
): NetworkSelfTestResults {
  const unproven = (test: NetworkCheckResult, detail: string): NetworkCheckResult =>
    test.result === 'passed' ? { result: 'not measured', detail } : test;
  if (podNetwork === 'bridge')
    return { services: unproven(found.services, IN_ENGINE_NETWORK), dns: unproven(found.dns, IN_ENGINE_NETWORK) };
  return hasResolver ? found : { ...found, dns: unproven(found.dns, HOST_RESOLVERS) };
}

export function ingressSelfTestProbe(ingress: IngressController, prober: Prober): SelfTestProbe<'ingress'> {
  return {
    tests: {
      ingress: { part: 'ingress-proxy', effect: 'Ingresses and Gateways do not answer on this node.', remedy: RESTART },
    },
    async run() {
      const target = ingress.probeTarget();
      if (target === undefined)
        return { ingress: { result: 'not measured', detail: 'no proxy for Ingresses is running' } };
      const what = `a request to the proxy for Ingresses at ${target.host}:${target.port}`;
      return { ingress: await resultOf(what, prober.probe(target, ANSWER_MS)) };
    },
  };
}

export function telemetrySelfTestProbe(telemetry: Telemetry): SelfTestProbe<'telemetry'> {
  return {
    firstMs: TELEMETRY_FIRST_MS,
    // The telemetry process has the lowest priority, so on a busy machine it may respond late.
    tests: {
      telemetry: {
        part: 'telemetry',
        effect: 'This node stores no metrics, logs or traces.',
        remedy: RESTART,
        afterMs: 8000,
      },
    },
    run: async () => ({
      telemetry: await resultOf(
        'a write by the telemetry process',
        telemetry.ask('self-test', null, { timeoutMs: ANSWER_MS }),
      ),
    }),
  };
}

const resultOf = (what: string, attempt: Promise<unknown>): Promise<NetworkCheckResult> =>
  attempt.then(
    () => ({ result: 'passed', detail: `${what} succeeded` }),
    (error: unknown) => ({ result: 'failed', detail: `${what} failed: ${errorMessageOf(error)}` }),
  );
