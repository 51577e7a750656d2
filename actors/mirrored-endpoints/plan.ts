/**
 * Plans the EndpointSlices that mirror the user-managed Endpoints of a Service without a selector, since clients of the
 * Service read only slices. Pure. After kubernetes/pkg/controller/endpointslicemirroring, 1.36.
 */
import { ENDPOINTS_TRIGGER_TIME_ANNOTATION } from '#actors/service/trigger-time.ts';
import { deepEqual } from '#src/api/object.ts';
import type {
  Endpoint,
  EndpointAddress,
  EndpointPort,
  Endpoints,
  EndpointSlice,
  Service,
} from '#src/api/objects/service.ts';
import { LAST_APPLIED_ANNOTATION, SERVICE_NAME_LABEL, SKIP_MIRROR_LABEL } from '#src/api/well-known.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';
import type { LifecycleStateTable } from '../life.ts';
import type { ReconcilePlan } from '../plan.ts';
import { buildEndpointSlice, SLICE_MANAGED_BY_LABEL } from '../service/plan.ts';

const MIRRORER = 'endpointslicemirroring-controller.k8s.io';
/** The annotation of legacy Endpoints-based leader election, which rewrites the object every few seconds. */
const LEADER = 'control-plane.alpha.kubernetes.io/leader';
/** The maximum number of addresses mirrored from one subset. */
export const MIRRORED_ADDRESSES_MAX = 1_000;
/** Annotations of the Endpoints object that are not copied to its slices. */
const OWN_ANNOTATIONS = new Set([ENDPOINTS_TRIGGER_TIME_ANNOTATION, LAST_APPLIED_ANNOTATION]);

export interface EndpointsMirrorInput {
  endpoints: Endpoints;
  service: Service | undefined;
  /**
   * The EndpointSlices that are labelled with the Service's name. Slices that other controllers manage are left
   * unchanged.
   */
  slices: readonly EndpointSlice[];
}

export interface WriteMirroredSlicesIntent {
  readonly kind: 'writeMirror';
  readonly create: readonly EndpointSlice[];
  readonly update: readonly EndpointSlice[];
  readonly remove: readonly EndpointSlice[];
  /** The number of addresses that are not valid IP addresses. */
  readonly invalid: number;
  /** The number of addresses that are not mirrored. */
  readonly skipped: number;
}

export const ENDPOINTS_MIRROR_STATES = {
  writing: { waitsFor: 'its EndpointSlices to be written' },
  settled: { isSettled: true },
} as const satisfies LifecycleStateTable;

export interface EndpointsMirrorPlan extends ReconcilePlan<
  WriteMirroredSlicesIntent,
  keyof typeof ENDPOINTS_MIRROR_STATES
> {
  readonly isMirrored: boolean;
}

interface Group {
  addressType: string;
  ports: EndpointPort[];
  endpoints: Map<string, Endpoint>;
}

export function planEndpointsMirror({ endpoints, service, slices }: EndpointsMirrorInput): EndpointsMirrorPlan {
  const existing = slices.filter(
    ({ metadata }) =>
      metadata.labels?.[SLICE_MANAGED_BY_LABEL] === MIRRORER && metadata.deletionTimestamp === undefined,
  );
  const isMirrored = isForMirror(endpoints) && service !== undefined && !hasSelector(service);
  const { groups, invalid, skipped } = isMirrored ? groupsOf(endpoints) : { groups: [], invalid: 0, skipped: 0 };
  const create: EndpointSlice[] = [];
  const update: EndpointSlice[] = [];
  const kept = new Set<EndpointSlice>();
  for (const group of groups) {
    const [slice] = existing.filter(
      (one) => keyOf(one.addressType, one.ports ?? []) === keyOf(group.addressType, group.ports),
    );
    const wanted = sliceOf(endpoints, group);
    if (slice === undefined) {
      if (endpoints.metadata.deletionTimestamp === undefined) create.push(wanted);
      continue;
    }
    kept.add(slice);
    if (!isSame(slice, wanted)) {
      const { generateName: _, ...metadata } = wanted.metadata;
      update.push({ ...wanted, metadata: { ...slice.metadata, ...metadata } });
    }
  }
  const remove = existing.filter((slice) => !kept.has(slice));
  if (create.length + update.length + remove.length === 0) return { isMirrored, state: 'settled', intents: [] };
  const intent: WriteMirroredSlicesIntent = { kind: 'writeMirror', create, update, remove, invalid, skipped };
  return { isMirrored, state: 'writing', intents: [intent] };
}

function isForMirror({ metadata }: Endpoints): boolean {
  return metadata.labels?.[SKIP_MIRROR_LABEL] !== 'true' && metadata.annotations?.[LEADER] === undefined;
}

function hasSelector({ spec }: Service): boolean {
  return Object.keys(spec?.selector ?? {}).length > 0;
}

/** Groups the addresses into slices, one for each combination of ports and address family. */
function groupsOf({ subsets = [] }: Endpoints): { groups: Group[]; invalid: number; skipped: number } {
  const groups = new Map<string, Group>();
  let invalid = 0;
  let skipped = 0;
  for (const { addresses = [], notReadyAddresses = [], ports = [] } of subsets) {
    const slicePorts = ports.map(({ name = '', port, protocol = 'TCP', appProtocol }): EndpointPort => {
      return { name, port, protocol, ...(appProtocol === undefined ? {} : { appProtocol }) };
    });
    let added = 0;
    const add = (address: EndpointAddress, ready: boolean): void => {
      const addressType = isIpv4(address.ip) ? 'IPv4' : isIpv6(address.ip) ? 'IPv6' : undefined;
      if (addressType === undefined) invalid += 1;
      if (addressType === undefined || added === MIRRORED_ADDRESSES_MAX) {
        skipped += 1;
        return;
      }
      added += 1;
      const key = keyOf(addressType, slicePorts);
      const group = groups.get(key) ?? { addressType, ports: slicePorts, endpoints: new Map<string, Endpoint>() };
      groups.set(key, group);
      if (group.endpoints.size < MIRRORED_ADDRESSES_MAX) group.endpoints.set(address.ip, endpointOf(address, ready));
    };
    for (const address of addresses) add(address, true);
    for (const address of notReadyAddresses) add(address, false);
  }
  return { groups: [...groups.values()], invalid, skipped };
}

function endpointOf({ ip, hostname = '', nodeName, targetRef }: EndpointAddress, ready: boolean): Endpoint {
  return {
    addresses: [ip],
    conditions: { ready },
    ...(hostname === '' ? {} : { hostname }),
    ...(targetRef === undefined ? {} : { targetRef }),
    ...(nodeName === undefined ? {} : { nodeName }),
  };
}

function keyOf(addressType: string, ports: readonly EndpointPort[]): string {
  const parts = ports.map(({ name = '', protocol, port, appProtocol = '' }) =>
    [name, protocol, port, appProtocol].join(),
  );
  return [addressType, ...parts.toSorted()].join(' ');
}

function sliceOf(endpoints: Endpoints, { addressType, ports, endpoints: byAddress }: Group): EndpointSlice {
  const { name = '', labels, annotations = {} } = endpoints.metadata;
  const shown = Object.entries(annotations).filter(([key]) => !OWN_ANNOTATIONS.has(key));
  return buildEndpointSlice(
    { ...endpoints, apiVersion: 'v1', kind: 'Endpoints' },
    {
      labels: { ...labels, [SERVICE_NAME_LABEL]: name, [SLICE_MANAGED_BY_LABEL]: MIRRORER },
      annotations: Object.fromEntries(shown),
    },
    { addressType, endpoints: [...byAddress.values()], ports },
  );
}

function isSame(stored: EndpointSlice, wanted: EndpointSlice): boolean {
  const shown = ({ metadata, endpoints = [] }: EndpointSlice): unknown => [
    metadata.labels ?? {},
    metadata.annotations ?? {},
    Object.fromEntries(endpoints.map((endpoint) => [endpoint.addresses[0], endpoint])),
  ];
  return deepEqual(shown(stored), shown(wanted));
}
