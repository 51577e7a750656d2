/**
 * Certificates and kubeconfigs at /cluster/v1, for administrators:
 *   GET    certificates   the trust roots and the certificates of all nodes
 *   POST   certificates   {action: rotate|finish, roots: [NAME, ...]}; clusterKey counts as one. A finish with
 *                         {stolen: true} also closes all connections
 *   GET    access         the kubeconfigs and tools that were given access
 *   POST   access         {name, lifeSeconds, role, namespace}: makes a kubeconfig's certificate; without a role it may do everything
 *   DELETE access/ID      withdraws it, by its id or name
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { ACCESS_GROUP_PREFIX, parseKubeconfigRequest } from '#src/cluster/access.ts';
import { issueKubeconfigCredentials } from '#src/cluster/cluster.ts';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { encodeHex, quoteReceivedValue } from '#src/cluster/join.ts';
import { CLUSTER_KEY_NAME, KEY_ROTATION_TARGETS, type KeyRotationTarget } from '#src/cluster/own-key.ts';
import type { ClusterRecords } from '#src/cluster/records.ts';
import type { TrustRotator } from '#src/cluster/rotator.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import type { KubeconfigPermissions } from '../credentials/access-rights.ts';
import { defineClusterRoute, lastPathSegment, readJsonRequestBody } from './cluster-route.ts';

export function createCertificateRoutes(options: {
  ports: Pick<Ports, 'clock' | 'crypto' | 'random'>;
  keys: NodeKeys;
  records: ClusterRecords;
  rotator: TrustRotator;
  rights: KubeconfigPermissions;
}): NodeHttpRoute[] {
  const { ports, keys, records, rotator, rights } = options;
  const { clock, crypto } = ports;

  async function act(body: unknown): Promise<unknown> {
    const { action, roots } = parseRotation(body);
    const names = roots.filter((name) => name !== CLUSTER_KEY_NAME);
    if (action === 'rotate') await rotator.rotate(names, names.length < roots.length);
    else await rotator.finish(names, (body as { stolen?: unknown }).stolen === true);
    return await rotator.view();
  }

  async function give(body: unknown): Promise<unknown> {
    const asked = parseKubeconfigRequest(body);
    const { name, scope } = asked;
    const group = scope && `${ACCESS_GROUP_PREFIX}${name}:${encodeHex(ports.random.bytes(4))}`;
    if (scope !== undefined) await rights.check(scope);
    const at = { crypto, keys, records, nowMs: clock.wallMs() };
    const made = await issueKubeconfigCredentials(at, { ...asked, ...(group === undefined ? {} : { group }) });
    // The binding is created last, so that no permissions are granted to a certificate that was never delivered.
    if (scope !== undefined && group !== undefined) await rights.grant(scope, group);
    const { fingerprint, notAfterMs } = crypto.describeCertificate(made.certificatePem);
    return { ...made, id: fingerprint.slice(0, 8), expiresMs: notAfterMs };
  }

  async function withdraw(encoded: string): Promise<unknown> {
    const withdrawn = await records.clientCertificates.withdraw(decoded(encoded), clock.wallMs());
    await rights.revoke(withdrawn);
    return { withdrawn };
  }

  return [
    defineClusterRoute('GET certificates', 'administrator', () => rotator.view()),
    defineClusterRoute(
      'POST certificates',
      'administrator',
      async ({ request }) => await act(await readJsonRequestBody(request)),
    ),
    defineClusterRoute('GET access', 'administrator', async () => ({
      access: await records.clientCertificates.list(),
    })),
    defineClusterRoute(
      'POST access',
      'administrator',
      async ({ request }) => await give(await readJsonRequestBody(request)),
    ),
    defineClusterRoute('DELETE access/*', 'administrator', ({ path }) => withdraw(lastPathSegment(path))),
  ];
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // A name with invalid percent-encoding is used undecoded, and so will not be found.
  }
}

/** Parses the body of a certificate rotation request. @throws CLUSTER_REQUEST. */
function parseRotation(body: unknown): { action: 'rotate' | 'finish'; roots: KeyRotationTarget[] } {
  const { action, roots } = (body ?? {}) as { action?: unknown; roots?: unknown };
  if (action !== 'rotate' && action !== 'finish')
    throw new KontikiError(
      'CLUSTER_REQUEST',
      `action ${quoteReceivedValue(action)} is neither rotate nor finish`,
      'never',
    );
  const wrong = Array.isArray(roots)
    ? roots.find((name) => !KEY_ROTATION_TARGETS.includes(name as KeyRotationTarget))
    : roots;
  if (!Array.isArray(roots) || roots.length === 0 || wrong !== undefined)
    throw new KontikiError(
      'CLUSTER_REQUEST',
      `roots must be a list of ${KEY_ROTATION_TARGETS.join(', ')}; ${quoteReceivedValue(wrong)} is not`,
      'never',
    );
  if (action === 'finish' && roots.includes(CLUSTER_KEY_NAME))
    throw new KontikiError(
      'CLUSTER_REQUEST',
      `${CLUSTER_KEY_NAME} needs no --finish: the old key no longer encrypts anything`,
      'never',
    );
  return { action, roots: [...new Set(roots as KeyRotationTarget[])] };
}
