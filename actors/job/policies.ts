/** Evaluates a Job's podFailurePolicy and successPolicy. The first matching rule decides. */
import type { Job, PodFailurePolicyOnExitCodesRequirement } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { CompletionIndexSet } from './indexes.ts';

export interface PodFailurePolicyResult {
  readonly action: string | undefined;
  /** The message with which the whole Job fails, if the matching rule fails it. */
  readonly failsJob: string | undefined;
}

const NO_RULE: PodFailurePolicyResult = { action: undefined, failsJob: undefined };

export function matchPodFailurePolicy({ spec }: Job, pod: Pod): PodFailurePolicyResult {
  const name = `${pod.metadata.namespace ?? ''}/${pod.metadata.name ?? ''}`;
  for (const [at, { action, onExitCodes, onPodConditions = [] }] of (spec?.podFailurePolicy?.rules ?? []).entries()) {
    const end = `matching ${action} rule at index ${at}`;
    if (onExitCodes !== undefined) {
      const found = containerWith(pod, onExitCodes);
      if (found === undefined) continue;
      const message = `Container ${found.name} for pod ${name} failed with exit code ${found.exitCode} ${end}`;
      return { action, failsJob: action === 'FailJob' ? message : undefined };
    }
    const condition = onPodConditions.find(({ type, status = 'True' }) =>
      pod.status?.conditions?.some((one) => one.type === type && one.status === status),
    );
    if (condition === undefined) continue;
    const message = `Pod ${name} has condition ${condition.type} ${end}`;
    return { action, failsJob: action === 'FailJob' ? message : undefined };
  }
  return NO_RULE;
}

function containerWith(
  { status }: Pod,
  { containerName, operator, values }: PodFailurePolicyOnExitCodesRequirement,
): { name: string; exitCode: number } | undefined {
  for (const { name, state } of [...(status?.containerStatuses ?? []), ...(status?.initContainerStatuses ?? [])]) {
    const exitCode = state?.terminated?.exitCode ?? 0;
    if (exitCode === 0 || (containerName !== undefined && containerName !== name)) continue;
    if (values.includes(exitCode) === (operator === 'In')) return { name, exitCode };
  }
  return undefined;
}

/** Evaluates the successPolicy. Returns a message that names the matching rule, or undefined if none matches. */
export function matchSuccessPolicy({ spec }: Job, succeeded: CompletionIndexSet): string | undefined {
  if (succeeded.count === 0) return undefined;
  for (const [at, { succeededIndexes, succeededCount }] of (spec?.successPolicy?.rules ?? []).entries()) {
    const wanted =
      succeededIndexes === undefined ? undefined : CompletionIndexSet.parse(succeededIndexes, spec?.completions ?? 0);
    if (wanted?.count === 0) continue;
    const count = wanted === undefined ? succeeded.count : wanted.countIn(succeeded);
    if (count >= (succeededCount ?? wanted?.count ?? Number.POSITIVE_INFINITY)) return `Matched rules at index ${at}`;
  }
  return undefined;
}
