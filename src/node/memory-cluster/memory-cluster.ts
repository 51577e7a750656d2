/**
 * A control plane for tests (`kontiki run`): a server's API server, controllers and scheduler on an in-memory store. It
 * has no consensus, disk, kubelet or network, so it starts quickly, needs no privileges, and disappears when its
 * process exits.
 * Read next: memory-replica.ts, src/cli/commands/cluster/test-cluster.ts (its process).
 */
import { CONTROLLER_NAMES, createControllers } from '#actors/controllers/controllers.ts';
import { createScheduler } from '#actors/scheduler/scheduler.ts';
import { findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { createServerCache, type ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import {
  createTrustBundle,
  FRONT_PROXY_COMMON_NAME,
  issueAdminCertificate,
  issueFrontProxyCertificate,
  issueServingCertificate,
  type LeafCertificate,
  toPublicTrustBundle,
  type TrustBundle,
} from '#src/cluster/pki.ts';
import { signCsrWithTrustRoot } from '#src/cluster/request-signer.ts';
import { routingWriteWarnings } from '#src/network/ingress/migration/write-warnings.ts';
import { createApiServer } from '#src/server/apiserver/apiserver.ts';
import { publishAuthenticationConfigMap } from '#src/server/registry/auth/authentication-config.ts';
import {
  createMissingObjects,
  defaultNamespaceObjects,
  kubernetesService,
} from '#src/server/registry/first-objects.ts';
import { createRegistry, type Registry } from '#src/server/registry/registry.ts';
import { createAggregatedApiAccess } from '../leader/aggregated-apis.ts';
import type { NodeOptions } from '../options.ts';
import { versionInfo } from '../version.ts';
import { MEMORY_REPLICA_TERM, MemoryReplica } from './memory-replica.ts';

const HOST = '127.0.0.1';
const SERVICE_CIDR = '10.96.0.0/16';
const SCHEDULER = 'scheduler';

/** The names of the controllers, and the scheduler, that a test can switch off. */
export const SWITCHABLE_CONTROLLERS: readonly string[] = [...CONTROLLER_NAMES, SCHEDULER].toSorted();

export interface MemoryClusterOptions extends Pick<NodeOptions, 'manifests' | 'describe'> {
  ports: Pick<Ports, 'clock' | 'random' | 'log' | 'crypto' | 'http'>;
  commit: string | undefined;
  /** The names from `SWITCHABLE_CONTROLLERS` that should run. */
  controllers: readonly string[];
  /** Whether the caller adds Nodes and plays their kubelets. */
  hasNodes: boolean;
}

export interface MemoryCluster {
  /** The port of the API on 127.0.0.1. */
  port: number;
  admin: LeafCertificate & { authorityPem: string };
  cache: ServerCache;
}

/** Starts an in-memory control plane. @throws those of `Http.serve`. */
export async function startMemoryCluster(options: MemoryClusterOptions): Promise<MemoryCluster> {
  const { ports, commit, describe } = options;
  const { crypto } = ports;
  const trust = await createTrustBundle(crypto);
  // The administrator's certificate is awaited later, because generating its RSA key is slow and runs in another
  // thread.
  const admin = issueAdminCertificate(crypto, trust);
  const registry = registryOf(options, trust);
  const client = clientOf(registry, 'system:apiserver', 'system:masters');
  const config = { version: versionInfo(commit), serverAddress: HOST, describe };
  const server = await createApiServer({ ...ports, registry, config }).start({
    listen: [{ host: HOST, port: 0 }],
    ...(await issueServingCertificate(crypto, trust, 'localhost', { dnsNames: [], ipAddresses: [] })),
    clientAuthorityPem: trust.client.certificatePem,
  });
  const port = server.ports[0]!;
  const known = [...defaultNamespaceObjects(), kubernetesService({ serviceCidr: SERVICE_CIDR, apiServerPort: port })];
  await createMissingObjects(client, known, { isChecked: true });
  const cache = createServerCache({ ...ports, client });
  startControllers(options, { registry, cache, trust });
  await createMissingObjects(client, (await options.manifests()).filter(isForTests), { isChecked: true });
  await publishAuthenticationConfigMap(client, {
    ...toPublicTrustBundle(trust),
    frontProxyNames: [FRONT_PROXY_COMMON_NAME],
  });
  return { port, cache, admin: { ...(await admin), authorityPem: trust.serving.certificatePem } };
}

/**
 * Whether a default object is created in a test cluster. Kontiki's own CRDs, the IngressClass and the replicated volume
 * driver are left out: they have no effect here, and would conflict with a test that brings its own, such as another
 * release of the Gateway API.
 */
function isForTests({ apiVersion = '', kind = '', metadata }: KubeObject): boolean {
  if (kind === 'StorageClass') return metadata?.name === 'local-path';
  const isLeftOut = ['Namespace', 'CustomResourceDefinition', 'IngressClass', 'CSIDriver'].includes(kind);
  return !isLeftOut && findKindByName(apiVersion, kind) !== undefined;
}

const clientOf = (registry: Registry, user: string, ...groups: string[]): Client =>
  registry.clientFor({ user, groups: [...groups, 'system:authenticated'] });

function registryOf({ ports, controllers, hasNodes }: MemoryClusterOptions, trust: TrustBundle): Registry {
  const { crypto } = ports;
  const { publicKeyPem, privateKeyPem } = trust.serviceAccount;
  const replica = new MemoryReplica(ports.clock);
  let frontProxy: Promise<LeafCertificate> | undefined;
  return createRegistry({
    ...ports,
    proposer: replica,
    reader: replica,
    tokens: {
      publicKey: crypto.describePublicKey(publicKeyPem),
      sign: (bytes) => crypto.sign(privateKeyPem, bytes),
      verify: (bytes, signature) => crypto.verifySignature(publicKeyPem, bytes, signature),
    },
    frontProxy: () => (frontProxy ??= issueFrontProxyCertificate(crypto, trust)),
    routingWarnings: routingWriteWarnings,
    // Suites of autoscalers expect the taint on their own Nodes, as in envtest. Here it holds up no Pod of anyone else.
    config: { serviceCidr: SERVICE_CIDR, taintsReadyNodes: !hasNodes && !controllers.includes(SCHEDULER) },
  });
}

function startControllers(
  { ports, controllers }: MemoryClusterOptions,
  { registry, cache, trust }: { registry: Registry; cache: ServerCache; trust: TrustBundle },
): void {
  // The controllers run as system:masters, because they start before the default roles exist, and a test may delete
  // those roles.
  const client = clientOf(registry, 'system:kube-controller-manager', 'system:masters');
  const builtIns = createControllers({
    ...ports,
    ...createAggregatedApiAccess(registry.aggregation),
    client,
    cache,
    clientOf: (name) => (controllers.includes(name) ? client : undefined),
    signRequest: (request) => signCsrWithTrustRoot(ports.crypto, () => Promise.resolve(trust), request),
    config: { rootCa: trust.serving.certificatePem },
  });
  const scheduler = controllers.includes(SCHEDULER)
    ? createScheduler({ ...ports, cache, client: clientOf(registry, 'system:kube-scheduler', 'system:masters') })
    : undefined;
  for (const part of [builtIns, scheduler, registry.quotas]) part?.start(MEMORY_REPLICA_TERM);
}
