/**
 * The model of the monitored websites in the simulation of health monitoring: three nodes, and sites with their Pods.
 * It stands in for controllers, kubelets and programs, and knows the ground truth that the monitoring must find out:
 * the share of visitors whose requests succeed.
 */
import type { KubeObject } from '#src/api/object.ts';
import { DEPLOYMENT_REVISION_ANNOTATION, SERVICE_NAME_LABEL } from '#src/api/well-known.ts';

export const SIM_SITE_SERVERS = ['n1', 'n2', 'n3'];
/** It is in the engine's errors, in log lines and in visitors' paths. */
export const SIM_SITE_PASSWORD = 'correct-horse-42';
/** As by default: when a silent node is marked, and when its Pods are replaced. */
const NODE_GRACE_MS = 40_000;
const EVICTION_MS = NODE_GRACE_MS + 300_000;
/** In this time each proxy has served each page. */
const LEARNING_MS = 300_000;

/** What the home page gives whatever ails the program, if it does not share the fate of the other pages; and what visitors ask for. */
export const SIM_SITE_SHAPES = {
  shop: { home: undefined, wanted: ['/', '/cart', `/reset/${SIM_SITE_PASSWORD}`] },
  api: { home: 404, wanted: ['/graphql'] },
  'single sign-on': { home: 302, wanted: ['/inbox', '/calendar'] },
  'cached home page': { home: 200, wanted: ['/', '/api/cart', '/api/user'] },
  'socket server': { home: 500, wanted: ['/socket'] },
} as const;

/** The status 0 is no answer. */
const ILL_ANSWERS = {
  errs: { status: 500 },
  hangs: { status: 0 },
  stalls: { status: 200, isStalled: true },
  refuses: { status: 404 },
} as const;

export interface SimSiteAnswer {
  status: number;
  endpoint: string;
  why?: string;
  /** The page begins, and never ends. */
  isStalled?: true;
}

export interface SimSiteSpec {
  /** By default `shop`. */
  shape?: keyof typeof SIM_SITE_SHAPES | undefined;
  replicas: number;
  /** Its rollouts stop the old Pods first. */
  isRecreated: boolean;
  hasVisitors: boolean;
  /** It admits only some addresses, so visits do not reach its Pods. */
  isGuarded: boolean;
}

export interface SimSiteNode {
  name: string;
  downSinceMs?: number | undefined;
  isCordoned: boolean;
}

interface Version {
  number: number;
  startMs: number;
  cannotStart: boolean;
}

export interface SimSitePod {
  name: string;
  ip: string;
  node: SimSiteNode;
  version: Version;
  createdMs: number;
  /** When its container last began to start. */
  startedMs: number;
  /** It errs by itself, as when its own disk is full. */
  isBad?: boolean;
}

export interface SimSite extends SimSiteSpec {
  /** Also its namespace. */
  name: string;
  host: string;
  version: Version;
  pods: SimSitePod[];
  /** How long visitors have got their pages since a proxy last lost its memory. */
  servedMs: number;
  /** What every Pod does with every request, whatever its version, as when their database has trouble. */
  illness?: keyof typeof ILL_ANSWERS | undefined;
}

export const shapeOfSimSite = ({ shape = 'shop' }: SimSiteSpec) => SIM_SITE_SHAPES[shape];

/** Visits can never see these sites work, so their visitors stay. */
export const simSiteHasVisitors = (site: SimSiteSpec): boolean =>
  site.hasVisitors || site.isGuarded || site.shape === 'socket server';

export class SimApplications {
  readonly nodes: SimSiteNode[] = SIM_SITE_SERVERS.map((name) => ({ name, isCordoned: false }));
  readonly sites: SimSite[];
  readonly #nowMs: () => number;
  #podCount = 0;

  /** `nowMs` is the wall clock. */
  constructor(specs: readonly SimSiteSpec[], nowMs: () => number) {
    this.#nowMs = nowMs;
    this.sites = specs.map((spec, at) => {
      const name = `site-${at + 1}`;
      return {
        ...spec,
        name,
        host: `${name}.example`,
        version: { number: 1, startMs: 5000, cannotStart: false },
        pods: [],
        servedMs: 0,
      };
    });
  }

  rollOut(site: SimSite, version: Omit<Version, 'number'>): void {
    site.version = { ...version, number: site.version.number + 1 };
  }

  startNode(node: SimSiteNode): void {
    if (node.downSinceMs === undefined) return;
    node.downSinceMs = undefined;
    for (const pod of this.sites.flatMap(({ pods }) => pods)) if (pod.node === node) pod.startedMs = this.#nowMs();
  }

  /** One round of the controllers. */
  reconcile(): void {
    for (const site of this.sites) {
      site.pods = site.pods.filter(({ node }) => !node.isCordoned && this.#silentMs(node) < EVICTION_MS);
      const current = site.pods.filter(({ version }) => version === site.version);
      const isDone = current.length === site.replicas && current.every((pod) => this.isReady(pod));
      site.pods = site.pods.filter(
        (pod) => current.includes(pod) || (!isDone && !site.isRecreated && !pod.version.cannotStart),
      );
      for (let count = current.length; count < site.replicas; count += 1) site.pods.push(this.#createPod(site));
    }
  }

  #createPod({ name, version }: SimSite): SimSitePod {
    const fit = this.nodes.filter((node) => !node.isCordoned && node.downSinceMs === undefined);
    const number = (this.#podCount += 1);
    const nowMs = this.#nowMs();
    const ip = `10.0.${Math.floor(number / 250)}.${(number % 250) + 1}`;
    return {
      name: `${name}-${number}`,
      ip,
      node: fit[number % fit.length]!,
      version,
      createdMs: nowMs,
      startedMs: nowMs,
    };
  }

  #silentMs({ downSinceMs }: SimSiteNode): number {
    return downSinceMs === undefined ? 0 : this.#nowMs() - downSinceMs;
  }

  isNodeReady(node: SimSiteNode): boolean {
    return this.#silentMs(node) < NODE_GRACE_MS;
  }

  /** As the API has it, which learns of a lost node only after the grace period. */
  isReady({ version, node, startedMs }: SimSitePod): boolean {
    const seenMs = node.downSinceMs ?? this.#nowMs();
    return !version.cannotStart && seenMs >= startedMs + version.startMs && this.isNodeReady(node);
  }

  /** Returns what a request gets, from the Pod at `endpoint` or whose `turn` it is. A proxy tries another Pod if it cannot connect. */
  answer(site: SimSite, asked: { path: string; turn: number; endpoint?: string | undefined }): SimSiteAnswer {
    const ready = site.pods.filter((pod) => this.isReady(pod));
    const alive = ready.filter(({ node }) => node.downSinceMs === undefined);
    const pod = alive.find(({ ip }) => asked.endpoint === `${ip}:80`) ?? alive[asked.turn % alive.length];
    if (ready[0] === undefined) return { status: 503, endpoint: '', why: 'no Pod is ready' };
    if (pod === undefined) return { status: 502, endpoint: `${ready[0].ip}:80`, why: 'connect EHOSTUNREACH' };
    const endpoint = `${pod.ip}:80`;
    const { home } = shapeOfSimSite(site);
    // A program that has lost its files has no login either, but a home page can outlive them.
    const isRefusing = site.illness === 'refuses' && home === 302;
    if (asked.path === '/' && home !== undefined && !isRefusing) return { status: home, endpoint };
    const illness = site.illness ?? (pod.isBad === true ? 'errs' : undefined);
    return { ...(illness === undefined ? { status: 200 } : ILL_ANSWERS[illness]), endpoint };
  }

  /** The share of visitors who would get their page now. */
  servedShare(site: SimSite): number {
    const answers = shapeOfSimSite(site).wanted.flatMap((path) =>
      Array.from({ length: site.pods.length + 1 }, (_, turn) => this.answer(site, { path, turn })),
    );
    return answers.filter(({ status, isStalled }) => status === 200 && !isStalled).length / answers.length;
  }

  /** Whether any request that is made would show a failure. Without visitors, those are only requests for the home page. */
  showsFailure(site: SimSite): boolean {
    const { home } = shapeOfSimSite(site);
    // A 404 for a page that no proxy has seen work looks like that of a scan.
    const isLikeScan = site.illness === 'refuses' && site.servedMs < LEARNING_MS;
    if (isLikeScan && site.isGuarded) return false;
    if ((simSiteHasVisitors(site) && !isLikeScan) || home === undefined) return this.servedShare(site) < 1;
    return this.answer(site, { path: '/', turn: 0 }).status !== home;
  }

  /** The API's objects, by resource. */
  objects(): Record<string, KubeObject[]> {
    const nodes = this.nodes.map((node) => ({
      metadata: { name: node.name },
      spec: { unschedulable: node.isCordoned },
      status: {
        conditions: [
          readyCondition(this.isNodeReady(node) ? 'True' : 'Unknown', (node.downSinceMs ?? 0) + NODE_GRACE_MS),
        ],
      },
    }));
    const all: Record<string, KubeObject[]> = { nodes };
    for (const site of this.sites)
      for (const [resource, objects] of Object.entries({ ...this.#workloadOf(site), ...this.#networkOf(site) }))
        (all[resource] ??= []).push(...objects);
    return all;
  }

  #workloadOf(site: SimSite): Record<string, KubeObject[]> {
    const { name, replicas, pods, version } = site;
    const readyOf = (some: readonly SimSitePod[]): number => some.filter((pod) => this.isReady(pod)).length;
    const spec = {
      replicas,
      selector: { matchLabels: { app: name } },
      template: { metadata: { labels: { app: name } } },
    };
    const updatedReplicas = pods.filter((pod) => pod.version === version).length;
    const deployment = {
      metadata: metadataOf(site, 'web'),
      spec,
      status: { replicas: pods.length, updatedReplicas, availableReplicas: readyOf(pods) },
    };
    const replicasets = [...Map.groupBy(pods, (pod) => pod.version.number)].map(([number, own]) => ({
      metadata: {
        ...metadataOf(site, `web-${number}`, ['Deployment', 'web']),
        annotations: { [DEPLOYMENT_REVISION_ANNOTATION]: String(number) },
      },
      spec: { ...spec, replicas: own.length },
      status: { replicas: own.length, availableReplicas: readyOf(own) },
    }));
    return { deployments: [deployment], replicasets, pods: pods.map((pod) => this.#podOf(site, pod)) };
  }

  #podOf(site: SimSite, pod: SimSitePod): KubeObject {
    const { version, node, startedMs } = pod;
    const ready = this.isReady(pod);
    const message = `exec: "serve --password ${SIM_SITE_PASSWORD}": executable file not found in $PATH`;
    const states = version.cannotStart
      ? {
          state: { waiting: { reason: 'CrashLoopBackOff' } },
          lastState: { terminated: { exitCode: 128, reason: 'StartError', message } },
        }
      : { state: { running: { startedAt: timeOf(startedMs) } } };
    const startupProbe = { tcpSocket: { port: 80 }, periodSeconds: 10, failureThreshold: 60 };
    const object = {
      metadata: {
        ...metadataOf(site, pod.name, ['ReplicaSet', `web-${version.number}`]),
        creationTimestamp: timeOf(pod.createdMs),
      },
      spec: { nodeName: node.name, restartPolicy: 'Always', containers: [{ name: 'web', startupProbe }] },
      status: {
        phase: 'Running',
        podIP: pod.ip,
        conditions: [readyCondition(ready ? 'True' : 'False', startedMs + (ready ? version.startMs : 0))],
        containerStatuses: [{ name: 'web', image: 'web', ready, started: ready, restartCount: 0, ...states }],
      },
    };
    return object;
  }

  #networkOf(site: SimSite): Record<string, KubeObject[]> {
    const metadata = metadataOf(site, 'web');
    const ports = [{ port: 80, protocol: 'TCP' }];
    const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name: 'web', port: { number: 80 } } } }];
    const annotations: Record<string, string> = site.isGuarded
      ? { 'nginx.ingress.kubernetes.io/allowlist-source-range': '198.51.100.0/24' }
      : {};
    const service = { metadata, spec: { selector: { app: site.name }, ports } };
    const slice = {
      metadata: { ...metadata, labels: { [SERVICE_NAME_LABEL]: 'web' } },
      addressType: 'IPv4',
      ports,
      endpoints: site.pods.filter((pod) => this.isReady(pod)).map(({ ip }) => ({ addresses: [ip] })),
    };
    const ingress = {
      metadata: { ...metadata, annotations },
      spec: { ingressClassName: 'kontiki', rules: [{ host: site.host, http: { paths } }] },
      status: { loadBalancer: { ingress: [{ ip: '192.0.2.1' }] } },
    };
    return { services: [service], endpointslices: [slice], ingresses: [ingress] };
  }
}

/** The API has whole seconds. */
const timeOf = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19)}Z`;

const readyCondition = (status: string, sinceMs: number) => ({
  type: 'Ready',
  status,
  lastTransitionTime: timeOf(sinceMs),
});

function metadataOf({ name: namespace }: SimSite, name: string, owner?: readonly [kind: string, name: string]) {
  const ownerReferences = owner
    ? [{ apiVersion: 'apps/v1', kind: owner[0], name: owner[1], uid: `${namespace}/${owner[1]}`, controller: true }]
    : [];
  return {
    namespace,
    name,
    uid: `${namespace}/${name}`,
    creationTimestamp: timeOf(0),
    labels: { app: namespace },
    ownerReferences,
  };
}
