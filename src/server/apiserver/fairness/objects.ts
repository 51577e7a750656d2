/**
 * Applies stored FlowSchemas and PriorityLevelConfigurations. They are read from the local state, together with the built-in
 * ones that no object replaces. If their kinds are not served, only the built-in ones apply.
 */
import { findKindByResource } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { isRecord } from '#src/base/is-record.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import {
  SUGGESTED_FLOW_CONFIGURATION,
  type FlowControlConfiguration,
  type FlowSchemaRule,
  type FlowSchemaConfig,
  type PriorityLevelLimits,
  type PriorityLevel,
  type FlowSchemaResourceRule,
  type FlowSchemaSubject,
} from './configuration.ts';
import type { PriorityAndFairness } from './fairness.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

const TOO_MANY: ProblemKind = {
  part: 'api-fairness',
  effect: 'Those beyond the limit, by name, have no effect.',
  remedy: 'Delete some.',
  afterMs: 0,
};

/** The interval at which changes are applied. */
export const FLOW_CONTROL_POLL_MS = 5_000;
/** The maximum number of objects that are applied, since each level needs memory for its queues. */
export const FLOW_CONTROL_OBJECTS_MAX = 500;
/** The maximum number of queues in one level; Kubernetes' own levels have at most 128. */
const QUEUES_MAX = 1_024;
const INT32_MAX = 2 ** 31 - 1;

const SCHEMAS: ResourceRef = { group: 'flowcontrol.apiserver.k8s.io', version: 'v1', resource: 'flowschemas' };
const LEVELS: ResourceRef = { ...SCHEMAS, resource: 'prioritylevelconfigurations' };

type Loose = Record<string, unknown>;

/** Polls the objects and applies them until `stop` is called. It does nothing if their kinds are not served. */
export function pollFlowControlObjects(from: {
  client: Client;
  clock: Clock;
  log: Log;
  fairness: Pick<PriorityAndFairness, 'configure'>;
}): { stop(): void } {
  const { client, clock, fairness } = from;
  const log = from.log.scope('fairness');
  let seen = '';
  const applyStoredObjects = async (): Promise<void> => {
    const options = { resourceVersion: '0', limit: FLOW_CONTROL_OBJECTS_MAX };
    const [schemas, levels] = await Promise.all([client.list(SCHEMAS, options), client.list(LEVELS, options)]);
    const isCut = [schemas, levels].some(({ metadata }) => Boolean(metadata.continue));
    reportOrClearProblem(
      log.problems,
      TOO_MANY,
      isCut ? `there are more than ${FLOW_CONTROL_OBJECTS_MAX} FlowSchemas or PriorityLevelConfigurations` : undefined,
    );
    const marks = [...schemas.items, ...levels.items].map(({ metadata }) => metadata?.resourceVersion ?? '');
    if (marks.join() === seen) return;
    seen = marks.join();
    fairness.configure(withSuggestedFlowControlObjects(toFlowControlConfiguration(schemas.items, levels.items)));
  };
  const loop = createLoop({
    clock,
    run: applyStoredObjects,
    pauseMs: FLOW_CONTROL_POLL_MS,
    failed: (error) =>
      log.debug('failed to read the FlowSchemas and PriorityLevelConfigurations', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'api-fairness',
      effect: 'Changes of FlowSchemas and PriorityLevelConfigurations have no effect.',
      needsLeader: true,
    },
  });
  if (findKindByResource(SCHEMAS) !== undefined && findKindByResource(LEVELS) !== undefined) loop.start();
  return loop;
}

/** Converts the stored objects to a configuration, ignoring any that cannot be understood. */
export function toFlowControlConfiguration(
  schemas: readonly KubeObject[],
  levels: readonly KubeObject[],
): FlowControlConfiguration {
  return { priorityLevels: levels.map(levelOf), flowSchemas: schemas.flatMap(schemaOf) };
}

/** Adds the suggested objects that Kubernetes creates in every cluster, unless a stored object has the same name. */
export function withSuggestedFlowControlObjects(given: FlowControlConfiguration): FlowControlConfiguration {
  const missing = <T extends { name: string }>(all: readonly T[], own: readonly T[]): T[] =>
    own.filter(({ name }) => !all.some((one) => one.name === name));
  return {
    priorityLevels: [
      ...given.priorityLevels,
      ...missing(given.priorityLevels, SUGGESTED_FLOW_CONFIGURATION.priorityLevels),
    ],
    flowSchemas: [...given.flowSchemas, ...missing(given.flowSchemas, SUGGESTED_FLOW_CONFIGURATION.flowSchemas)],
  };
}

function levelOf(object: KubeObject): PriorityLevel {
  const { name = '', uid = '' } = object.metadata ?? {};
  const spec = specOf(object);
  if (spec['type'] === 'Exempt') return { name, uid };
  const limited = recordOf(spec['limited']);
  const response = recordOf(limited['limitResponse']);
  const queuing = recordOf(response['queuing']);
  const made: PriorityLevelLimits = {
    nominalConcurrencyShares: wholeOf(limited['nominalConcurrencyShares'], { fallback: 30 }),
    lendablePercent: wholeOf(limited['lendablePercent'], { fallback: 0, max: 100 }),
  };
  const borrowing = limited['borrowingLimitPercent'];
  if (typeof borrowing === 'number') made.borrowingLimitPercent = wholeOf(borrowing, { fallback: 0 });
  if (response['type'] === 'Queue') {
    made.queuing = {
      queues: wholeOf(queuing['queues'], { fallback: 64, max: QUEUES_MAX }),
      handSize: wholeOf(queuing['handSize'], { fallback: 8, max: QUEUES_MAX }),
      queueLengthLimit: wholeOf(queuing['queueLengthLimit'], { fallback: 50 }),
    };
  }
  return { name, uid, limited: made };
}

function schemaOf(object: KubeObject): FlowSchemaConfig[] {
  const { name = '', uid = '' } = object.metadata ?? {};
  const spec = specOf(object);
  const priorityLevel = recordOf(spec['priorityLevelConfiguration'])['name'];
  if (typeof priorityLevel !== 'string') return [];
  const distinguisher = recordOf(spec['distinguisherMethod'])['type'];
  return [
    {
      name,
      uid,
      priorityLevel,
      matchingPrecedence: wholeOf(spec['matchingPrecedence'], { fallback: 1000 }),
      ...(distinguisher === 'ByUser' || distinguisher === 'ByNamespace' ? { distinguisher } : {}),
      rules: listOf(spec['rules']).map(ruleOf),
    },
  ];
}

function ruleOf(rule: Loose): FlowSchemaRule {
  return {
    subjects: listOf(rule['subjects']).flatMap(subjectOf),
    resourceRules: listOf(rule['resourceRules']).map(resourceRuleOf),
    nonResourceRules: listOf(rule['nonResourceRules']).map((one) => ({
      verbs: textsOf(one['verbs']),
      nonResourceURLs: textsOf(one['nonResourceURLs']),
    })),
  };
}

/** An older release may have stored an object with fewer checks: a rule with missing fields does not match. */
function resourceRuleOf(rule: Loose): FlowSchemaResourceRule {
  return {
    verbs: textsOf(rule['verbs']),
    apiGroups: textsOf(rule['apiGroups']),
    resources: textsOf(rule['resources']),
    clusterScope: rule['clusterScope'] === true,
    namespaces: textsOf(rule['namespaces']),
  };
}

function subjectOf(subject: Loose): FlowSchemaSubject[] {
  const { kind } = subject;
  if (kind !== 'User' && kind !== 'Group' && kind !== 'ServiceAccount') return [];
  const { name, namespace } = recordOf(subject[kind === 'ServiceAccount' ? 'serviceAccount' : kind.toLowerCase()]);
  if (typeof name !== 'string') return [];
  return [{ kind, name, ...(typeof namespace === 'string' ? { namespace } : {}) }];
}

function specOf(object: KubeObject): Loose {
  return recordOf((object as { spec?: unknown }).spec);
}

function recordOf(value: unknown): Loose {
  return isRecord(value) ? (value as Loose) : {};
}

function listOf(value: unknown): Loose[] {
  return Array.isArray(value) ? value.map(recordOf) : [];
}

function textsOf(value: unknown): string[] {
  return Array.isArray(value) ? value.filter((one) => typeof one === 'string') : [];
}

/** Reads a non-negative integer, so that numbers of seats and queues are never negative or NaN. */
function wholeOf(value: unknown, { fallback, max = INT32_MAX }: { fallback: number; max?: number }): number {
  if (typeof value !== 'number' || !Number.isFinite(value)) return fallback;
  return Math.min(Math.max(0, Math.trunc(value)), max);
}
