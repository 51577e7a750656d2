/**
 * Explains why a Gateway or a Gateway API route serves no traffic, by checking its class, its conditions, and the
 * Services and Pods behind it. The leader has already resolved the references, so its conditions are read instead of
 * being computed again.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { requestsAcmeCertificate } from '#src/network/ingress/acme/wanted.ts';
import {
  type AnyGatewayRoute,
  type BackendReference,
  type Gateway,
  GATEWAY_API_GROUP,
  GATEWAY_CLASS_NAME,
  GATEWAY_CONTROLLER_NAME,
  type GatewayApiCondition,
  type GatewayClass,
} from '#src/network/ingress/gateway/objects.ts';
import type { ObjectDiagnosis, ObjectExplainer } from './finding.ts';
import { explainBlockingPolicies, explainServiceWithoutPods } from './ingresses.ts';
import type { ExplainerObjectReader } from './read-objects.ts';

/** The explainers for the Gateway API group, keyed by kind. */
export const GATEWAY_API_EXPLAINERS: Readonly<Record<string, ObjectExplainer>> = {
  Gateway: explainGateway,
  HTTPRoute: explainRoute,
  GRPCRoute: explainRoute,
  TLSRoute: explainRoute,
  TCPRoute: explainRoute,
  UDPRoute: explainRoute,
};

async function explainGateway(gateway: Gateway, look: ExplainerObjectReader): Promise<ObjectDiagnosis> {
  const stranger = await otherController(gateway, look);
  if (stranger !== undefined) return stranger;
  const { status, spec } = gateway;
  const uncertified = requestsAcmeCertificate(gateway) ? certificateProblem(gateway) : undefined;
  if (uncertified !== undefined) return uncertified;
  const problem = problemIn(status?.conditions);
  if (problem !== undefined) return problem;
  for (const { name, conditions } of status?.listeners ?? []) {
    const found = problemIn(conditions);
    if (found !== undefined) return { ...found, state: `listener ${name} is ${found.state}` };
  }
  const note = status?.conditions?.find(({ type }) => type === 'Programmed')?.message;
  const places = (status?.addresses ?? []).map(({ value }) => value).join(', ');
  const served = `served at ${places}${note ? `, ${note}` : ''}`;
  if ((status?.listeners ?? []).some(({ attachedRoutes }) => attachedRoutes > 0)) return { state: served };
  const kinds = spec.listeners.some(({ protocol }) => protocol === 'TLS') ? 'a route' : 'an HTTPRoute or GRPCRoute';
  return {
    state: `${served}, and answers 404`,
    waitsFor: `${kinds} with it in parentRefs`,
    remedy: `create one with \`parentRefs: [{ name: ${gateway.metadata.name} }]\``,
  };
}

/** Explains the first Gateway listener whose certificate is to be issued automatically but does not exist yet. */
function certificateProblem({ status }: Gateway): ObjectDiagnosis | undefined {
  for (const { name, conditions } of status?.listeners ?? []) {
    const found = conditions.find(({ reason }) => reason === 'InvalidCertificateRef');
    if (found !== undefined)
      return {
        state: `listener ${name} has no certificate`,
        waitsFor: `a certificate authority: ${found.message}`,
        remedy: '`kubectl describe gateway` shows the progress',
      };
  }
  return undefined;
}

/** Returns an explanation if another controller is responsible for the Gateway; undefined if Kontiki is. */
async function otherController({ spec }: Gateway, look: ExplainerObjectReader): Promise<ObjectDiagnosis | undefined> {
  const name = spec.gatewayClassName;
  let found: GatewayClass | undefined;
  try {
    found = (await look.find(`gatewayclasses.${GATEWAY_API_GROUP}`, name, ''))?.object as GatewayClass | undefined;
  } catch (error) {
    // A user limited to one namespace may not read GatewayClasses; then only the class name is known.
    if (!isApiError(error) || error.status !== 403) throw error;
    if (name === GATEWAY_CLASS_NAME) return undefined;
  }
  if (found?.spec.controllerName === GATEWAY_CONTROLLER_NAME) return undefined;
  return {
    state: 'not handled by Kontiki',
    waitsFor:
      found === undefined ? `GatewayClass ${name}` : `${found.spec.controllerName}, the controller of its class`,
    remedy: `\`gatewayClassName: ${GATEWAY_CLASS_NAME}\` selects the built-in proxy`,
  };
}

async function explainRoute(route: AnyGatewayRoute, look: ExplainerObjectReader): Promise<ObjectDiagnosis> {
  const { parentRefs = [] } = route.spec;
  const own = route.metadata.namespace ?? '';
  if (parentRefs.length === 0)
    return { state: 'not attached', waitsFor: 'a parent', remedy: 'name a Gateway in its `parentRefs`' };
  for (const { name, namespace = own, kind = 'Gateway' } of parentRefs) {
    const found = kind === 'Gateway' ? await look.find(`gateways.${GATEWAY_API_GROUP}`, name, namespace) : undefined;
    if (kind === 'Gateway' && found === undefined)
      return { state: 'not attached', waitsFor: `Gateway ${namespace}/${name}, which does not exist` };
    const gateway = found?.object as Gateway | undefined;
    const isServed = gateway?.status?.conditions?.some(
      ({ type, status }) => type === 'Programmed' && status === 'True',
    );
    if (found !== undefined && isServed !== true)
      return { state: 'not served', waitsFor: `Gateway ${namespace}/${name}`, next: found };
  }
  for (const { conditions } of route.status?.parents ?? []) {
    const problem = problemIn(conditions);
    if (problem !== undefined) return problem;
  }
  if ((route.status?.parents ?? []).length === 0) return { state: 'new', waitsFor: 'a controller to accept it' };
  const rules = route.spec.rules ?? [];
  const references = rules.flatMap((rule): BackendReference[] => rule.backendRefs ?? []);
  let unchecked = '';
  for (const { name, namespace = own, port } of references) {
    const service = await look.find('services', name, namespace);
    const slices = await look.list<EndpointSlice>('endpointslices', namespace);
    const mine = slices.filter(({ metadata }) => metadata.labels?.[SERVICE_NAME_LABEL] === name);
    const isReady = mine.some(({ endpoints }) => endpoints?.some(({ conditions }) => conditions?.ready !== false));
    if (service !== undefined && !isReady) return await explainServiceWithoutPods(service.object as Service, look);
    const portName = (service?.object as Service | undefined)?.spec?.ports?.find((one) => one.port === port)?.name;
    const blocked = await explainBlockingPolicies(namespace, endpointsAt(mine, portName), look);
    if (typeof blocked === 'object') return blocked;
    unchecked = blocked ?? unchecked;
  }
  return { state: `served by ${parentRefs.map(({ name }) => `Gateway ${name}`).join(', ')}${unchecked}` };
}

/** Returns the endpoints of a Service's TCP port. */
function endpointsAt(slices: readonly EndpointSlice[], portName = ''): { host: string; port: number }[] {
  return slices.flatMap(({ ports, endpoints }) => {
    const port = ports?.find(({ name = '', protocol = 'TCP' }) => name === portName && protocol === 'TCP')?.port;
    return port === undefined
      ? []
      : (endpoints ?? []).flatMap(({ addresses }) => addresses.map((host) => ({ host, port })));
  });
}

function problemIn(conditions: readonly GatewayApiCondition[] | undefined): ObjectDiagnosis | undefined {
  const bad = (conditions ?? []).filter(
    ({ type, status }) => status !== 'True' && ['Accepted', 'Programmed', 'ResolvedRefs'].includes(type),
  );
  const [first] = bad;
  const partly = conditions?.find(({ type, status }) => type === 'PartiallyInvalid' && status === 'True');
  const found = first ?? partly;
  if (found === undefined) return undefined;
  if (found.status === 'Unknown') return { state: 'new', waitsFor: 'a controller to accept it' };
  return {
    state: found.type === 'Accepted' ? 'not accepted' : found === partly ? 'partly served' : 'not fully served',
    waitsFor: `a correction: ${found.message}`,
    remedy: 'correct it with `kubectl edit`',
  };
}
