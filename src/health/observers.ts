/**
 * Collects the observations for one diagnosis from kubelets, proxies and the telemetry process. Their answers are checked
 * like a stranger's. What does not answer is named, and never counts as healthy.
 */
import { isApiError } from '#src/api/api-error.ts';
import { fanOut } from '#src/base/fan-out.ts';
import { KontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { boundedListCheck, boundedMapCheck, boundedStringCheck, findInvalidField, isString } from '#src/base/shape.ts';
import { parseCompanionJson } from '#src/base/strict-json.ts';
import type { Identity } from '#src/client/client.ts';
import { isPodObservation, OBSERVE_POD_RPC, type PodObservation } from '#src/kubelet/observations.ts';
import type { IngressController } from '#src/network/ingress/ingress.ts';
import { isRouteAnswersList, ROUTE_RECORDS_MAX, type RouteAnswers } from '#src/network/ingress/recent-answers.ts';
import { withWebhookAuthorization } from '#src/server/apiserver/webhook-authorization.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { AlertView } from '#src/telemetry/api/views.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import {
  ALERTS_SOURCE,
  type FiringAlert,
  kubeletSourceOf,
  type Observations,
  proxySourceOf,
} from './why/observations.ts';
import { sitesInDoubt } from './why/site-visits.ts';

const ROUTE_ANSWERS_RPC = 'ingress.answers';
const VISIT_SOON_RPC = 'ingress.visit-soon';
const ANSWER_MS_MAX = 2000;
/** The proxy gets less time than its node, so that the node can still say that it is late. */
const PROXY_MS_MAX = 1500;
/** The most questions to kubelets for one diagnosis. */
const POD_QUESTIONS_MAX = 2000;
const ALERTS_BYTES_MAX = 4 * 1024 * 1024;
const ALERTS_PATH = '/prometheus/api/v1/alerts';
const POD_METRICS = { group: 'metrics.k8s.io', version: 'v1beta1', resource: 'pods' };

interface ObserverOptions {
  /** The links to other nodes, by node name. */
  peers: Pick<Peers, 'request' | 'onRequest'>;
  /** The names of the servers, each of which may run a proxy. */
  servers: () => string[];
  ingress: Pick<IngressController, 'query' | 'visits'> | undefined;
  /** Absent on a node without telemetry. */
  alerting?: { registry: Registry; telemetry: Pick<Telemetry, 'ask'> } | undefined;
}

/** Serves this node's share, and returns a function that begins the observations for one request of a user. */
export function createObserver(options: ObserverOptions): (identity: Identity) => Observations {
  const { peers, ingress } = options;
  peers.onRequest(ROUTE_ANSWERS_RPC, async (_from, namespace) => {
    const reply = await ingress?.query({ of: 'answers', namespace: String(namespace) }, PROXY_MS_MAX);
    return [...checkedRouteAnswers(reply ?? []), ...(ingress?.visits.reports(String(namespace)) ?? [])];
  });
  peers.onRequest(VISIT_SOON_RPC, async (_from, asked) => {
    if (findInvalidField(asked, VISIT_SOON) !== undefined) return null;
    const { namespace, names } = asked as { namespace: string; names: string[] };
    ingress?.visits.visitSoon(namespace, names);
    return null;
  });

  return (identity) => {
    const silent = new Set<string>();
    const pods = new Map<string, Promise<PodObservation>>();
    const routes = new Map<string, ReturnType<Observations['routes']>>();
    let alerts: Promise<FiringAlert[]> | undefined;

    /** Asks a node, unless it has already failed to answer during this request. */
    async function ask<T>(who: string, question: () => Promise<T>): Promise<T | undefined> {
      if (silent.has(who)) return undefined;
      return await question().catch(() => void silent.add(who));
    }

    async function observePod(node: string, request: object): Promise<PodObservation> {
      if (pods.size >= POD_QUESTIONS_MAX) silent.add(`Pods after the first ${POD_QUESTIONS_MAX}`);
      if (pods.size >= POD_QUESTIONS_MAX) return {};
      const answer = await ask(kubeletSourceOf(node), async () => {
        const reply = await peers.request(node, OBSERVE_POD_RPC, request, { timeoutMs: ANSWER_MS_MAX });
        if (isPodObservation(reply)) return reply;
        throw new KontikiError('KUBELET_OBSERVE', `the observation of node ${node} is not valid`, 'never');
      });
      return answer ?? {};
    }

    async function observeRoutes(namespace: string): ReturnType<Observations['routes']> {
      const { answers } = await fanOut(options.servers(), (node) =>
        ask(proxySourceOf(node), async () => {
          const reply = await peers.request(node, ROUTE_ANSWERS_RPC, namespace, { timeoutMs: ANSWER_MS_MAX });
          return checkedRouteAnswers(reply).map((record) => ({ ...record, node }));
        }),
      );
      const records = answers.flatMap(({ answer }) => answer ?? []);
      for (const node of new Set(records.map((record) => record.node))) {
        const names = sitesInDoubt(records, node);
        // If this is lost, the node's regular visit comes within one interval.
        if (names.length > 0)
          peers
            .request(node, VISIT_SOON_RPC, { namespace, names }, { timeoutMs: ANSWER_MS_MAX })
            .catch(() => undefined);
      }
      return { records, isComplete: answers.every(({ answer }) => answer !== undefined) };
    }

    return {
      pod({ metadata, spec }, wanted) {
        const request = { uid: metadata.uid, ...wanted };
        return pods.getOrInsertComputed(JSON.stringify(request), () => observePod(spec?.nodeName ?? '', request));
      },
      routes: (namespace) => routes.getOrInsertComputed(namespace, observeRoutes),
      alerts: () => (alerts ??= ask(ALERTS_SOURCE, () => alertsFor(identity, options)).then((found) => found ?? [])),
      unobserved: () => [...silent].toSorted(),
    };
  };
}

function checkedRouteAnswers(reply: unknown): RouteAnswers[] {
  if (isRouteAnswersList(reply)) return reply;
  throw new KontikiError('INGRESS_BAD_REPLY', "the proxy's recent answers are not valid, or are too many", 'never');
}

const VISIT_SOON = { namespace: isString, names: boundedListCheck(isString, ROUTE_RECORDS_MAX) };
const TEXTS = boundedMapCheck(boundedStringCheck(16_384), 256);
const ALERT = { labels: TEXTS, annotations: TEXTS, state: boundedStringCheck(16), activeAt: boundedStringCheck(64) };

type AlertsResponse = { data?: { alerts?: unknown }; warnings?: unknown };

/** Returns the firing alerts that the user could also get from the Prometheus API. */
async function alertsFor(identity: Identity, { alerting }: ObserverOptions): Promise<FiringAlert[]> {
  if (alerting === undefined) return [];
  const { registry, telemetry } = alerting;
  const answer = await telemetry.ask('metrics.api', { path: 'alerts', params: [] }, { timeoutMs: ANSWER_MS_MAX });
  const body = isRecord(answer) ? answer['body'] : undefined;
  const isSmall = body instanceof Uint8Array && body.length <= ALERTS_BYTES_MAX;
  const parsed = isSmall ? (parseCompanionJson(body) as AlertsResponse) : undefined;
  const all = parsed?.data?.alerts;
  if (!Array.isArray(all) || all.some((one) => findInvalidField(one, ALERT) !== undefined))
    throw new KontikiError('TELEMETRY_BAD_ANSWER', 'the list of alerts is not valid, or is too long', 'never');
  // A warning here says that a node did not answer. If that node has the rules, the list is empty whatever fires.
  if (all.length === 0 && parsed?.warnings !== undefined)
    throw new KontikiError('TELEMETRY_LOST', "the leader's node did not send its alerts", 'later');
  const firing = (all as AlertView[]).filter(({ state }) => state === 'firing').map(toFiringAlert);
  const may = (require: () => void): Promise<boolean> =>
    withWebhookAuthorization(registry, require).then(
      () => true,
      (error: unknown) => (isApiError(error) ? false : Promise.reject(error as Error)),
    );
  if (firing.length === 0 || (await may(() => registry.requirePath(identity, 'get', ALERTS_PATH)))) return firing;
  const visible: FiringAlert[] = [];
  for (const [namespace, some] of Map.groupBy(firing, ({ labels }) => labels['namespace'])) {
    const question = { identity, verb: 'get', resource: POD_METRICS, namespace, name: undefined };
    if (namespace && (await may(() => registry.requireAllowed(question)))) visible.push(...some);
  }
  return visible;
}

function toFiringAlert({ labels, annotations, activeAt }: AlertView): FiringAlert {
  const { summary, message, description } = annotations;
  const { alertname: _, ...others } = labels;
  const places = Object.entries(others).map(([name, value]) => `${name}=${value}`);
  return {
    labels,
    summary: summary ?? message ?? description ?? places.join(' '),
    ...(description !== undefined && (summary ?? message) !== undefined && { description }),
    sinceMs: Date.parse(activeAt) || 0,
  };
}
