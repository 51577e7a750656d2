/**
 * `kontiki why`: follows what an object waits for, and what that waits for, to the cause, and suggests a remedy.
 * Owns: the chain. All reads use the rights of the user who asks.
 * Imports: std, api, registry's Client. The facts of controllers, scheduler and kubelets come in through `Sources`.
 * Read next: pods.ts, workloads.ts and others.ts (the reasons of each kind to wait), finding.ts (the text for people).
 */
import { isApiError } from '#src/api/api-error.ts';
import { asHere } from '#src/api/local-share.ts';
import { SNAPSHOT_GROUP } from '#src/api/snapshots.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import {
  createLook,
  type ActorSaid,
  type Explainer,
  type Finding,
  type Named,
  type Sources,
  type Step,
  type Look,
  type Explanation,
  type Link,
} from './finding.ts';
import {
  GROUP,
  CLASS_NAME,
  CONTROLLER,
  type AnyRoute,
  type BackendReference,
  type Condition,
  type Gateway,
  type GatewayClass,
} from '#src/network/ingress/gateway/objects.ts';
import { explainOther, OTHERS } from './others.ts';
import { explainPod } from './pods.ts';
import { SNAPSHOT_KINDS } from './snapshots.ts';
import { explainSpread } from './spread.ts';
import { WORKLOADS } from './workloads.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { isAsking } from '#src/network/ingress/acme/wanted.ts';
import { explainEmpty } from './urls.ts';
import type { Node } from '#src/api/objects/node.ts';
import { isConcerned, problemsConcerning, type NodeProblem } from './node-problems.ts';

/**
 * Explains why a Gateway or a route of Gateway API leads nowhere: its class, its own conditions, the Services and Pods behind it.
 * The leader has judged references already, so its conditions are read and not worked out again.
 */

/** By kind, in the group of Gateway API. */
const GATEWAYS: Readonly<Record<string, Explainer>> = {
  Gateway: explainGateway,
  HTTPRoute: explainRoute,
  GRPCRoute: explainRoute,
  TLSRoute: explainRoute,
  TCPRoute: explainRoute,
  UDPRoute: explainRoute,
};

async function explainGateway(gateway: Gateway, look: Look): Promise<Finding> {
  const stranger = await otherController(gateway, look);
  if (stranger !== undefined) return stranger;
  const { status, spec } = gateway;
  const uncertified = isAsking(gateway) ? certificateProblem(gateway) : undefined;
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

/** The first listener of a Gateway that has its certificates made, and has none yet. */
function certificateProblem({ status }: Gateway): Finding | undefined {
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

/** Who else serves it; undefined: it is ours. */
async function otherController({ spec }: Gateway, look: Look): Promise<Finding | undefined> {
  const name = spec.gatewayClassName;
  let found: GatewayClass | undefined;
  try {
    found = (await look.find(`gatewayclasses.${GROUP}`, name, ''))?.object as GatewayClass | undefined;
  } catch (error) {
    // Users of one namespace may not read classes: then only the name tells.
    if (!isApiError(error) || error.status !== 403) throw error;
    if (name === CLASS_NAME) return undefined;
  }
  if (found?.spec.controllerName === CONTROLLER) return undefined;
  return {
    state: 'not handled by Kontiki',
    waitsFor:
      found === undefined ? `GatewayClass ${name}` : `${found.spec.controllerName}, the controller of its class`,
    remedy: `\`gatewayClassName: ${CLASS_NAME}\` selects the built-in proxy`,
  };
}

async function explainRoute(route: AnyRoute, look: Look): Promise<Finding> {
  const { parentRefs = [] } = route.spec;
  const own = route.metadata.namespace ?? '';
  if (parentRefs.length === 0)
    return { state: 'not attached', waitsFor: 'a parent', remedy: 'name a Gateway in its `parentRefs`' };
  for (const { name, namespace = own, kind = 'Gateway' } of parentRefs) {
    const found = kind === 'Gateway' ? await look.find(`gateways.${GROUP}`, name, namespace) : undefined;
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
  for (const { name, namespace = own } of references) {
    const service = await look.find('services', name, namespace);
    const slices = await look.list<EndpointSlice>('endpointslices', namespace);
    const mine = slices.filter(({ metadata }) => metadata.labels?.[SERVICE_NAME_LABEL] === name);
    const isReady = mine.some(({ endpoints }) => endpoints?.some(({ conditions }) => conditions?.ready !== false));
    if (service !== undefined && !isReady) return await explainEmpty(service.object as Service, look);
  }
  return { state: `served by ${parentRefs.map(({ name }) => `Gateway ${name}`).join(', ')}` };
}

function problemIn(conditions: readonly Condition[] | undefined): Finding | undefined {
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

export type { ActorSaid, Placement, Sources } from './finding.ts';

/** Custom resources by group. */
const CUSTOM: Readonly<Record<string, Readonly<Record<string, Explainer>>>> = {
  [GROUP]: GATEWAYS,
  [SNAPSHOT_GROUP]: SNAPSHOT_KINDS,
};

/** A Deployment is three steps from a StorageClass; more would be a ring of owners. */
const STEPS_MAX = 8;

/** @throws ApiError 400 for a type that there is not, 404, 403. */
export async function explain(
  sources: Sources,
  asked: { type: string; namespace: string; name: string },
): Promise<Explanation> {
  const look = createLook(sources.client);
  const kind = look.kind(asked.type);
  const object = await look.get(kind, asked.name, asked.namespace);
  const spread = await explainSpread({ kind, object }, look, sources);
  if (spread?.elsewhere !== undefined) return spread.elsewhere;
  let named: Named | undefined = { kind, object: asHere(object) };
  const chain: Link[] = spread?.chain ?? [];
  let remedy: string | undefined;
  const seen = new Set<string>();
  let last: Named = named;
  while (named !== undefined && chain.length < STEPS_MAX && !seen.has(named.object.metadata?.uid ?? '')) {
    seen.add(named.object.metadata?.uid ?? '');
    const { link, finding } = await linkOf(named, sources, look);
    chain.push(link);
    remedy = finding.remedy ?? remedy;
    last = named;
    named = finding.next;
  }
  const problems = await problemsFor(last, look);
  const end = chain.at(-1);
  // The objects say what should be; the nodes have tried it.
  if (end !== undefined && end.waitsFor === undefined && problems.length > 0)
    end.state = `${end.state}, but ${last.kind.kind === 'Node' ? 'it has' : 'a node reports'} a problem`;
  return { chain, ...(problems.length === 0 ? {} : { problems }), ...(remedy === undefined ? {} : { remedy }) };
}

/** A Pod depends on its own node, or on all while it has none; a Service or an Ingress depends on all. */
async function problemsFor({ kind, object }: Named, look: Look): Promise<NodeProblem[]> {
  if (kind.custom !== undefined || !isConcerned(kind.kind)) return [];
  if (kind.kind === 'Node') return problemsConcerning('Node', [object as Node]);
  const own = kind.kind === 'Pod' ? (object as Pod).spec?.nodeName : undefined;
  try {
    const nodes = own ? [await look.get(look.kind('nodes'), own, '')] : await look.list('nodes', '');
    return problemsConcerning(kind.kind, nodes as Node[]);
  } catch (error) {
    if (isApiError(error, 'Forbidden') || isApiError(error, 'NotFound')) return [];
    throw error;
  }
}

async function linkOf(named: Named, sources: Sources, look: Look): Promise<{ link: Link; finding: Finding }> {
  const { kind, object } = named;
  const { namespace = '', name = '' } = object.metadata ?? {};
  const isPod = kind.kind === 'Pod' && kind.group === '';
  const node = (object as Pod).spec?.nodeName;
  let said: ActorSaid | undefined;
  if (isPod && node) said = await sources.kubelet(node, object.metadata?.uid ?? '');
  // A custom kind may also be called Deployment, and its user may not see the built-in one.
  else if (!isPod && kind.custom === undefined) said = await sources.controller({ kind: kind.kind, namespace, name });
  const finding = await findingOf(named, look, said, sources);
  const isWaiting = finding.waitsFor !== undefined;
  const warning = isWaiting && finding.next === undefined ? await look.warning(object) : undefined;
  const { state, waitsFor, placement } = finding;
  const link: Link = {
    kind: kind.kind,
    ...(namespace === '' ? {} : { namespace }),
    name,
    state,
    ...(waitsFor === undefined ? {} : { waitsFor }),
    ...(said === undefined || said.state === '' ? {} : { actor: { state: said.state, waitsFor: said.waitsFor } }),
    transitions: await visibleSteps(said?.transitions ?? [], look),
    ...(placement === undefined ? {} : { placement }),
    ...(warning === undefined || tellsOf(waitsFor, warning) ? {} : { warning }),
  };
  return { link, finding };
}

async function findingOf(
  { kind, object }: Named,
  look: Look,
  said: ActorSaid | undefined,
  sources: Sources,
): Promise<Finding> {
  try {
    if (kind.kind === 'Pod' && kind.group === '') return await explainPod(object as Pod, look, said, sources);
    const explainer =
      kind.custom === undefined ? (WORKLOADS[kind.kind] ?? OTHERS[kind.kind]) : CUSTOM[kind.group]?.[kind.kind];
    return await (explainer ?? explainOther)(object as never, look, said, sources);
  } catch (error) {
    if (!isApiError(error) || error.status !== 403) throw error;
    // The cause is behind objects that the user may not see.
    return {
      state: said?.state ?? 'waiting',
      waitsFor: 'an object that you may not read',
      remedy: error.message,
    };
  }
}

/**
 * The steps without causes that the user may not read, or that a node of an earlier release reported without the object's name.
 */
async function visibleSteps(steps: readonly Step[], look: Look): Promise<Step[]> {
  return await Promise.all(
    steps.map(async ({ cause, about, ...step }) =>
      cause !== undefined && about !== undefined && (await look.mayGet(about)) ? { ...step, cause } : step,
    ),
  );
}

/** "Error: ImagePullBackOff" is no news beside the same with its reason. */
function tellsOf(waitsFor: string | undefined, warning: string): boolean {
  return waitsFor?.includes(warning.replace(/^Error: /, '')) === true;
}
