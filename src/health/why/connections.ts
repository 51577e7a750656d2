/** Follows a connection that a container has failed to make to the Service that it was meant for. */
import type { NetworkPolicy } from '#src/api/objects/networking.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { explainNetworkFlow } from '#src/network/explain-flow.ts';
import type { ExplanationSources, Suspect } from './finding.ts';
import type { LoggedCause } from './log-causes.ts';
import { type ExplainedObject, type ExplainerObjectReader, unlessForbidden } from './read-objects.ts';

const SERVICES_MAX = 8;

type Reading = { look: ExplainerObjectReader; sources: ExplanationSources };

export interface ConnectionFinding {
  /** What to add to the log's own words. */
  flaw?: string | undefined;
  remedy: string;
  suspects?: Suspect[];
  culprit?: ExplainedObject | undefined;
}

/** Explains a host name that did not resolve. */
export async function explainUnknownHost(pod: Pod, logged: LoggedCause, { look }: Reading): Promise<ConnectionFinding> {
  const services = await servicesBeside(pod, look);
  const wanted = servicesNamedIn(logged.line, services);
  const { dnsPolicy = 'ClusterFirst', hostNetwork = false } = pod.spec ?? {};
  const usesClusterDns = dnsPolicy === 'ClusterFirstWithHostNet' || (dnsPolicy === 'ClusterFirst' && !hostNetwork);
  if (wanted.length > 0 && !usesClusterDns)
    return {
      flaw: `with \`${hostNetwork ? 'hostNetwork' : `dnsPolicy: ${dnsPolicy}`}\` it does not use the cluster's DNS`,
      remedy: `set \`dnsPolicy: ${hostNetwork ? 'ClusterFirstWithHostNet' : 'ClusterFirst'}\``,
    };
  const alias = wanted.find(({ spec }) => spec?.type === 'ExternalName');
  if (alias !== undefined)
    return {
      flaw: `Service ${alias.metadata.name} is another name for ${alias.spec?.externalName}`,
      remedy: 'correct its `externalName`, which must be a full host name',
      culprit: look.named('services', alias),
    };
  const names = services.slice(0, SERVICES_MAX).map(({ metadata }) => metadata.name);
  const known = names.length === 0 ? '' : `; Services of this namespace: ${names.join(', ')}`;
  // A headless Service has no name while none of its Pods is ready.
  return { remedy: `${logged.remedy}${known}`, suspects: wanted.map((one) => suspectOf(one, look)) };
}

/** Explains a connection that was refused or timed out. If the log names no Service, the container's `settings` may. */
export async function explainFailedConnection(
  pod: Pod,
  { logged, settings }: { logged: LoggedCause; settings: string },
  reading: Reading,
): Promise<ConnectionFinding> {
  const { look } = reading;
  const { namespace = '', name = '' } = pod.metadata;
  const services = await servicesBeside(pod, look);
  const inLog = servicesNamedIn(logged.line, services);
  const wanted = inLog.length > 0 ? inLog : servicesNamedIn(settings, services);
  for (const service of wanted) {
    const verdict = await unlessForbidden(blockingPolicy(pod, service, reading));
    if (verdict !== undefined)
      return {
        flaw: `on the way to Service ${service.metadata.name}, ${verdict}`,
        remedy: `add a rule to that NetworkPolicy; \`kontiki net why ${name} ${service.metadata.name} -n ${namespace}\` checks it`,
        culprit: await policyNamedIn(verdict, look),
      };
  }
  const ports = wanted.map(
    ({ metadata, spec }) => `; Service ${metadata.name} has port ${spec?.ports?.map(({ port }) => port).join(', ')}`,
  );
  return { remedy: `${logged.remedy}${ports.join('')}`, suspects: wanted.map((one) => suspectOf(one, look)) };
}

/** Returns the first NetworkPolicy that a verdict of explain-flow.ts names. */
export async function policyNamedIn(
  verdict: string,
  look: ExplainerObjectReader,
): Promise<ExplainedObject | undefined> {
  const [, namespace = '', name] = /NetworkPolicy ([^/ ]+)\/([^, ]+)/.exec(verdict) ?? [];
  return name === undefined ? undefined : await unlessForbidden(look.find('networkpolicies', name, namespace));
}

const servicesBeside = async ({ metadata }: Pod, look: ExplainerObjectReader): Promise<Service[]> =>
  (await unlessForbidden(look.list<Service>('services', metadata.namespace ?? ''))) ?? [];

const suspectOf = (service: Service, look: ExplainerObjectReader): Suspect => ({
  named: { ...look.named('services', service), focus: { isNeeded: true } },
  waitsFor: `Service ${service.metadata.name}, which it cannot reach`,
});

/** Returns the Services whose name or address is a word of the text. */
function servicesNamedIn(text: string, services: readonly Service[]): Service[] {
  const words = new Set(text.split(/[^\w.-]+/).flatMap((word) => [word, word.split('.', 1)[0]]));
  return services
    .filter(
      ({ metadata, spec }) => words.has(metadata.name) || (spec?.clusterIP?.includes('.') && words.has(spec.clusterIP)),
    )
    .slice(0, SERVICES_MAX);
}

/** Says which NetworkPolicy keeps a Pod from every port of a Service in its namespace; undefined if none does. */
async function blockingPolicy(pod: Pod, service: Service, { look, sources }: Reading): Promise<string | undefined> {
  const { namespace = '', name = '' } = pod.metadata;
  const policies = await look.list<NetworkPolicy>('networkpolicies', namespace);
  if (policies.length === 0) return undefined;
  const facts = {
    nodes: [],
    services: [service],
    pods: await look.list<Pod>('pods', namespace),
    slices: await look.list<EndpointSlice>('endpointslices', namespace),
    namespaces: await (sources.system ?? look).list<never>('namespaces', ''),
  };
  const verdicts = (service.spec?.ports ?? []).map(({ port }) => {
    const flow = {
      from: { namespace, name },
      to: { namespace, name: service.metadata.name ?? '' },
      port: String(port),
    };
    const isOpenWithout = explainNetworkFlow({ ...facts, policies: [] }, flow).passes;
    const verdict = explainNetworkFlow({ ...facts, policies }, flow);
    return isOpenWithout && !verdict.passes ? verdict.decides : undefined;
  });
  return verdicts.includes(undefined) ? undefined : verdicts[0];
}
