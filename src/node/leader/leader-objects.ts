/**
 * The default objects of every cluster. The leader creates them in a new cluster, and adds those that an older cluster
 * lacks. It recreates the default namespaces and the Services `kubernetes` and `kube-dns` whenever they are deleted.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Service } from '#src/api/objects/service.ts';
import { isClusterDns } from '#src/api/well-known.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Proposer } from '#src/base/store/command.ts';
import type { ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { FRONT_PROXY_COMMON_NAME } from '#src/cluster/pki.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { publishAuthenticationConfigMap } from '#src/server/registry/auth/authentication-config.ts';
import {
  applyDefaultManifests,
  type DefaultManifests,
  defaultObjectExists,
} from '#src/server/registry/default-objects.ts';
import {
  claimHealthCheckPorts,
  createDnsService,
  createMissingObjects,
  DEFAULT_NAMESPACES,
  defaultNamespaceObjects,
  kubernetesService,
} from '#src/server/registry/first-objects.ts';
import type { QuotaStatusReconciler } from '#src/server/registry/quota-keeper.ts';
import { finishBootstrap, type NodeIdentity } from '../membership/bootstrap.ts';
import type { NodeCertificates } from '../credentials/certificates.ts';
import type { SharedApiAddress } from '../network/client-address.ts';
import { watchOmittedBuiltInCrds } from './omitted-definitions.ts';

export interface LeaderDutiesOptions {
  clientOf: (user: string, ...groups: string[]) => Client;
  cache: ServerCache;
  clock: Clock;
  log: Log;
  membership: RaftMembership;
  proposer: Proposer;
  quotas: QuotaStatusReconciler;
  disk: Disk;
  /** Registers a callback for when the certificates and trust roots in `own` change. */
  onRenewal: NodeCertificates['onRenewal'];
  own: NodeIdentity;
  clientAddress: SharedApiAddress | undefined;
  manifests: DefaultManifests;
  apiHost: string;
  apiPort: number;
  /** The port of the Service through which Pods reach the API servers. */
  servicePort: number;
}

const RETRY_MS = 200;
/**
 * The delay before checking the objects in an existing cluster, so that the writes that waited for this leader go
 * first.
 */
const LATER_MS = 1000;
const BOOTSTRAP_DEADLINE_MS = 10_000;
const DNS_SERVICE = { apiVersion: 'v1', kind: 'Service', metadata: { namespace: 'kube-system', name: 'kube-dns' } };

export interface DefaultObjectsWriter {
  /** Starts creating the default objects, immediately if the cluster is new. */
  start(): void;
  /** Publishes the trust roots after they have changed. */
  publishTrust(term: number): void;
  stop(): void;
}

/** Creates the writer of the default objects. `leading` returns the term in which this node leads. */
export function createDefaultObjectsWriter(
  options: LeaderDutiesOptions,
  admin: Client,
  leading: () => number | undefined,
): DefaultObjectsWriter {
  const { clock, own } = options;
  const log = options.log.scope('duties');
  let isBootstrapped = own.newCluster === undefined;
  /** The address of a deleted Service kube-dns, which running Pods still have in their resolv.conf. */
  let formerDnsIp: string | undefined;
  /** True if a needed object was deleted since the last pass began. */
  let isOutdated = false;
  let unwatch: (() => void)[] = [];
  const omitted = watchOmittedBuiltInCrds({ ...options, log, client: admin, leading });

  async function publish(term: number): Promise<void> {
    const { client, frontProxy, ended = [] } = own.keys.trust;
    await publishAuthenticationConfigMap(
      admin,
      { client, frontProxy, frontProxyNames: [FRONT_PROXY_COMMON_NAME], ended },
      { term },
    );
  }

  /** Creates the missing default objects. Idempotent. */
  async function ensureDefaultObjects(term: number): Promise<void> {
    // The bootstrap transaction runs only once: its record is updated afterwards, and running it again would reset that
    // record.
    const newCluster = isBootstrapped ? undefined : own.newCluster;
    if (newCluster) await options.proposer.propose([newCluster.transaction], { deadlineMs: BOOTSTRAP_DEADLINE_MS });
    const serviceCidr = own.identity.ranges.services;
    const known = [
      ...defaultNamespaceObjects(),
      kubernetesService({ serviceCidr, apiServerPort: options.servicePort }),
    ];
    const created =
      (await createMissingObjects(admin, isBootstrapped ? await missing(admin, known) : known, { term })) +
      (await applyDefaultManifests(admin, { manifests: options.manifests, isNewCluster: !isBootstrapped }, { term }));
    await publish(term);
    if (!isBootstrapped || !(await defaultObjectExists(admin, DNS_SERVICE)))
      await createDnsService(admin, { serviceCidr, clusterIp: formerDnsIp }, { term });
    await claimHealthCheckPorts(admin, { term });
    if (created > 0) log.info('created the built-in Namespaces, Services and other default objects', { created });
    if (newCluster) await finishBootstrap(options, newCluster, `${options.apiHost}:${options.apiPort}`);
    isBootstrapped = true;
  }

  /** Retries until the objects exist or this term ends. */
  const giving = createLoop({
    clock,
    pauseMs: RETRY_MS,
    async run() {
      const term = leading();
      isOutdated = false;
      if (term !== undefined) await ensureDefaultObjects(term);
      if (leading() !== undefined) omitted.start();
      if (!isOutdated) giving.stop();
    },
    failed: (error) =>
      log.warn('failed to create the built-in Namespaces, Services and other default objects; retrying', {
        error: errorMessageOf(error),
      }),
    log,
    problem: {
      part: 'default-objects',
      effect: 'Default namespaces, Services, roles or classes may be missing.',
      remedy: 'Check whether an admission webhook or policy refuses them.',
      needsLeader: true,
    },
  });

  function recreate(): void {
    isOutdated = true;
    giving.start(0);
  }

  /** The service proxy and the DNS server keep these informers running. */
  function watchNeededObjects(): (() => void)[] {
    return [
      options.cache.shared<Service>('services').onChange((type, service) => {
        if (type !== 'DELETED') return;
        const { namespace, name } = service.metadata;
        if (isClusterDns(service)) formerDnsIp = service.spec?.clusterIP;
        if (isClusterDns(service) || (namespace === 'default' && name === 'kubernetes')) recreate();
      }),
      options.cache.shared('namespaces').onChange((type, { metadata }) => {
        if (type === 'DELETED' && DEFAULT_NAMESPACES.includes(metadata?.name ?? '')) recreate();
      }),
    ];
  }

  return {
    start() {
      unwatch = watchNeededObjects();
      giving.start(isBootstrapped ? LATER_MS : 0);
    },
    publishTrust(term) {
      if (!isBootstrapped) return;
      publish(term).catch((error: unknown) => {
        if (leading() !== term) return;
        log.warn('failed to publish the client CA certificates for extension API servers; retrying', {
          error: errorMessageOf(error),
        });
        giving.start();
      });
    },
    stop() {
      for (const end of unwatch.splice(0)) end();
      giving.stop();
      omitted.stop();
    },
  };
}

async function missing(admin: Client, objects: readonly KubeObject[]): Promise<KubeObject[]> {
  const found: KubeObject[] = [];
  for (const object of objects) if (!(await defaultObjectExists(admin, object))) found.push(object);
  return found;
}
