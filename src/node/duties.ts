/** The duties of the leader, done only while it leads: first objects, controllers, scheduler. A former leader writes nothing. */
import type { KubeObject } from '#src/api/object.ts';
import {
  createControllers,
  type ActorView,
  type Controllers,
  type ControllersSetup,
} from '#actors/controllers/controllers.ts';
import type { Clock, Timer, Log, Random } from '#src/base/ports/clock.ts';
import { NODES } from '#src/api/resources.ts';
import type { Policies } from '#src/base/ports/policies.ts';
import { writeWhole } from '#src/base/ports/whole-file.ts';
import type { Cache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { createWritePacer } from '#src/client/paced-writes.ts';
import { giveManifests, isThere, type Manifests } from '#src/server/registry/default-objects.ts';
import {
  applyFirstObjects,
  claimHealthCheckPorts,
  createDnsService,
  firstNamespaces,
  kubernetesService,
} from '#src/server/registry/first-objects.ts';
import type { QuotaKeeper } from '#src/server/registry/quota-keeper.ts';
import type { Membership, Replica } from '#src/consensus/replica/replica.ts';
import type { Proposer } from '#src/base/store/command.ts';
import {
  createScheduler,
  type PolicyFiles,
  type PolicyReport,
  type SchedulerSettings,
} from '#actors/scheduler/scheduler.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Placement } from '#src/node/health/why/why.ts';
import type { Node } from '#src/api/objects/node.ts';
import { createApiEndpointsKeeper } from './api-endpoints.ts';
import { finishBootstrap, type NodeIdentity } from './bootstrap.ts';
import type { NodeCertificates } from './certificates.ts';
import type { ClientAddress } from './client-address.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { NodeTimes } from './config.ts';
import { createLoop } from '#src/base/loop.ts';
import { FRONT_PROXY_NAME } from '#src/cluster/pki.ts';
import { publishAuthentication } from '#src/server/registry/api-services.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Sealing } from '#src/server/registry/sealing/sealing.ts';

/** The delay of the leader's duties: only the writes that have waited for this leader are urgent. */
const DUTIES_LATER_MS = 50;
/**
 * The delay before the duties end: the new leader waits for this node's vote and its disk, and writes of the old term are
 * refused anyway.
 */
const DUTIES_END_MS = 20;

interface DutiesOptions {
  checkApiService: (service: KubeObject) => Promise<string | undefined>;
  signRequest: NonNullable<ControllersSetup['signRequest']>;
  readApi: (group: string, version: string, path: string) => Promise<unknown>;
  askApi: NonNullable<ControllersSetup['askApi']>;
  callDriver: NonNullable<ControllersSetup['callDriver']>;
  /** The nodes with a whole copy of a replicated volume; undefined: it is none. */
  wholeCopies?: ControllersSetup['wholeCopies'];
  clientOf: (user: string, ...groups: string[]) => Client;
  cache: Cache;
  clock: Clock;
  random: Random;
  log: Log;
  membership: Membership;
  proposer: Proposer;
  quotas: QuotaKeeper;
  disk: Disk;
  /** Calls back when the certificates and trust roots in `own` have changed. */
  onRenewal: NodeCertificates['onRenewal'];
  own: NodeIdentity;
  times: NodeTimes;
  balancerAddresses: readonly string[];
  clientAddress: ClientAddress | undefined;
  manifests: Manifests;
  /** Returns true if this node hears the given one at the moment. */
  isHeard: (node: string) => boolean;
  apiHost: string;
  apiPort: number;
  /** The port of the Service at which Pods find all API servers. */
  servicePort: number;
  metrics?: Metrics | undefined;
  policies?: Policies | undefined;
  scheduler?: (PolicyFiles & SchedulerSettings) | undefined;
}

export interface LeaderDuties {
  start(): void;
  stop(): void;
  /** The actors of the controllers; none on followers. */
  listActors(): ActorView[];
  /** The report of the controller of an object. Only the leader has controllers. */
  viewActor: Controllers['viewActor'];
  explainPlacement: (pod: { namespace: string; name: string }) => Placement | undefined;
  /** The policies of the settings that place Pods here, or run as a shadow. */
  schedulingPolicies: () => PolicyReport[];
}

export function createLeaderDuties(options: DutiesOptions): LeaderDuties {
  const { clientOf, cache, clock, random, own, times } = options;
  const log = options.log.scope('duties');
  const paced = createWritePacer(clock);
  const controllers = createControllers({
    client: paced(clientOf('system:kube-controller-manager')),
    cache,
    clock,
    random,
    log: options.log,
    metrics: options.metrics,
    checkApiService: options.checkApiService,
    signRequest: options.signRequest,
    readApi: options.readApi,
    askApi: options.askApi,
    callDriver: options.callDriver,
    wholeCopies: options.wholeCopies,
    config: {
      nodeMonitorGraceMs: times.nodeGraceMs,
      podEvictionMs: times.podEvictionMs,
      rootCa: own.keys.trust.serving,
      balancerAddresses: options.balancerAddresses,
      isHeard: options.isHeard,
    },
  });
  const scheduler = createScheduler({
    client: paced(clientOf('system:kube-scheduler')),
    cache,
    clock,
    random,
    log: options.log,
    policies: options.policies,
    files: options.scheduler,
    settings: options.scheduler,
    wholeCopies: options.wholeCopies,
    metrics: options.metrics,
  });
  const admin = clientOf('system:apiserver', 'system:masters');
  let unsubscribe: (() => void) | undefined;
  let office: Timer | undefined;
  let leading: number | undefined;
  const nodes = cache.whole<Node>(NODES);
  const endpoints = createApiEndpointsKeeper({
    ...{ client: admin, clock, log, nodes },
    clientAddress: options.clientAddress,
    term: () => leading,
  });

  const firstObjects = createFirstObjects(options, admin, () => leading);
  options.onRenewal(({ trust }) => {
    controllers.configure({ rootCa: trust.serving });
    if (leading !== undefined) firstObjects.publishTrust(leading);
  });
  let isAtWork = false;
  function endDuties(): void {
    if (!isAtWork) return;
    isAtWork = false;
    controllers.stop();
    scheduler.stop();
    options.quotas.stop();
    endpoints.stop();
  }

  return {
    start() {
      nodes.start();
      controllers.warm();
      scheduler.warm();
      unsubscribe = options.membership.onLeadership((term) => {
        firstObjects.stop();
        office?.cancel();
        leading = term;
        if (term === undefined) {
          office = clock.after(DUTIES_END_MS, endDuties);
          return;
        }
        endDuties();
        firstObjects.start();
        office = clock.after(DUTIES_LATER_MS, () => {
          log.info('leader duties begin', { term });
          isAtWork = true;
          endpoints.start();
          controllers.start(term);
          scheduler.start(term);
          options.quotas.start(term);
        });
      });
    },
    stop() {
      unsubscribe?.();
      firstObjects.stop();
      leading = undefined;
      office?.cancel();
      endpoints.stop();
      nodes.stop();
      controllers.close();
      scheduler.close();
      options.quotas.stop();
    },
    listActors: () => controllers.listActors(),
    viewActor: (of) => controllers.viewActor(of),
    explainPlacement: (pod) => scheduler.explain(pod),
    schedulingPolicies: () => scheduler.policies(),
  };
}

// The objects that every cluster has: the leader gives them to a new cluster, and those that an older one lacks.

const RETRY_MS = 200;
/** The delay in a cluster that has its objects: the writes that have waited for this leader go first. */
const LATER_MS = 1000;
const BOOTSTRAP_DEADLINE_MS = 10_000;
const DNS_SERVICE = { apiVersion: 'v1', kind: 'Service', metadata: { namespace: 'kube-system', name: 'kube-dns' } };

export interface FirstObjects {
  /** Gives the objects, at once if the cluster is new. */
  start(): void;
  /** The trust roots have changed. */
  publishTrust(term: number): void;
  stop(): void;
}

/** `leading` returns the term in which this node leads. */
function createFirstObjects(options: DutiesOptions, admin: Client, leading: () => number | undefined): FirstObjects {
  const { clock, own } = options;
  const log = options.log.scope('duties');
  let isBootstrapped = own.newCluster === undefined;

  async function publish(term: number): Promise<void> {
    const { client, frontProxy, ended = [] } = own.keys.trust;
    await publishAuthentication(admin, { client, frontProxy, frontProxyNames: [FRONT_PROXY_NAME], ended }, { term });
  }

  /** Idempotent. */
  async function give(term: number): Promise<void> {
    // The bootstrap runs only once: its record in the data directory is kept up to date from then on, and would be set back.
    const newCluster = isBootstrapped ? undefined : own.newCluster;
    if (newCluster) await options.proposer.propose([newCluster.transaction], { deadlineMs: BOOTSTRAP_DEADLINE_MS });
    const serviceCidr = own.identity.ranges.services;
    const known = [...firstNamespaces(), kubernetesService({ serviceCidr, apiServerPort: options.servicePort })];
    const created =
      (await applyFirstObjects(admin, isBootstrapped ? await missing(admin, known) : known, { term })) +
      (await giveManifests(admin, { manifests: options.manifests, isNewCluster: !isBootstrapped }, { term }));
    await publish(term);
    if (!isBootstrapped || !(await isThere(admin, DNS_SERVICE)))
      await createDnsService(admin, { serviceCidr }, { term });
    await claimHealthCheckPorts(admin, { term });
    if (created > 0) log.info('created the objects a cluster starts with', { created });
    if (newCluster) await finishBootstrap(options, newCluster, `${options.apiHost}:${options.apiPort}`);
    isBootstrapped = true;
  }

  /** Until the objects are there, or this term is over. */
  const giving = createLoop({
    ...{ clock, pauseMs: RETRY_MS },
    async look() {
      const term = leading();
      if (term !== undefined) await give(term);
      giving.stop();
    },
    failed: (error) => log.warn('the first objects are not there yet; trying again', { error: messageOf(error) }),
    log,
    problem: {
      part: 'default-objects',
      effect: 'Default namespaces, roles or classes may be missing.',
      remedy: 'Check whether an admission webhook or policy refuses them.',
      needsLeader: true,
    },
  });

  return {
    start: () => giving.start(isBootstrapped ? LATER_MS : 0),
    publishTrust(term) {
      if (!isBootstrapped) return;
      publish(term).catch((error: unknown) => {
        if (leading() !== term) return;
        log.warn('the trust roots are not published yet; trying again', { error: messageOf(error) });
        giving.start();
      });
    },
    stop: () => giving.stop(),
  };
}

async function missing(admin: Client, objects: readonly KubeObject[]): Promise<KubeObject[]> {
  const found: KubeObject[] = [];
  for (const object of objects) if (!(await isThere(admin, object))) found.push(object);
  return found;
}

const LOOK_MS = 2000;
/** A file with the index up to which this disk was cleaned, so that a node that was away or stopped in the middle does it later. */
const CLEANED = 'cleaned';
const CLEANED_BYTES_MAX = 32;

export interface SealingWork {
  start(): void;
  stop(): void;
}

/**
 * The work around encrypted objects (registry/sealing): the leader gives them their form, and each node removes logs and snapshots
 * that have an older one.
 */
export function createSealingWork(options: {
  sealing: Pick<Sealing, 'keeper' | 'cleanIndex'>;
  replica: Replica;
  disk: Disk;
  clock: Clock;
  log: Log;
}): SealingWork {
  const { sealing, replica, disk, clock } = options;
  const log = options.log.scope('sealing');
  let unsubscribe: (() => void) | undefined;
  let cleaned: number | undefined;

  async function look(): Promise<void> {
    const wanted = sealing.cleanIndex();
    cleaned ??= await readCleaned(disk);
    if (wanted <= cleaned || !(await replica.state.purge())) return;
    await writeWhole(disk, CLEANED, `${wanted}\n`);
    cleaned = wanted;
    log.info('older logs and snapshots are removed from this disk', { index: wanted });
  }

  const loop = createLoop({
    ...{ clock, look, pauseMs: LOOK_MS },
    failed: (error) => log.warn('older logs are not removed yet', { why: messageOf(error) }),
    log,
    problem: {
      part: 'encryption',
      effect: 'Old logs and snapshots with unencrypted Secrets stay on this disk.',
      remedy: 'Check the free space and the permissions of the data directory.',
    },
  });
  return {
    start() {
      unsubscribe = replica.members.onLeadership((term) => {
        if (term === undefined) sealing.keeper.stop();
        else sealing.keeper.start(term);
      });
      loop.start();
    },
    stop() {
      loop.stop();
      unsubscribe?.();
      sealing.keeper.stop();
    },
  };
}

async function readCleaned(disk: Disk): Promise<number> {
  if (!(await disk.exists(CLEANED))) return 0;
  const file = await disk.open(CLEANED);
  try {
    const index = Number(new TextDecoder().decode(await file.read(0, CLEANED_BYTES_MAX)));
    // To clean once more costs a snapshot.
    return Number.isSafeInteger(index) ? index : 0;
  } finally {
    await file.close();
  }
}
