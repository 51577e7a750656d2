/**
 * Test fixture: the real kubectl against the API server over the real Http driver, on loopback. It uses the kubectl on
 * PATH and its siblings `kubectl.1.NN`.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createApiServer } from '#src/server/apiserver/apiserver.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createLog } from '#src/drivers/log/log.ts';
import {
  createMissingObjects,
  defaultNamespaceObjects,
  kubernetesService,
} from '#src/server/registry/first-objects.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import { memoryReplica } from './memory-replica.ts';

const SERVICE_CIDR = '10.96.0.0/16';
const COMMAND_TIMEOUT_MS = 120_000;
const MANIFESTS = new URL('../../cluster-config/manifests/', import.meta.url);

let parsed: KubeObject[] | undefined;

/**
 * Returns the default objects of built-in kinds. They are cached, because parsing their YAML took a twelfth of the time
 * of test/server/apiserver.
 */
export function manifests(): KubeObject[] {
  parsed ??= readdirSync(MANIFESTS)
    .filter((name) => name.endsWith('.yaml'))
    .sort()
    .flatMap((name) => parseAllDocuments(readFileSync(new URL(name, MANIFESTS), 'utf8')))
    .map((document) => document.toJS() as KubeObject)
    .filter(({ apiVersion = '', kind = '' }) => findKindByName(apiVersion, kind) !== undefined);
  return structuredClone(parsed);
}

export interface KubectlServer {
  /** The path of the administrator's kubeconfig. */
  readonly kubeconfig: string;
  kubectl(args: string, stdin?: string): Promise<string>;
  stop(): Promise<void>;
}

/** Starts an API server over an in-memory replica, and sets up the given kubectl with a kubeconfig for it. */
export async function startKubectlServer(binary: string, streams?: Peers): Promise<KubectlServer> {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'test', validityDays: 1 });
  const [serving, user] = await Promise.all([crypto.generateKeyPair(), crypto.generateKeyPair()]);
  const servingPem = await crypto.issueCertificate(authority, {
    publicKeyPem: serving.publicKeyPem,
    commonName: 'apiserver',
    ipAddresses: ['127.0.0.1'],
    usages: ['server'],
    validityDays: 1,
  });
  const userPem = await crypto.issueCertificate(authority, {
    publicKeyPem: user.publicKeyPem,
    commonName: 'admin',
    organizations: ['system:masters'],
    usages: ['client'],
    validityDays: 1,
  });
  const ports = { clock: createClock(), random: createRandom(), log: createLog({ level: 'error' }) };
  const registry = createRegistry({ ...ports, ...memoryReplica(), config: { serviceCidr: SERVICE_CIDR } });
  const root = registry.clientFor({ user: 'root', groups: ['system:masters'] });
  await createMissingObjects(root, [
    ...defaultNamespaceObjects(),
    ...manifests(),
    kubernetesService({ serviceCidr: SERVICE_CIDR, apiServerPort: 6443 }),
  ]);
  const version = {
    major: '1',
    minor: '36',
    gitVersion: 'v1.36.0+kontiki.0.2.0.abc1234',
    gitCommit: '',
    gitTreeState: 'clean',
    buildDate: '',
    goVersion: '',
    compiler: 'node',
    platform: '',
  };
  const server = createApiServer({
    ...ports,
    http: createHttp(),
    registry,
    ...(streams === undefined ? {} : { streams }),
    config: { serverAddress: '127.0.0.1:6443', version },
  });
  const serve = {
    listen: [{ host: '127.0.0.1', port: 0 }],
    certificatePem: servingPem,
    privateKeyPem: serving.privateKeyPem,
    clientAuthorityPem: authority.certificatePem,
  };
  const [port = 0] = (await server.start(serve)).ports;
  const home = mkdtempSync(join(tmpdir(), 'kontiki-kubectl-'));
  const base64 = (text: string): string => Buffer.from(text).toString('base64');
  const config = {
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': 'test',
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'admin' } }],
    clusters: [
      {
        name: 'test',
        cluster: {
          server: `https://127.0.0.1:${port}`,
          'certificate-authority-data': base64(authority.certificatePem),
        },
      },
    ],
    users: [
      {
        name: 'admin',
        user: { 'client-certificate-data': base64(userPem), 'client-key-data': base64(user.privateKeyPem) },
      },
    ],
  };
  writeFileSync(join(home, 'config'), JSON.stringify(config));
  return {
    kubeconfig: join(home, 'config'),
    kubectl: async (args, stdin) => await run(binary, args.split(' '), { home, stdin }),
    stop: async () => {
      await server.stop();
      rmSync(home, { recursive: true, force: true });
    },
  };
}

function run(binary: string, args: string[], with_: { home: string; stdin: string | undefined }): Promise<string> {
  return new Promise((resolve) => {
    const { PATH, GOGC, GOMEMLIMIT, GOMAXPROCS } = process.env;
    const env = { PATH, GOGC, GOMEMLIMIT, GOMAXPROCS, HOME: with_.home, KUBECONFIG: join(with_.home, 'config') };
    const child = execFile(binary, args, { env, timeout: COMMAND_TIMEOUT_MS }, (_error, stdout, stderr) => {
      resolve(stdout + stderr);
    });
    child.stdin?.end(with_.stdin ?? '');
  });
}
