/**
 * Explains, for `kontiki why`, an object that runs in several clusters of a federation: which cluster is blocking it.
 */
import { isApiError } from '#src/api/api-error.ts';
import { findCondition, type ConditionLike, type KubeObject } from '#src/api/object.ts';
import { FEDERATION_BINDING_CURRENT_CONDITION, FEDERATION_LOCAL_SHARE_ANNOTATION } from '#src/api/well-known.ts';
import type { ExplanationSources } from './finding.ts';
import type { CauseChainExplanation, CauseChainLink, ExplainedObject, ExplainerObjectReader } from './read-objects.ts';

interface Binding extends KubeObject {
  spec: { clusters?: { name: string; replicas?: number }[] };
  status?: {
    conditions?: ConditionLike[];
    aggregatedStatus?: { clusterName: string; applied?: boolean; appliedMessage?: string; health?: string }[];
  };
}

interface Spread {
  /** The complete explanation, if the cause is in another cluster. */
  elsewhere?: CauseChainExplanation;
  /** The links of the `kontiki why` chain that come before the object's own link in this cluster. */
  chain: CauseChainLink[];
}

/**
 * Explains an object across clusters. Returns undefined if it exists only in this cluster, or if the user may not see
 * where else it runs.
 */
export async function explainFederatedObject(
  named: ExplainedObject,
  look: ExplainerObjectReader,
  sources: ExplanationSources,
): Promise<Spread | undefined> {
  const { kind, object } = named;
  const { name = '', namespace = '', annotations } = object.metadata ?? {};
  if (annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION] === undefined) return undefined;
  const binding = await bindingOf(named, look);
  if (binding === 'none') return { elsewhere: unplaced(named), chain: [] };
  if (binding === undefined) return undefined;
  const clusters = (binding.spec.clusters ?? []).map((one) => one.name).join(', ');
  const current = findCondition(binding.status?.conditions, FEDERATION_BINDING_CURRENT_CONDITION);
  const old = current?.status === 'False' ? current.message : undefined;
  const link: CauseChainLink = {
    kind: kind.kind,
    ...(namespace === '' ? {} : { namespace }),
    name,
    state: `runs in ${clusters || 'no cluster'}`,
    transitions: [],
    ...(old === undefined ? {} : { warning: old }),
  };
  const scheduled = findCondition(binding.status?.conditions, 'Scheduled');
  if (scheduled?.status === 'False') {
    const remedy = 'change the placement of its PropagationPolicy, or add capacity to the clusters';
    return {
      elsewhere: { chain: [{ ...link, waitsFor: `eligible clusters: ${scheduled.message}` }], remedy },
      chain: [],
    };
  }
  const behind = binding.status?.aggregatedStatus?.find(
    ({ applied, health }) => applied === false || health === 'Unhealthy',
  );
  if (behind === undefined) return { elsewhere: { chain: [link] }, chain: [] };
  const held = { ...link, waitsFor: `its copy in cluster ${behind.clusterName}` };
  if (behind.applied === false) {
    return { elsewhere: { chain: [{ ...held, warning: behind.appliedMessage ?? '' }] }, chain: [] };
  }
  const found = await sources.elsewhere?.(behind.clusterName, { type: typeOf(named), namespace, name });
  if (found === undefined) return { chain: [held] };
  const chain = found.chain.map((one) => ({ cluster: behind.clusterName, ...one }));
  // The diagnosis may quote a log, and was not made with this user's permissions.
  const { diagnosis: _, ...rest } = found;
  return { elsewhere: { ...rest, chain: [held, ...chain] }, chain: [] };
}

function unplaced({ kind, object }: ExplainedObject): CauseChainExplanation {
  const { name = '', namespace } = object.metadata ?? {};
  const link: CauseChainLink = {
    kind: kind.kind,
    name,
    state: 'not placed yet',
    transitions: [],
    ...(namespace === undefined ? {} : { namespace }),
    waitsFor: 'its placement: a majority of the clusters of the federation decides where it runs',
  };
  return {
    chain: [link],
    remedy: "see 'kontiki federation status', and whether its policy names an override that is missing",
  };
}

const typeOf = ({ kind }: ExplainedObject): string =>
  kind.group === '' ? kind.resource : `${kind.resource}.${kind.group}`;

/**
 * Returns the object's binding, 'none' if the object has not been placed yet, or undefined if the user may not read the
 * binding.
 */
async function bindingOf(
  { kind, object }: ExplainedObject,
  look: ExplainerObjectReader,
): Promise<Binding | 'none' | undefined> {
  const { name = '', namespace = '' } = object.metadata ?? {};
  const type = kind.namespaced ? 'resourcebindings' : 'clusterresourcebindings';
  try {
    const found = await look.find(`${type}.work.karmada.io`, `${name}-${kind.kind.toLowerCase()}`, namespace);
    return found === undefined ? 'none' : (found.object as Binding);
  } catch (error) {
    // The user may not read it, or the cluster has left its federation.
    if (isApiError(error)) return undefined;
    throw error;
  }
}
