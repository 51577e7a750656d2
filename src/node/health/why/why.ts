/**
 * `kontiki why`: follows the chain of what an object is waiting for down to the cause, and suggests a remedy.
 * Owns: the chain. All reads use the permissions of the requesting user.
 * Imports: std, api, registry's Client. Information from controllers, the scheduler and kubelets comes in through
 * `ExplanationSources`.
 * Read next: pods.ts, workloads.ts and other-kinds.ts (why each kind waits), finding.ts (the text for users).
 */
import { isApiError } from '#src/api/api-error.ts';
import { localClusterView } from '#src/api/local-share.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { VOLUME_SNAPSHOT_API_GROUP } from '#src/api/snapshots.ts';
import { GATEWAY_API_GROUP } from '#src/network/ingress/gateway/objects.ts';
import type { ActorReport, ExplanationSources, ObjectDiagnosis, ObjectExplainer } from './finding.ts';
import { GATEWAY_API_EXPLAINERS } from './gateways.ts';
import {
  type ActorTransitionStep,
  type CauseChainExplanation,
  type CauseChainLink,
  createExplainerObjectReader,
  type ExplainedObject,
  type ExplainerObjectReader,
} from './read-objects.ts';
import { isAffectedByNodeProblems, type NodeProblem, nodeProblemsAffecting } from './node-problems.ts';
import { explainAnyKind, OTHER_KIND_EXPLAINERS } from './other-kinds.ts';
import { explainPodState } from './pods.ts';
import { VOLUME_SNAPSHOT_EXPLAINERS } from './snapshots.ts';
import { explainFederatedObject } from './federated.ts';
import { WORKLOAD_EXPLAINERS } from './workloads.ts';

export type { ActorReport, ExplanationSources } from './finding.ts';
export type { SchedulingExplanation } from './read-objects.ts';

/** The explainers for custom resources, keyed by API group and kind. */
const CUSTOM: Readonly<Record<string, Readonly<Record<string, ObjectExplainer>>>> = {
  [GATEWAY_API_GROUP]: GATEWAY_API_EXPLAINERS,
  [VOLUME_SNAPSHOT_API_GROUP]: VOLUME_SNAPSHOT_EXPLAINERS,
};

/**
 * The maximum length of the chain. A Deployment is three steps from a StorageClass, so a much longer chain would be a
 * cycle of owners.
 */
const STEPS_MAX = 8;

/** Explains what an object is waiting for. @throws ApiError 400 for an unknown type, 404, 403. */
export async function explainWhyWaiting(
  sources: ExplanationSources,
  asked: { type: string; namespace: string; name: string },
): Promise<CauseChainExplanation> {
  const look = createExplainerObjectReader(sources.client);
  const kind = look.kind(asked.type);
  const object = await look.get(kind, asked.name, asked.namespace);
  const spread = await explainFederatedObject({ kind, object }, look, sources);
  if (spread?.elsewhere !== undefined) return spread.elsewhere;
  let named: ExplainedObject | undefined = { kind, object: localClusterView(object) };
  const chain: CauseChainLink[] = spread?.chain ?? [];
  let remedy: string | undefined;
  const seen = new Set<string>();
  let last: ExplainedObject = named;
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
  // Even if the objects look healthy, a node may have observed a real failure, so the state mentions it.
  if (end !== undefined && end.waitsFor === undefined && problems.length > 0)
    end.state = `${end.state}, but ${last.kind.kind === 'Node' ? 'it has' : 'a node reports'} a problem`;
  return { chain, ...(problems.length === 0 ? {} : { problems }), ...(remedy === undefined ? {} : { remedy }) };
}

/**
 * Returns the node problems that affect an object. A Pod depends on its own node, or on all nodes while it is
 * unscheduled; a Service or an Ingress depends on all nodes.
 */
async function problemsFor({ kind, object }: ExplainedObject, look: ExplainerObjectReader): Promise<NodeProblem[]> {
  if (kind.custom !== undefined || !isAffectedByNodeProblems(kind.kind)) return [];
  if (kind.kind === 'Node') return nodeProblemsAffecting('Node', [object as Node]);
  const own = kind.kind === 'Pod' ? (object as Pod).spec?.nodeName : undefined;
  try {
    const nodes = own ? [await look.get(look.kind('nodes'), own, '')] : await look.list('nodes', '');
    return nodeProblemsAffecting(kind.kind, nodes as Node[]);
  } catch (error) {
    if (isApiError(error, 'Forbidden') || isApiError(error, 'NotFound')) return [];
    throw error;
  }
}

async function linkOf(
  named: ExplainedObject,
  sources: ExplanationSources,
  look: ExplainerObjectReader,
): Promise<{ link: CauseChainLink; finding: ObjectDiagnosis }> {
  const { kind, object } = named;
  const { namespace = '', name = '' } = object.metadata ?? {};
  const isPod = kind.kind === 'Pod' && kind.group === '';
  const node = (object as Pod).spec?.nodeName;
  let said: ActorReport | undefined;
  if (isPod && node) said = await sources.kubelet(node, object.metadata?.uid ?? '');
  // Controllers are queried only for built-in kinds: a custom kind may also be called Deployment, and its user may not
  // be allowed to see the built-in one.
  else if (!isPod && kind.custom === undefined) said = await sources.controller({ kind: kind.kind, namespace, name });
  const finding = await findingOf(named, look, said, sources);
  const isWaiting = finding.waitsFor !== undefined;
  const warning = isWaiting && finding.next === undefined ? await look.warning(object) : undefined;
  const { state, waitsFor, placement } = finding;
  const link: CauseChainLink = {
    kind: kind.kind,
    ...(namespace === '' ? {} : { namespace }),
    name,
    state,
    ...(waitsFor === undefined ? {} : { waitsFor }),
    ...(said === undefined || said.state === '' ? {} : { actor: actorOf(said) }),
    transitions: await visibleSteps(said?.transitions ?? [], look),
    ...(placement === undefined ? {} : { placement }),
    ...(warning === undefined || mentions(waitsFor, warning) ? {} : { warning }),
  };
  return { link, finding };
}

function actorOf({
  state,
  waitsFor,
  lifecycleState,
  guards,
  actions,
}: ActorReport): NonNullable<CauseChainLink['actor']> {
  return {
    state,
    waitsFor,
    ...(lifecycleState && { lifecycleState }),
    ...(guards && { guards }),
    ...(actions && { actions }),
  };
}

async function findingOf(
  { kind, object }: ExplainedObject,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
  sources: ExplanationSources,
): Promise<ObjectDiagnosis> {
  try {
    if (kind.kind === 'Pod' && kind.group === '') return await explainPodState(object as Pod, look, said, sources);
    const explainer =
      kind.custom === undefined
        ? (WORKLOAD_EXPLAINERS[kind.kind] ?? OTHER_KIND_EXPLAINERS[kind.kind])
        : CUSTOM[kind.group]?.[kind.kind];
    return await (explainer ?? explainAnyKind)(object as never, look, said, sources);
  } catch (error) {
    if (!isApiError(error) || error.status !== 403) throw error;
    // The chain ends here, because the next objects in it are hidden from this user.
    return {
      state: said?.state ?? 'waiting',
      waitsFor: 'an object that you may not read',
      remedy: error.message,
    };
  }
}

/**
 * Returns an object's state transitions. A transition's cause is omitted if the user may not read it, or if a node of
 * an earlier release reported it without the object's name.
 */
async function visibleSteps(
  steps: readonly ActorTransitionStep[],
  look: ExplainerObjectReader,
): Promise<ActorTransitionStep[]> {
  return await Promise.all(
    steps.map(async ({ cause, about, ...step }) =>
      cause !== undefined && about !== undefined && (await look.mayGet(about)) ? { ...step, cause } : step,
    ),
  );
}

/**
 * Whether `waitsFor` already contains the warning. For example, "Error: ImagePullBackOff" adds nothing to the same text
 * with its reason.
 */
function mentions(waitsFor: string | undefined, warning: string): boolean {
  return waitsFor?.includes(warning.replace(/^Error: /, '')) === true;
}
