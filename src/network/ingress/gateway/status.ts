/** Builds the status of Gateways, routes and policies. Pure. */
import type { BackendTlsPolicyState } from './backend-tls-policies.ts';
import type { GatewayRejection } from './facts.ts';
import {
  type AnyGatewayRoute,
  type BackendTlsPolicy,
  type Gateway,
  GATEWAY_API_GROUP,
  GATEWAY_CONTROLLER_NAME,
  type GatewayAddress,
  type GatewayApiCondition,
  type GatewayClass,
  gatewayObjectKey,
  type ListenerSet,
  type ListenerStatus,
  type RouteStatusEntry,
} from './objects.ts';
import { listenerClosedReason, isListenerServed, proxyPortOfListener, type GatewayListenerState } from './listeners.ts';
import type { GatewayRouteState, GatewayState, ListenerSetState } from './table.ts';
import { findCondition } from '#src/api/object.ts';

const OF_CLASS = new Set(['Accepted', 'SupportedVersion']);
const OF_GATEWAY = new Set(['Accepted', 'Programmed', 'ResolvedRefs', 'InsecureFrontendValidationMode']);
const OF_LISTENER = new Set(['Accepted', 'Programmed', 'ResolvedRefs', 'Conflicted', 'OverlappingTLSConfig']);
const OF_ROUTE = new Set(['Accepted', 'ResolvedRefs', 'PartiallyInvalid']);
const OF_POLICY = new Set(['Accepted', 'ResolvedRefs']);
/** The maximum number of entries in a policy's `status.ancestors`, across all controllers. */
const ANCESTORS_MAX = 16;

/** The addresses of a Gateway. */
export interface GatewayAddressing {
  addresses: GatewayAddress[];
  /** The reason why the Gateway has no address, or a different one than it requested. */
  problem?: GatewayRejection;
  /** Additional information for clients, such as non-default ports. */
  note?: string;
}

export function buildGatewayClassStatus(
  { metadata, spec, status }: GatewayClass,
  { features, bundle, now }: { features: { name: string }[]; bundle: string | undefined; now: string },
): NonNullable<GatewayClass['status']> {
  const { parametersRef } = spec;
  const isKnown = bundle?.startsWith('v1.') === true;
  const said = [
    unless(
      'Accepted',
      parametersRef && {
        reason: 'InvalidParameters',
        message: `parametersRef: there are no parameters of kind ${parametersRef.kind} here`,
      },
    ),
    unless(
      'SupportedVersion',
      isKnown
        ? undefined
        : { reason: 'UnsupportedVersion', message: `the definitions are of version ${bundle ?? 'unknown'}, not v1` },
    ),
  ];
  const moment = { generation: metadata.generation ?? 1, now, own: OF_CLASS };
  return { ...status, conditions: conditionsOf(status?.conditions, said, moment), supportedFeatures: features };
}

export function buildGatewayStatus(
  state: GatewayState,
  { addresses, problem, note }: GatewayAddressing,
  now: string,
): NonNullable<Gateway['status']> {
  const { gateway, refused, unresolved, listeners } = state;
  const moment = { generation: gateway.metadata.generation ?? 1, now };
  const bad = listeners.filter((one) => listenerClosedReason(one) !== undefined);
  const list = bad.map((one) => `${one.listener.name}: ${listenerClosedReason(one)?.message}`).join('; ');
  const invalid = { reason: 'ListenersNotValid', message: list };
  const accepted =
    refused !== undefined
      ? no('Accepted', refused)
      : bad.length === 0
        ? yes('Accepted')
        : bad.length < listeners.length
          ? yes('Accepted', invalid.reason, invalid.message)
          : no('Accepted', invalid);
  const unserved =
    refused ??
    (listeners.some(isListenerOpen) ? undefined : { reason: 'Invalid', message: 'no listener can be served' });
  const programmed =
    unserved !== undefined
      ? no('Programmed', { ...unserved, reason: 'Invalid' })
      : problem === undefined
        ? yes('Programmed', 'Programmed', note)
        : no('Programmed', problem);
  const open = listeners.flatMap(({ listener, unresolved: why }) =>
    why === undefined ? [] : `${listener.name} (${why.message})`,
  );
  const references =
    unresolved ??
    (open.length === 0
      ? undefined
      : { reason: 'ListenersNotResolved', message: `these listeners have unresolved references: ${open.join(', ')}` });
  const said = [accepted, programmed, unless('ResolvedRefs', references)];
  if (listeners.some(({ isInsecure }) => isInsecure === true))
    said.push(
      yes('InsecureFrontendValidationMode', 'ConfigurationChanged', 'clients are let in with any certificate, or none'),
    );
  const attached = state.sets.filter((set) => setProblem(set, refused) === undefined).length;
  return {
    ...gateway.status,
    ...(attached > 0 || gateway.status?.attachedListenerSets !== undefined ? { attachedListenerSets: attached } : {}),
    addresses,
    conditions: conditionsOf(gateway.status?.conditions, said, { ...moment, own: OF_GATEWAY }),
    listeners: listeners.map((one) => listenerStatus(one, gateway.status?.listeners, moment)),
  };
}

function setProblem(
  { isAdmitted, listeners }: ListenerSetState,
  ofGateway: GatewayRejection | undefined,
): GatewayRejection | undefined {
  if (!isAdmitted)
    return { reason: 'NotAllowed', message: 'the Gateway takes no listeners of this namespace (allowedListeners)' };
  if (ofGateway !== undefined) return { reason: 'ParentNotAccepted', message: ofGateway.message };
  if (listeners.some(isListenerOpen)) return undefined;
  return {
    reason: 'ListenersNotValid',
    message: listeners.map((one) => (listenerClosedReason(one) ?? one.unresolved)?.message).join('; '),
  };
}

const isListenerOpen = (state: GatewayListenerState): boolean =>
  isListenerServed(state) && listenerClosedReason(state) === undefined;

/** Builds the status of a ListenerSet. `ofGateway` is the reason why its whole Gateway is rejected, if it is. */
export function buildListenerSetStatus(
  state: ListenerSetState,
  ofGateway: GatewayRejection | undefined,
  now: string,
): NonNullable<ListenerSet['status']> {
  const { set, listeners } = state;
  const moment = { generation: set.metadata.generation ?? 1, now };
  const problem = setProblem(state, ofGateway);
  const programmed = problem?.reason === 'ParentNotAccepted' ? { ...problem, reason: 'ParentNotProgrammed' } : problem;
  const said = [unless('Accepted', problem), unless('Programmed', programmed)];
  return {
    ...set.status,
    conditions: conditionsOf(set.status?.conditions, said, { ...moment, own: OF_GATEWAY }),
    listeners: listeners.map((one) => listenerStatus(one, set.status?.listeners, moment)),
  };
}

function listenerStatus(
  state: GatewayListenerState,
  known: readonly ListenerStatus[] | undefined,
  moment: Moment,
): ListenerStatus {
  const { listener, kinds, isConflicted, unresolved, overlaps, routes } = state;
  const refused = listenerClosedReason(state);
  const before = known?.find(({ name }) => name === listener.name)?.conditions;
  const waiting = { reason: 'Pending', message: 'no proxy has a port for it yet' };
  const programmed =
    isListenerServed(state) && refused === undefined
      ? unless('Programmed', proxyPortOfListener(state) === undefined ? waiting : undefined)
      : no('Programmed', {
          reason: isConflicted === true ? (refused?.reason ?? 'Invalid') : 'Invalid',
          message: refused?.message ?? unresolved?.message ?? '',
        });
  const said: Said[] = [
    unless('Accepted', refused),
    programmed,
    unless('ResolvedRefs', unresolved),
    isConflicted === true && refused !== undefined
      ? { type: 'Conflicted', status: 'True', ...refused }
      : no('Conflicted', { reason: 'NoConflicts', message: '' }),
  ];
  if (overlaps !== undefined)
    said.push(
      yes('OverlappingTLSConfig', 'OverlappingHostnames', `listeners that have some of its hosts: ${overlaps}`),
    );
  return {
    name: listener.name,
    supportedKinds: refused === undefined ? kinds.map((kind) => ({ group: GATEWAY_API_GROUP, kind })) : [],
    attachedRoutes: routes.size,
    conditions: conditionsOf(before, said, { ...moment, own: OF_LISTENER }),
  };
}

/**
 * Builds a route's status entries. `state` is undefined for a route without a Gateway of this controller, whose earlier
 * status must be removed.
 */
export function buildRouteStatus(
  route: AnyGatewayRoute,
  state: GatewayRouteState | undefined,
  now: string,
): RouteStatusEntry[] {
  const before = route.status?.parents ?? [];
  const moment = { generation: route.metadata.generation ?? 1, now, own: OF_ROUTE };
  const mine = (state?.attachments ?? []).map(({ parent, refused }): RouteStatusEntry => {
    const { unresolved = [], dropped = [] } = state ?? {};
    const known = before.find(
      ({ controllerName, parentRef }) => controllerName === GATEWAY_CONTROLLER_NAME && isSameParent(parentRef, parent),
    );
    const text = dropped.join('; ');
    const isUseless =
      state?.hasUnknownFilter ?? (dropped.length > 0 && dropped.length === (route.spec.rules ?? []).length);
    const useless = isUseless ? { reason: 'UnsupportedValue', message: text } : undefined;
    const said = [unless('Accepted', refused ?? useless), unless('ResolvedRefs', unresolved[0])];
    if (dropped.length > 0 && !isUseless)
      said.push(yes('PartiallyInvalid', 'UnsupportedValue', `Dropped Rule: ${text}`));
    return {
      parentRef: parent,
      controllerName: GATEWAY_CONTROLLER_NAME,
      conditions: conditionsOf(known?.conditions, said, moment),
    };
  });
  return [...mine, ...before.filter(({ controllerName }) => controllerName !== GATEWAY_CONTROLLER_NAME)];
}

const isSameParent = (a: object, b: object): boolean =>
  ['group', 'kind', 'namespace', 'name', 'sectionName', 'port'].every(
    (field) => (a as Record<string, unknown>)[field] === (b as Record<string, unknown>)[field],
  );

export function buildTlsPolicyStatus(
  { policy, gateways, refused, unresolved }: BackendTlsPolicyState,
  now: string,
): NonNullable<NonNullable<BackendTlsPolicy['status']>['ancestors']> {
  const before = policy.status?.ancestors ?? [];
  const others = before.filter(({ controllerName }) => controllerName !== GATEWAY_CONTROLLER_NAME);
  const moment = { generation: policy.metadata.generation ?? 1, now, own: OF_POLICY };
  const said = [unless('Accepted', refused), unless('ResolvedRefs', unresolved)];
  const mine = [...gateways]
    .filter((gateway) => gateway !== '')
    .toSorted()
    .slice(0, Math.max(0, ANCESTORS_MAX - others.length))
    .map((gateway) => {
      const [namespace = '', name = ''] = gateway.split('/');
      const known = before.find(
        ({ controllerName, ancestorRef }) =>
          controllerName === GATEWAY_CONTROLLER_NAME && gatewayObjectKey({ metadata: ancestorRef }) === gateway,
      );
      return {
        ancestorRef: { group: GATEWAY_API_GROUP, kind: 'Gateway', namespace, name },
        controllerName: GATEWAY_CONTROLLER_NAME,
        conditions: conditionsOf(known?.conditions, said, moment),
      };
    });
  return [...mine, ...others];
}

/** A condition without its generation and time, which are the same for all conditions of an object. */
type Said = Pick<GatewayApiCondition, 'type' | 'status' | 'reason' | 'message'>;

/** Builds a condition with the status True. */
const yes = (type: string, reason = type, message = ''): Said => ({ type, status: 'True', reason, message });
const no = (type: string, { reason, message }: GatewayRejection): Said => ({ type, status: 'False', reason, message });
/** Builds a condition that is true unless there is a rejection. */
const unless = (type: string, refusal: GatewayRejection | undefined): Said =>
  refusal === undefined ? yes(type) : no(type, refusal);

interface Moment {
  /** The generation of the object that the conditions describe. */
  generation: number;
  /** The current time in RFC 3339 format. */
  now: string;
}

/**
 * Builds the conditions of an object. Other controllers' conditions are kept, and a transition time changes only with
 * the status. `own` has all condition types that this controller sets; any that is not in `said` is removed. Pure.
 */
function conditionsOf(
  before: readonly GatewayApiCondition[] | undefined,
  said: readonly Said[],
  { generation, now, own }: Moment & { own: ReadonlySet<string> },
): GatewayApiCondition[] {
  // Another node has already reported on a newer generation of the object.
  if (before?.some(({ type, observedGeneration = 0 }) => own.has(type) && observedGeneration > generation) === true)
    return [...before];
  const mine = said.map((one): GatewayApiCondition => {
    const known = findCondition(before, one.type);
    const isSame = known?.status === one.status && known.lastTransitionTime !== undefined;
    return { ...one, observedGeneration: generation, lastTransitionTime: (isSame && known.lastTransitionTime) || now };
  });
  return [...mine, ...(before ?? []).filter(({ type }) => !own.has(type))];
}
