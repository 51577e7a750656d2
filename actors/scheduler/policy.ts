/**
 * Scheduling policies: user-written placement rules that extend or replace the built-in ones. See docs/reference/runtimes.md.
 * `compilePolicy` validates a module's export and turns it into a scheduler profile.
 */
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { formatUserValue } from '#src/base/shape.ts';
import type { SchedulerPlugin, SchedulerProfile } from './framework.ts';
import type { PodInfo } from './pod-info.ts';
import { DEFAULT_PROFILE, PROFILES } from './profiles.ts';

/** A node with its Pods. CPU is in millicores, memory in bytes. A policy must not change it. */
export interface PolicyNode {
  readonly name: string;
  readonly node: Node;
  readonly labels: Readonly<Record<string, string>>;
  readonly allocatable: Readonly<Record<string, number>>;
  /** The sum of the requests of the node's Pods; 0 for a resource that the node offers and no Pod requests. */
  readonly used: Readonly<Record<string, number>>;
  readonly pods: readonly { readonly pod: Pod; readonly requests: Readonly<Record<string, number>> }[];
}

export interface PolicyPod {
  readonly pod: Pod;
  /** Has only the resources that the Pod requests. */
  readonly requests: Readonly<Record<string, number>>;
}

export interface PolicyFilter {
  name: string;
  /**
   * Returns the reason why the node cannot run the Pod, or undefined if it can. The text follows a node count in the
   * FailedScheduling message.
   */
  refuse(pod: PolicyPod, node: PolicyNode): string | undefined;
}

export interface PolicyScore {
  name: string;
  /** The weight of the score; 1 if absent. Built-in scores have weights of 1 to 3. */
  weight?: number;
  /** Returns a score from 0 to 100; higher is better. */
  score(pod: PolicyPod, node: PolicyNode): number;
  /**
   * Set this if the score depends only on the node and on the Pod's node requirements. The score is then cached until
   * the node changes, which makes scoring thousands of nodes fast.
   */
  remembered?: boolean;
}

export interface SchedulingPolicy {
  name: string;
  /** The spec.schedulerName of the Pods that the policy places; `default-scheduler` if absent. */
  schedulerName?: string;
  /** The policy's own filters. A filter with the same name as a built-in filter replaces that filter. */
  filters?: readonly PolicyFilter[];
  scores?: readonly PolicyScore[];
  /**
   * The names of built-in filters and scores to disable. 'scores' disables all scores, and '*' all filters and scores.
   */
  without?: string | readonly string[];
  /**
   * Chooses one of the feasible nodes by name, replacing all scores. It receives all feasible nodes, however large the
   * cluster is.
   */
  choose?(pod: PolicyPod, fits: readonly PolicyNode[]): string;
}

const MEMBERS = ['name', 'schedulerName', 'filters', 'scores', 'without', 'choose'];
const WEIGHT_MAX = 100;

function wrong(where: string, value: unknown, want: string): KontikiError {
  // Suppress the rejection of this unused promise.
  if (value instanceof Promise) value.catch(() => undefined);
  const actual = value === undefined ? 'missing' : formatUserValue(value);
  return new KontikiError('POLICY_INVALID', `the policy's '${where}' is ${actual}; it must be ${want}`, 'never');
}

/**
 * Validates a policy module's export and builds a profile from it.
 * @throws KontikiError POLICY_INVALID, naming the member, its value and the expected value.
 */
export function compilePolicy(exported: unknown): SchedulerProfile {
  if (typeof exported !== 'object' || exported === null) throw wrong('default export', exported, 'an object');
  const given = exported as Record<string, unknown>;
  for (const member of Object.keys(given)) {
    if (!MEMBERS.includes(member)) throw wrong(member, given[member], `left out; there are ${MEMBERS.join(', ')}`);
  }
  const name = textOf(given['name'], 'name');
  const schedulerName =
    given['schedulerName'] === undefined ? DEFAULT_PROFILE : textOf(given['schedulerName'], 'schedulerName');
  const filters = listOf(given['filters'], 'filters').map((one, at) => filterOf(one, `filters[${at}]`));
  const scores = listOf(given['scores'], 'scores').map((one, at) => scoreOf(one, `scores[${at}]`));
  const base = PROFILES.find((profile) => profile.name === schedulerName) ?? PROFILES[0];
  const builtIn = new Set(
    (base?.filters ?? []).concat((base?.scores ?? []).map(({ plugin }) => plugin)).map((one) => one.name),
  );
  const dropped = typeof given['without'] === 'string' ? [given['without']] : given['without'];
  const without = listOf(dropped, 'without').map((one, at) => {
    if (one !== '*' && one !== 'scores' && !builtIn.has(one as string))
      throw wrong(`without[${at}]`, one, `'*', 'scores' or one of ${[...builtIn].join(', ')}`);
    return one as string;
  });
  const isKept = (plugin: SchedulerPlugin, own: readonly { name: string }[]) =>
    !without.includes('*') && !without.includes(plugin.name) && !own.some((one) => one.name === plugin.name);
  const { choose } = given;
  if (choose !== undefined && typeof choose !== 'function') throw wrong('choose', choose, 'a function');
  const ownScores = choose === undefined ? scores : [chosen(name, choose as NonNullable<SchedulingPolicy['choose']>)];
  return {
    name: schedulerName,
    ...(choose === undefined ? {} : { percentageOfNodesToScore: 100 }),
    filters: [...(base?.filters ?? []).filter((one) => isKept(one, filters)), ...filters],
    scores: [
      ...(choose === undefined && !without.includes('scores') ? (base?.scores ?? []) : []).filter(({ plugin }) =>
        isKept(
          plugin,
          scores.map((one) => one.plugin),
        ),
      ),
      ...ownScores,
    ],
  };
}

function textOf(value: unknown, where: string): string {
  if (typeof value !== 'string' || value === '') throw wrong(where, value, 'text');
  return value;
}

function listOf(value: unknown, where: string): unknown[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) throw wrong(where, value, 'a list');
  return value as unknown[];
}

function memberOf(value: unknown, where: string, method: string): Record<string, unknown> {
  if (typeof value !== 'object' || value === null) throw wrong(where, value, `an object with name and ${method}`);
  const given = value as Record<string, unknown>;
  textOf(given['name'], `${where}.name`);
  if (typeof given[method] !== 'function') throw wrong(`${where}.${method}`, given[method], 'a function');
  return given;
}

/**
 * Wraps the exception of a rule in a KontikiError with the rule's name and source location. The Pod is left out, because
 * thousands may get the same error.
 */
function thrown(where: string, name: string, error: unknown): KontikiError {
  // The URL of a reloaded module has a query string, which is dropped.
  const place =
    error instanceof Error ? /([^\s(/\\]+\.[cm]?[jt]s)(?:\?\S*?)?(:\d+:\d+)/.exec(error.stack ?? '') : undefined;
  const at = place ? ` at ${place[1]}${place[2]}` : '';
  return new KontikiError(
    'POLICY_FAILED',
    `the policy's '${where}' (${name}) threw${at}: ${errorMessageOf(error)}`,
    'never',
    error,
  );
}

function filterOf(value: unknown, where: string): SchedulerPlugin {
  const rule = memberOf(value, where, 'refuse') as unknown as PolicyFilter;
  return {
    name: rule.name,
    filter: (pod: PodInfo) => ({
      refuse(node) {
        let reason: unknown;
        try {
          reason = rule.refuse(pod, node);
        } catch (error) {
          throw thrown(`${where}.refuse`, rule.name, error);
        }
        if (reason === undefined) return undefined;
        if (typeof reason !== 'string' || reason === '')
          throw wrong(`${where}.refuse(…)`, reason, 'a reason in words, or undefined');
        return { reasons: [reason], unresolvable: false };
      },
    }),
  };
}

function scoreOf(value: unknown, where: string): SchedulerProfile['scores'][number] {
  const rule = memberOf(value, where, 'score') as unknown as PolicyScore;
  const weight: unknown = rule.weight ?? 1;
  if (typeof weight !== 'number' || !(weight > 0 && weight <= WEIGHT_MAX))
    throw wrong(`${where}.weight`, weight, `a number above 0, at most ${WEIGHT_MAX}`);
  const remembered: unknown = rule.remembered ?? false;
  if (typeof remembered !== 'boolean') throw wrong(`${where}.remembered`, remembered, 'true or false');
  return {
    weight,
    plugin: {
      name: rule.name,
      ...(remembered ? { remembered: ['score'] } : {}),
      score: (pod: PodInfo) => ({
        score(node) {
          let points: unknown;
          try {
            points = rule.score(pod, node);
            if (Number.isNaN(points)) points = rule.score(withZeroRequests(pod, node), node);
          } catch (error) {
            throw thrown(`${where}.score`, rule.name, error);
          }
          if (typeof points !== 'number' || !(points >= 0 && points <= 100))
            throw wrong(`${where}.score(…)`, points, 'a number from 0 to 100');
          return points;
        },
      }),
    },
  };
}

/**
 * Returns the Pod with a request of 0 for each resource of the node that it does not request. A score sees this only after
 * its arithmetic on a missing request gave NaN, because a policy may have a default of its own: `requests.cpu ?? 100`.
 */
function withZeroRequests(pod: PolicyPod, { allocatable }: PolicyNode): PolicyPod {
  const zeros = Object.fromEntries(Object.keys(allocatable).map((resource) => [resource, 0]));
  return { ...pod, requests: { ...zeros, ...pod.requests } };
}

function chosen(name: string, choose: NonNullable<SchedulingPolicy['choose']>): SchedulerProfile['scores'][number] {
  return {
    weight: 1,
    plugin: {
      name,
      score(pod, _snapshot, fits) {
        let node: unknown;
        try {
          node = choose(pod, fits);
        } catch (error) {
          throw thrown('choose', name, error);
        }
        if (!fits.some((one) => one.name === node))
          throw wrong('choose(…)', node, 'the name of one of the nodes it was given');
        return { score: (one) => (one.name === node ? 100 : 0) };
      },
    },
  };
}
