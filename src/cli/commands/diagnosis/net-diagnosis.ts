/** Adds the diagnosis of `kontiki why` to a verdict of `kontiki net why`, which by itself knows only what is configured. */
import { formatTime } from '#src/api/object.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { ObjectIssue } from '#src/health/answers/answers.ts';
import { formatDiagnosisHeadline, formatUnobserved } from '#src/health/why/print.ts';
import type { CauseChainExplanation } from '#src/health/why/read-objects.ts';
import type { ApiGetter } from './net-clusterset.ts';

export interface DiagnosedVerdict {
  passes: boolean;
  steps: string[];
  decides: string;
  diagnosis?: ObjectIssue;
}

/** The query of /cluster/v1/why. */
export type WhyQuery = Record<'type' | 'namespace' | 'name', string> &
  Partial<Record<'port' | 'host' | 'path', string>>;

/** `isDecisive` says whether a failure of the object also fails this request. */
export async function withDiagnosis(
  verdict: DiagnosedVerdict,
  query: WhyQuery,
  { get, isDecisive }: { get: ApiGetter; isDecisive: (diagnosis: ObjectIssue) => boolean },
): Promise<DiagnosedVerdict> {
  const { passes, decides } = verdict;
  let explanation: CauseChainExplanation;
  try {
    explanation = (await get(`/cluster/v1/why?${new URLSearchParams(query).toString()}`)) as CauseChainExplanation;
  } catch (error) {
    if (!isKontikiError(error, 'CLI_REFUSED')) throw error;
    return { passes, decides, steps: [...verdict.steps, `nothing was observed: ${error.message}`] };
  }
  const { chain, diagnosis, unobserved = [] } = explanation;
  const { state, evidence = [] } = chain[0] ?? { state: 'unknown' };
  const steps = [...verdict.steps, ...(unobserved.length === 0 ? [] : [formatUnobserved(unobserved)])];
  if (diagnosis === undefined) {
    const seen = evidence.map(({ atMs, text }) => `; ${text} at ${formatTime(atMs)}`).join('');
    // That a Pod is ready says nothing about its port.
    const isTelling = passes && query.type !== 'pods';
    return { passes, decides, steps: isTelling ? [...steps, `observed: ${state}${seen}`] : steps };
  }
  steps.push(formatDiagnosisHeadline(diagnosis));
  for (const { atMs, text } of diagnosis.evidence ?? []) steps.push(`observed: ${text} at ${formatTime(atMs)}`);
  if (diagnosis.remedy !== undefined) steps.push(`Suggested fix: ${diagnosis.remedy}`);
  const fails = passes && diagnosis.severity === 'bad' && isDecisive(diagnosis);
  return { passes: passes && !fails, steps, decides: fails ? diagnosis.reason : decides, diagnosis };
}

/**
 * Returns a getter that answers a list of all namespaces with those of `namespaces`, if the user may list no more. A
 * resource without namespaces is then empty. `narrowed` collects the resources that were narrowed.
 */
export function narrowingGetter(get: ApiGetter, namespaces: readonly string[], narrowed: Set<string>): ApiGetter {
  return async (path) => {
    try {
      return await get(path);
    } catch (error) {
      const [, prefix, resource = ''] = /^(\/api\/v1|\/apis\/[^/]+\/[^/]+)\/([a-z]+)$/.exec(path) ?? [];
      if (prefix === undefined || !isKontikiError(error, 'CLI_REFUSED')) throw error;
      if (CLUSTER_SCOPED.includes(resource)) {
        narrowed.add(resource);
        const own = namespaces.map((name) => ({ metadata: { name, labels: { 'kubernetes.io/metadata.name': name } } }));
        return { items: resource === 'namespaces' ? own : [] };
      }
      const lists = await Promise.all(namespaces.map((name) => get(`${prefix}/namespaces/${name}/${resource}`)));
      narrowed.add(resource);
      return { items: lists.flatMap((list) => (list as { items: unknown[] }).items) };
    }
  };
}

const CLUSTER_SCOPED = ['nodes', 'namespaces', 'ingressclasses', 'gatewayclasses'];
