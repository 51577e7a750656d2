/**
 * Reads AlertmanagerConfigs, which define the receivers of a namespace's alerts. An invalid object is ignored. An
 * unsupported receiver type disables only that receiver. Source: prometheus-operator 0.93, api reference
 * (AlertmanagerConfig, v1alpha1 and v1beta1).
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { compileRegexp } from '#src/base/re2.ts';
import { CLUSTER_SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';
import type { EventSubject } from '#src/client/event-recorder.ts';
import type { AlertInhibitRule, AlertLabelMatcher, AlertRoute, AlertRouting } from '#src/telemetry/notify/routing.ts';
import { type AlertTimeIntervalSpec, parseAlertTimeInterval } from '#src/telemetry/notify/times.ts';
import { parsePrometheusDuration } from '../durations.ts';
import { createSecretValueResolver, type ServiceAddressLookup } from './access.ts';
import { type AlertReceiverSpec, readAlertReceiver } from './alert-receivers.ts';
import type { ReadSecretOrConfigMap } from './secret-texts.ts';

interface GivenMatcher {
  name?: string;
  value?: string;
  matchType?: string;
  /** The deprecated way to request a regular expression match (`=~`). */
  regex?: boolean;
}

interface GivenRoute {
  receiver?: string;
  groupBy?: string[];
  groupWait?: string;
  groupInterval?: string;
  repeatInterval?: string;
  matchers?: GivenMatcher[];
  continue?: boolean;
  routes?: GivenRoute[];
  muteTimeIntervals?: string[];
  activeTimeIntervals?: string[];
}

interface NamedTimes {
  name?: string;
  timeIntervals?: AlertTimeIntervalSpec[];
}

export interface AlertmanagerConfig extends KubeObject {
  metadata: ObjectMeta;
  spec?: {
    route?: GivenRoute;
    receivers?: AlertReceiverSpec[];
    inhibitRules?: { sourceMatch?: GivenMatcher[]; targetMatch?: GivenMatcher[]; equal?: string[] }[];
    /** The time intervals are called `muteTimeIntervals` in v1alpha1 and `timeIntervals` in v1beta1. */
    muteTimeIntervals?: NamedTimes[];
    timeIntervals?: NamedTimes[];
  };
}

export interface AlertRoutingsResult {
  routings: AlertRouting[];
  mistakes: { config: EventSubject; why: string }[];
}

/**
 * Converts AlertmanagerConfigs into alert routings, and collects their configuration errors.
 * @throws those of `read`.
 */
export async function readAlertRoutings(
  configs: readonly AlertmanagerConfig[],
  read: ReadSecretOrConfigMap,
  addressOf: ServiceAddressLookup,
): Promise<AlertRoutingsResult> {
  const from = createSecretValueResolver(read, addressOf);
  const found: AlertRoutingsResult = { routings: [], mistakes: [] };
  for (const config of configs) {
    const subject = { ...config, apiVersion: 'monitoring.coreos.com/v1alpha1', kind: 'AlertmanagerConfig' };
    const wrong = (why: string): void => void found.mistakes.push({ config: subject, why });
    const { metadata, spec = {} } = config;
    const { namespace = '', name = '' } = metadata;
    try {
      // The receivers of a config without a route are never notified.
      if (spec.route === undefined) continue;
      const times = timesOf([...(spec.muteTimeIntervals ?? []), ...(spec.timeIntervals ?? [])]);
      const receivers: Record<string, AlertRouting['receivers'][string]> = {};
      for (const [i, receiver] of (spec.receivers ?? []).entries())
        receivers[receiver.name ?? ''] = await readAlertReceiver(receiver, {
          at: `receivers[${i}]`,
          namespace,
          from,
          wrong,
        });
      const known = { receivers: new Set(Object.keys(receivers)), times: new Set(Object.keys(times)) };
      const route = routeOf(spec.route, 'route', TOP, known);
      const inhibitions = (spec.inhibitRules ?? []).map((one, i) => inhibitionOf(one, `inhibitRules[${i}]`));
      // Only administrators write to the settings namespace, so its AlertmanagerConfigs may receive the alerts of all
      // namespaces.
      const scope = namespace === CLUSTER_SETTINGS_NAMESPACE ? {} : { namespace };
      found.routings.push({ name: `${namespace}/${name}`, ...scope, route, receivers, inhibitions, times });
    } catch (error) {
      // A missing Secret is a configuration error. A Secret that is temporarily unreadable is read again later.
      if (isApiError(error)) throw error;
      wrong(errorMessageOf(error));
    }
  }
  return found;
}

/** The fields that a route inherits from its parent. */
type Inherited = Pick<AlertRoute, 'receiver' | 'groupBy' | 'groupWaitMs' | 'groupIntervalMs' | 'repeatMs'>;
const TOP: Inherited = {
  receiver: '',
  groupBy: [],
  groupWaitMs: 30_000,
  groupIntervalMs: 5 * 60_000,
  repeatMs: 4 * 3_600_000,
};
const DEPTH_MAX = 20;

function routeOf(
  given: GivenRoute,
  at: string,
  above: Inherited,
  known: { receivers: ReadonlySet<string>; times: ReadonlySet<string> },
): AlertRoute {
  if (at.split('.').length > DEPTH_MAX) throw new Error(`${at}: more than ${DEPTH_MAX} routes inside each other`);
  const own: Inherited = {
    receiver: given.receiver || above.receiver,
    groupBy: given.groupBy?.length ? given.groupBy : above.groupBy,
    groupWaitMs: durationOf(given.groupWait, `${at}.groupWait`) ?? above.groupWaitMs,
    groupIntervalMs: durationOf(given.groupInterval, `${at}.groupInterval`) ?? above.groupIntervalMs,
    repeatMs: durationOf(given.repeatInterval, `${at}.repeatInterval`) ?? above.repeatMs,
  };
  if (!known.receivers.has(own.receiver))
    throw new Error(
      `${at}.receiver is '${own.receiver}'; it must be the name of a receiver: ${[...known.receivers].join(', ') || 'there is none'}`,
    );
  const { muteTimeIntervals: muteTimes = [], activeTimeIntervals: activeTimes = [], routes = [] } = given;
  const missing = [...muteTimes, ...activeTimes].find((name) => !known.times.has(name));
  if (missing !== undefined)
    throw new Error(`${at} names the time interval '${missing}', which the object does not have`);
  return {
    ...own,
    matchers: testsOf(given.matchers, `${at}.matchers`),
    goesOn: given.continue === true,
    routes: routes.map((one, i) => routeOf(one, `${at}.routes[${i}]`, own, known)),
    muteTimes,
    activeTimes,
  };
}

function durationOf(text: string | undefined, field: string): number | undefined {
  if (text === undefined || text === '') return undefined;
  const ms = parsePrometheusDuration(text);
  if (ms === undefined) throw new Error(`${field} is '${text}'; it must be a duration such as 5m`);
  return ms;
}

const TYPES = ['=', '!=', '=~', '!~'] as const;

const testsOf = (given: readonly GivenMatcher[] = [], field: string): AlertLabelMatcher[] =>
  given.map(({ name = '', value = '', matchType = '', regex = false }, i) => {
    const type = TYPES.find((one) => one === (matchType || (regex ? '=~' : '=')));
    if (type === undefined)
      throw new Error(`${field}[${i}].matchType is '${matchType}'; it must be one of ${TYPES.join(' ')}`);
    if (name === '') throw new Error(`${field}[${i}].name is missing; it is the name of a label`);
    try {
      if (type.endsWith('~')) compileRegexp(value);
    } catch (error) {
      throw new Error(`${field}[${i}].value is '${value.slice(0, 200)}': ${errorMessageOf(error)}`);
    }
    return { name, type, value };
  });

function inhibitionOf(
  {
    sourceMatch,
    targetMatch,
    equal = [],
  }: NonNullable<NonNullable<AlertmanagerConfig['spec']>['inhibitRules']>[number],
  at: string,
): AlertInhibitRule {
  return {
    source: testsOf(sourceMatch, `${at}.sourceMatch`),
    target: testsOf(targetMatch, `${at}.targetMatch`),
    equal,
  };
}

const timesOf = (given: readonly NamedTimes[]): AlertRouting['times'] =>
  Object.fromEntries(
    given.map(({ name = '', timeIntervals = [] }) => {
      try {
        return [name, timeIntervals.map((one) => parseAlertTimeInterval(one))];
      } catch (error) {
        throw new Error(`the time interval '${name}': ${errorMessageOf(error)}`);
      }
    }),
  );
