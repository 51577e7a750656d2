/** The objects that every cluster has: the leader gives them to a new cluster, and those that an older one lacks. */
import type { KubeObject } from '#src/api/object.ts';
import { messageOf } from '#src/base/fault.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Proposer } from '#src/base/store/command.ts';
import type { Cache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { FRONT_PROXY_NAME } from '#src/cluster/pki.ts';
import type { Membership } from '#src/consensus/replica/replica.ts';
import { publishAuthentication } from '#src/server/registry/authentication-config.ts';
import { giveManifests, isThere, type Manifests } from '#src/server/registry/default-objects.ts';
import {
  applyFirstObjects,
  claimHealthCheckPorts,
  createDnsService,
  firstNamespaces,
  kubernetesService,
} from '#src/server/registry/first-objects.ts';
import type { QuotaKeeper } from '#src/server/registry/quota-keeper.ts';
import { finishBootstrap, type NodeIdentity } from './bootstrap.ts';
import type { NodeCertificates } from './certificates.ts';
import type { ClientAddress } from './client-address.ts';
import { followOmittedDefinitions } from './omitted-definitions.ts';

export interface DutiesOptions {
  clientOf: (user: string, ...groups: string[]) => Client;
  cache: Cache;
  clock: Clock;
  log: Log;
  membership: Membership;
  proposer: Proposer;
  quotas: QuotaKeeper;
  disk: Disk;
  /** Calls back when the certificates and trust roots in `own` have changed. */
  onRenewal: NodeCertificates['onRenewal'];
  own: NodeIdentity;
  clientAddress: ClientAddress | undefined;
  manifests: Manifests;
  apiHost: string;
  apiPort: number;
  /** The port of the Service at which Pods find all API servers. */
  servicePort: number;
}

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
export function createFirstObjects(
  options: DutiesOptions,
  admin: Client,
  leading: () => number | undefined,
): FirstObjects {
  const { clock, own } = options;
  const log = options.log.scope('duties');
  let isBootstrapped = own.newCluster === undefined;
  const omitted = followOmittedDefinitions({ ...options, log, client: admin, leading });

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
    if (created > 0) log.info('created the default objects', { created });
    if (newCluster) await finishBootstrap(options, newCluster, `${options.apiHost}:${options.apiPort}`);
    isBootstrapped = true;
  }

  /** Until the objects are there, or this term is over. */
  const giving = createLoop({
    clock,
    pauseMs: RETRY_MS,
    async look() {
      const term = leading();
      if (term !== undefined) await give(term);
      if (leading() !== undefined) omitted.start();
      giving.stop();
    },
    failed: (error) => log.warn('failed to create the default objects; retrying', { error: messageOf(error) }),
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
        log.warn('failed to publish the trust roots; retrying', { error: messageOf(error) });
        giving.start();
      });
    },
    stop() {
      giving.stop();
      omitted.stop();
    },
  };
}

async function missing(admin: Client, objects: readonly KubeObject[]): Promise<KubeObject[]> {
  const found: KubeObject[] = [];
  for (const object of objects) if (!(await isThere(admin, object))) found.push(object);
  return found;
}
