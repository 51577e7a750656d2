/**
 * The servers in the simulation of website monitoring. These parts are real: the routing table, the schedule and
 * verdicts of synthetic requests ("visits"), the proxies' records of visitors, their collection, the health evaluation,
 * the incidents, the outbox and the wording. The sockets, the store of the history and the elections are models.
 */
import type { Ingress } from '#src/api/objects/networking.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { DASHBOARD_SERVER_IDENTITY } from '#src/health/server-identity.ts';
import { OBSERVE_POD_RPC } from '#src/kubelet/observations.ts';
import type { SimNodeClock, SimWorld } from '#src/sim/clock.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng } from '#src/sim/random.ts';
import { RoutingTableChangeTracker } from '#src/network/ingress/pending-changes.ts';
import { RouteObservations } from '#src/network/ingress/process/route-observations.ts';
import { CLIENT_GAVE_UP } from '#src/network/ingress/recent-answers.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { browseSite, GUARDED_BY_PROXY } from '#src/network/ingress/visits/browse.ts';
import { createSiteVisitor } from '#src/network/ingress/visits/schedule.ts';
import { VISIT_DEADLINE_MS, type VisitOrder } from '#src/network/ingress/visits/visits.ts';
import { createNotificationWatch, type Survey } from '#src/health/notifications/notifications.ts';
import type { NotificationHistory } from '#src/health/notifications/store.ts';
import { surveyWithJudge } from '#src/health/notifications/survey.ts';
import { createObserver } from '#src/health/observers.ts';
import type { Observations } from '#src/health/why/observations.ts';
import { createClientOfRecordedObjects } from '#src/health/why/recording.ts';
import { diagnoseAllObjects } from '#src/health/why/survey.ts';
import { formatMessageText } from '#src/telemetry/notify/services/message.ts';
import { createNotificationOutboxes } from '#src/telemetry/notify/services/outbox.ts';
import { validateNotificationSettings } from '#src/telemetry/notify/services/receivers.ts';
import {
  SIM_SITE_PASSWORD,
  SIM_SITE_SERVERS,
  type SimApplications,
  type SimSite,
  type SimSiteAnswer,
} from './applications.ts';
import type { PlantedVisitsBug } from './planted-bugs.ts';

const VISITOR_PATIENCE_MS = 20_000;
const SETTINGS = validateNotificationSettings({
  receivers: [{ name: 'ops', type: 'webhook', url: 'http://127.0.0.1/' }],
});
const WHOLE_TEXT = { most: Infinity, sizeOf: () => 0 };
const LOG = { lines: [`error: cannot log in with ${SIM_SITE_PASSWORD}`] };

interface Server {
  clock: SimNodeClock;
  handlers: Map<string, Parameters<Peers['onRequest']>[1]>;
  observations: RouteObservations;
  tableChanged: () => void;
  leadershipChanged: () => void;
}

export class SimSiteServers {
  leader: string | undefined = 'n1';
  readonly #world: SimWorld;
  readonly #model: SimApplications;
  readonly #bug: PlantedVisitsBug;
  readonly #receive: (text: string) => void;
  readonly #servers = new Map<string, Server>();
  /** The usual answers on each server's disk. */
  readonly #files = new Map<string, string>();
  readonly #table = new RoutingTableChangeTracker();
  readonly #prng = createPrng(1);
  #endpoints = '';
  #term = 1;
  #turn = 0;
  #history = JSON.stringify({ incidents: [], logs: {} });

  constructor(given: {
    world: SimWorld;
    model: SimApplications;
    bug: PlantedVisitsBug;
    receive: (text: string) => void;
  }) {
    this.#world = given.world;
    this.#model = given.model;
    this.#bug = given.bug;
    this.#receive = given.receive;
  }

  get running(): string[] {
    return [...this.#servers.keys()];
  }

  elect(name: string | undefined): void {
    this.leader = name;
    this.#term += 1;
    for (const server of this.#servers.values()) server.leadershipChanged();
  }

  /** Ends a server's processes, with all that they remember. */
  kill(name: string): void {
    this.#servers.get(name)?.clock.revoke();
    this.#servers.delete(name);
    for (const site of this.#model.sites) site.servedMs = 0;
  }

  start(name: string): void {
    const clock = this.#world.clock();
    const table = this.#table;
    const visits = createSiteVisitor({
      clock,
      log: createSimLog(clock),
      file: {
        read: () => Promise.resolve(this.#files.get(name)),
        write: (text) => Promise.resolve(void this.#files.set(name, text)),
      },
      nodeName: name,
      table: { routes: () => table.all('routes'), listeners: () => [], pool: (id) => table.pool(id) },
      visit: (order) => this.#visit(order, clock),
    });
    const server: Server = {
      clock,
      handlers: new Map([[OBSERVE_POD_RPC, (_from, asked) => Promise.resolve('log' in (asked as object) ? LOG : {})]]),
      observations: new RouteObservations(),
      tableChanged: () => visits.changed(),
      leadershipChanged: () => undefined,
    };
    this.#servers.set(name, server);
    const observe = createObserver({
      peers: {
        onRequest: (method, handle) => void server.handlers.set(method, handle),
        request: (to, method, payload) =>
          this.#servers.get(to)?.handlers.get(method)?.(name, payload) ??
          Promise.reject(new KontikiError('WIRE_UNREACHABLE', `${to} is down`, 'later')),
      },
      servers: () => SIM_SITE_SERVERS,
      ingress: {
        visits,
        query: (query) =>
          Promise.resolve(
            query.of === 'answers' && server.observations.list(table.all('routes'), query.namespace, clock.wallMs()),
          ),
      },
    });
    this.#watch(name, server, () => this.#survey(observe(DASHBOARD_SERVER_IDENTITY), clock.wallMs()));
    visits.changed();
  }

  #watch(name: string, server: Server, survey: () => Promise<Survey>): void {
    const { clock } = server;
    const ports = { clock, log: createSimLog(clock), nodeName: name };
    const { questions } = createNotificationOutboxes({
      ...ports,
      deliver: ({ message }) => Promise.resolve(this.#receive(formatMessageText(message, name, WHOLE_TEXT))),
    });
    createNotificationWatch({
      ...ports,
      store: {
        settings: () => Promise.resolve(SETTINGS),
        history: () => Promise.resolve(JSON.parse(this.#history) as NotificationHistory),
        saveHistory: (history) =>
          Promise.resolve(void (this.#history = JSON.stringify(this.#bug.history?.(history) ?? history))),
      },
      ask: async (question, body) => await questions[question]?.(body),
      standing: () => (this.leader === name ? { term: this.#term } : {}),
      isLeaderKnownElsewhere: () => Promise.resolve(this.leader !== undefined),
      onLeadership(handle) {
        server.leadershipChanged = handle;
        return () => undefined;
      },
      cluster: () => ({ name: 'simulated', dashboard: 'https://192.0.2.1/ui/' }),
      survey,
    }).start();
  }

  async #survey(observe: Observations, nowMs: number): Promise<Survey> {
    const bug = this.#bug;
    const unasked = (): Promise<undefined> => Promise.resolve(undefined);
    const routes: Observations['routes'] = async (namespace) => {
      const found = await observe.routes(namespace);
      return { ...found, records: bug.records?.(found.records) ?? found.records };
    };
    const client = createClientOfRecordedObjects(this.#model.objects());
    const sources = {
      client,
      nowMs,
      observe: { ...observe, routes },
      controller: unasked,
      kubelet: unasked,
      placement: unasked,
    };
    const survey = await surveyWithJudge({
      async diagnose(onSite) {
        const diagnoses = await diagnoseAllObjects(sources, { namespace: '', onSite });
        return { diagnoses: diagnoses.map((one) => bug.diagnosis?.(one) ?? one), unobserved: observe.unobserved() };
      },
      alerts: () => Promise.resolve([]),
    });
    return bug.survey?.(survey) ?? survey;
  }

  /** Builds the routing table again if Pods have come or gone. All servers share it. */
  followEndpoints(): void {
    const model = this.#model;
    const endpoints = model.sites
      .map(({ pods }) => pods.flatMap((pod) => (model.isReady(pod) ? pod.ip : [])))
      .join(';');
    if (endpoints === this.#endpoints) return;
    this.#endpoints = endpoints;
    const objects = model.objects();
    const within = <T>(resource: string, namespace: string): T[] =>
      (objects[resource] ?? []).filter(({ metadata }) => metadata?.namespace === namespace) as T[];
    const { table } = buildRoutingTable({
      ingresses: objects['ingresses'] as Ingress[],
      classes: [],
      service: (namespace) => within<Service>('services', namespace)[0],
      slices: (namespace) => within<EndpointSlice>('endpointslices', namespace),
      secret: () => undefined,
    });
    for (const route of table.routes) this.#table.put('ingresses', 'routes', route.host, route);
    for (const [id, pool] of Object.entries(table.pools)) this.#table.put('ingresses', 'pools', id, pool);
    for (const server of this.#servers.values()) server.tableChanged();
  }

  async #visit(order: VisitOrder, clock: SimNodeClock): Promise<unknown> {
    const site = this.#model.sites.find(({ name }) => name === order.namespace)!;
    const response: SimSiteAnswer = site.isGuarded
      ? { status: 403, endpoint: '', why: GUARDED_BY_PROXY }
      : this.#model.answer(site, { path: '/', turn: this.#turn++, endpoint: order.endpoint });
    const durationMs = response.status === 0 || response.isStalled ? VISIT_DEADLINE_MS : 20;
    await pause(clock, durationMs);
    return { ...(await browseSite(order, () => Promise.resolve(response))), durationMs };
  }

  /** A visitor asks any server for a page. `usual` is the status of that page while the site works. */
  request(site: SimSite, target: string, usual = 200): void {
    // In strict turns, three servers would each get only one of three pages.
    const draw = (): number => this.#prng.uint32();
    const { clock, observations } = [...this.#servers.values()][draw() % this.#servers.size]!;
    const answer = this.#model.answer(site, { path: target, turn: draw() });
    const status =
      answer.status === 0 ? CLIENT_GAVE_UP : answer.status === 200 && !answer.isStalled ? usual : answer.status;
    const durationMs = answer.status === 0 || answer.isStalled ? VISITOR_PATIENCE_MS : 0;
    const route = Iterator.from(this.#table.all('routes')).find(({ host }) => host === site.host);
    const note = (): void =>
      observations.note(
        {
          ...answer,
          status,
          route,
          durationMs,
          bytesIn: 0,
          ...(answer.isStalled && { unfinished: 'stalled' }),
          request: { method: 'GET', target, length: 0 },
        },
        clock.wallMs(),
      );
    if (durationMs === 0) note();
    else clock.after(durationMs, note);
  }
}
