/** Checks what a Service's EndpointSlices and Endpoints say of each Pod, once the controllers have caught up. */
import { isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Endpoints, EndpointSlice, Service } from '#src/api/objects/service.ts';
import { broken, type CheckAnswer } from '#src/sim/check.ts';
import { containsFields } from '#src/sim/story/steps.ts';
import { type Guarantee, hasEnded, isLive, isServingPod, ownedBy, type StoryView } from '../guarantees.ts';
import { fitsEndpoints, targetPortsOf } from '../target-ports.ts';
import { compareFields, type FieldComparison, idleGuarantee, isNeverEdited } from './guarantee.ts';

export const IDLE_SERVICE_GUARANTEES: readonly Guarantee[] = [
  idleGuarantee('endpointFields', 'Service', checkSlices),
  idleGuarantee('endpointFields', 'Service', checkEndpoints),
  idleGuarantee('trafficDistribution', 'Service', checkHints),
];

const RESERVED_LABEL = /kubernetes\.io\/(?:headless|service-name|managed-by)$/;

interface Port {
  name?: string | undefined;
  port?: number | undefined;
  protocol?: string | undefined;
  appProtocol?: string | undefined;
}

const selectsPods = ({ spec }: Service): boolean =>
  Object.keys(spec?.selector ?? {}).length > 0 && spec?.type !== 'ExternalName';
const slicesOf = (service: Service, view: StoryView): EndpointSlice[] =>
  ownedBy(service, view.all<EndpointSlice>('EndpointSlice'));
const namesOf = (pods: readonly Pod[]): string[] => pods.map(({ metadata }) => metadata.name ?? '').sort();
const showPorts = (ports: readonly Port[] | null | undefined): string[] =>
  (ports ?? []).map((one) => `${one.name ?? ''} ${one.port}/${one.protocol} ${one.appProtocol ?? ''}`.trim()).sort();
const hostnameOf = ({ spec }: Pod, { metadata }: Service): string | undefined =>
  (spec?.subdomain === metadata.name && spec?.hostname) || undefined;

const selectedBy = ({ metadata, spec }: Service, view: StoryView): Pod[] =>
  view
    .all<Pod>('Pod')
    .filter((pod) => pod.metadata.namespace === metadata.namespace && pod.status?.podIP !== undefined && !hasEnded(pod))
    .filter((pod) => containsFields(pod.metadata.labels ?? {}, spec?.selector));

function compareLabels({ kind, metadata }: KubeObject, service: Service): FieldComparison[] {
  const { labels = {} } = metadata ?? {};
  const own = (all: object = {}) =>
    Object.fromEntries(Object.entries(all).filter(([key]) => !RESERVED_LABEL.test(key)));
  return [
    [
      `the label headless of its ${kind}`,
      'service.kubernetes.io/headless' in labels,
      service.spec?.clusterIP === 'None',
    ],
    [`the set of labels of its ${kind}`, own(labels), own(service.metadata.labels)],
  ];
}

function checkSlices(service: Service, view: StoryView): CheckAnswer | undefined {
  const slices = slicesOf(service, view);
  if (!selectsPods(service))
    return isNeverEdited(service, view, selectsPods)
      ? compareFields([['the number of its EndpointSlices', slices.length, 0]])
      : undefined;
  const pods = selectedBy(service, view);
  const listed = slices.flatMap(({ endpoints, ports }) => (endpoints ?? []).map((one) => ({ ...one, ports })));
  const ofPod = (pod: Pod): FieldComparison[] => {
    const { name, uid } = pod.metadata;
    const { conditions, ports, targetRef, addresses, hostname, nodeName, zone } =
      listed.find((one) => one.targetRef?.name === name) ?? {};
    const node = view.all('Node').find(({ metadata }) => metadata?.name === pod.spec?.nodeName);
    const wanted = {
      ready: service.spec?.publishNotReadyAddresses === true || isServingPod(pod),
      serving: isConditionTrue(pod.status?.conditions, 'Ready'),
      terminating: !isLive(pod),
    };
    return [
      [`the uid of the endpoint ${name}`, targetRef?.uid, uid],
      [`the address of the endpoint ${name}`, addresses, [pod.status?.podIP]],
      [`the state of the endpoint ${name}`, conditions, wanted],
      [`the list of ports of the endpoint ${name}`, showPorts(ports), showPorts(targetPortsOf(service, pod))],
      [`the host name of the endpoint ${name}`, hostname, hostnameOf(pod, service)],
      [`the node of the endpoint ${name}`, nodeName, pod.spec?.nodeName],
      [`the zone of the endpoint ${name}`, zone, node?.metadata?.labels?.['topology.kubernetes.io/zone']],
    ];
  };
  const empty = slices.filter(({ endpoints }) => (endpoints ?? []).length === 0);
  return compareFields([
    ['the list of its endpoints', listed.map(({ targetRef }) => targetRef?.name ?? '').sort(), namesOf(pods)],
    ['the number of its empty EndpointSlices', empty.length, pods.length === 0 ? 1 : 0],
    ...pods.flatMap(ofPod),
    ...slices.flatMap((slice) => compareLabels(slice, service)),
  ]);
}

function checkEndpoints(service: Service, view: StoryView): CheckAnswer | undefined {
  if (!selectsPods(service)) return undefined;
  const { metadata, spec } = service;
  const endpoints = view
    .all<Endpoints>('Endpoints')
    .find((one) => one.metadata.namespace === metadata.namespace && one.metadata.name === metadata.name);
  if (endpoints === undefined) return broken('has no Endpoints');
  const publishesAll = spec?.publishNotReadyAddresses === true;
  const pods = selectedBy(service, view).filter((pod) => (publishesAll || isLive(pod)) && fitsEndpoints(service, pod));
  const listed = (endpoints.subsets ?? []).flatMap(({ addresses = [], notReadyAddresses = [], ports }) =>
    [...addresses, ...notReadyAddresses].map((one) => ({ ...one, ports, isReady: addresses.includes(one) })),
  );
  const ofPod = (pod: Pod): FieldComparison[] => {
    const { name } = pod.metadata;
    const own = listed.filter((one) => one.targetRef?.name === name);
    const ports = own.flatMap((one) => one.ports ?? []);
    return [
      [`the readiness of ${name} in its Endpoints`, own[0]?.isReady, publishesAll || isServingPod(pod)],
      [`the list of ports of ${name} in its Endpoints`, showPorts(ports), showPorts(targetPortsOf(service, pod))],
      [`the host name of ${name} in its Endpoints`, own[0]?.hostname, hostnameOf(pod, service)],
      [`the node of ${name} in its Endpoints`, own[0]?.nodeName, pod.spec?.nodeName],
    ];
  };
  return compareFields([
    [
      'the list of Pods in its Endpoints',
      [...new Set(listed.map((one) => one.targetRef?.name ?? ''))].sort(),
      namesOf(pods),
    ],
    ...pods.flatMap(ofPod),
    ...compareLabels(endpoints, service),
  ]);
}

function checkHints(service: Service, view: StoryView): CheckAnswer | undefined {
  const preference = service.spec?.trafficDistribution;
  // These annotations take precedence, and their hints follow a heuristic.
  if (Object.keys(service.metadata.annotations ?? {}).some((key) => key.startsWith('service.kubernetes.io/topology-')))
    return undefined;
  const ready = slicesOf(service, view).flatMap(({ endpoints }) =>
    (endpoints ?? []).filter((one) => one.conditions?.ready),
  );
  const judged = ready.filter(({ hints }) => preference !== undefined || hints !== undefined);
  if (judged.length === 0 || !selectsPods(service)) return undefined;
  return compareFields(
    judged.flatMap(({ hints, zone, nodeName, targetRef }): FieldComparison[] => [
      [`the zone hint of ${targetRef?.name}`, hints?.forZones?.[0]?.name, preference === undefined ? undefined : zone],
      [
        `the node hint of ${targetRef?.name}`,
        hints?.forNodes?.[0]?.name,
        preference === 'PreferSameNode' ? nodeName : undefined,
      ],
    ]),
  );
}
