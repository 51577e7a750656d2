/** The API server on a real loopback TLS port, over an in-memory replica, for tests that send raw bytes. */
import { createRandom } from '#src/drivers/random.ts';
import { createApiServer, type ApiServerOptions } from '#src/server/apiserver/apiserver.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import {
  createRegistry,
  type Registry,
  type RegistryConfig,
  type RegistryPorts,
} from '#src/server/registry/registry.ts';
import { memoryReplica, type MemoryReplica } from './memory-replica.ts';
import { TEST_VERSION } from './server-fixture.ts';

export interface RealServer {
  port: number;
  registry: Registry;
  replica: MemoryReplica;
  authorityPem: string;
  /** A client certificate in the group system:masters. */
  certificatePem: string;
  privateKeyPem: string;
  /** Issues a client certificate from the same CA that expired a moment ago. */
  issueEnded(): Promise<{ certificatePem: string; privateKeyPem: string }>;
  stop(): Promise<void>;
}

type Made = Pick<RegistryPorts, 'clock' | 'random' | 'log' | 'reader'> & { registry: Registry };

/**
 * Starts the server. `more` holds options for the registry. `extra` holds options for the server, or a function that
 * builds them from the parts created so far.
 */
export async function realServer(
  extra: Partial<ApiServerOptions> | ((made: Made) => Partial<ApiServerOptions>) = {},
  { config, ...more }: Partial<RegistryPorts> & { config?: Partial<RegistryConfig> } = {},
): Promise<RealServer> {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'test', validityDays: 1 });
  const issue = async (commonName: string, usages: ('server' | 'client')[], validityDays = 1) => {
    const keys = await crypto.generateKeyPair();
    const certificatePem = await crypto.issueCertificate(authority, {
      publicKeyPem: keys.publicKeyPem,
      commonName,
      organizations: ['system:masters'],
      ipAddresses: ['127.0.0.1'],
      usages,
      validityDays,
    });
    return { certificatePem, privateKeyPem: keys.privateKeyPem };
  };
  const ports = { clock: createClock(), random: createRandom(), log: createLog({ level: 'error' }) };
  const replica = memoryReplica();
  const registry = createRegistry({
    ...ports,
    ...replica,
    ...more,
    config: { serviceCidr: '10.96.0.0/16', ...config },
  });
  await createMissingObjects(
    registry.clientFor({ user: 'root', groups: ['system:masters'] }),
    defaultNamespaceObjects(),
  );
  const server = createApiServer({
    ...ports,
    http: createHttp(),
    registry,
    config: { serverAddress: '127.0.0.1:6443', version: TEST_VERSION },
    ...(typeof extra === 'function' ? extra({ ...ports, reader: replica.reader, registry }) : extra),
  });
  const { ports: bound } = await server.start({
    listen: [{ host: '127.0.0.1', port: 0 }],
    ...(await issue('apiserver', ['server'])),
    clientAuthorityPem: authority.certificatePem,
  });
  return {
    port: bound[0] ?? 0,
    registry,
    replica,
    authorityPem: authority.certificatePem,
    ...(await issue('admin', ['client'])),
    issueEnded: () => issue('ended', ['client'], -10 / 86_400),
    stop: () => server.stop(),
  };
}
