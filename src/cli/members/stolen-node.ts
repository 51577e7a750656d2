/**
 * `kontiki member remove NAME --stolen`: removes a node, and replaces every key that its disk holds or can decrypt.
 *
 * The command keeps no state, and every run replaces all keys once more. It cannot take over a rotation that is under
 * way, because the stolen disk may have those keys too, so it finishes that one first. An interrupted run is therefore
 * completed by repeating it.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { hasHttpStatus } from '#src/base/http-errors.ts';
import type { ClientCertificateView } from '#src/cluster/access.ts';
import { KEY_ROTATION_TARGETS } from '#src/cluster/own-key.ts';
import { TRUST_BUNDLE_ENTRY_NAMES } from '#src/cluster/pki.ts';
import type { CertificatesView, TrustRootStatus } from '#src/cluster/rotator.ts';
import type { JoinTokenView } from '#src/cluster/tokens.ts';
import type { EncryptionReport } from '#src/server/registry/encryption/orders.ts';
import { promptForConfirmation } from '../prompt.ts';
import { formatTextTable } from '../help.ts';
import { type ClusterFileLayout, readClusterTopology } from '#src/local/layout.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { UsageError } from '../usage.ts';
import {
  ACCESS_PATH,
  isOwnKubeconfig,
  listValidKubeconfigs,
  requestAsAdministrator as request,
  withAccessOutlasting,
} from './removal-access.ts';

const CERTIFICATES = '/cluster/v1/certificates';
const TOKENS = '/cluster/v1/join-tokens';
const SECRETS = '/cluster/v1/secrets';
const POLL_MS = 1000;
/** How long a step may wait for the same thing. Running nodes need seconds. */
const STALLED_MS = 120_000;

export interface StolenNodeRemoval {
  layout: ClusterFileLayout;
  node: string;
  /** Ends the node's membership. It also succeeds if that has ended before. */
  removeMember: (access: ClusterFileLayout) => Promise<void>;
  isDryRun: boolean;
  isConfirmed: boolean;
}

/**
 * Returns the exit code.
 * @throws UsageError, CLI_OLDER_NODE, CLI_NO_NODE, CLI_UNFINISHED, and those of the removal.
 */
export async function removeStolenNode(removal: StolenNodeRemoval): Promise<number> {
  const { layout, node } = removal;
  const { partial, nodes } = readClusterTopology(layout);
  if (partial === true && nodes[0]?.name === node)
    throw new UsageError(`${layout.directory} is the data directory of ${node} itself; run this on another server`);
  const before = await request<CertificatesView>(layout, 'GET', CERTIFICATES);
  if (before.outdated === undefined) {
    const remedy =
      "upgrade all nodes, or follow that release's docs/keys.md and then run 'kontiki certs rotate --all --finish'";
    throw new KontikiError('CLI_OLDER_NODE', `the responding node runs an earlier release; ${remedy}`, 'later');
  }
  requireKnownNode(node, before);
  console.log(await describePlan(layout, node, before));
  if (removal.isDryRun) return 0;
  if (!removal.isConfirmed && !(await promptForConfirmation('do all this?'))) {
    console.error('nothing was changed; to do it, add --yes');
    return 1;
  }
  await withAccessOutlasting(layout, node, removal.removeMember);
  try {
    await replaceAllKeys(layout, node);
  } catch (error) {
    const state = `the keys on the disk of ${node} may still open the cluster; repeat this command`;
    throw new KontikiError('CLI_UNFINISHED', `${errorMessageOf(error)}; ${state}`, 'later', error);
  }
  console.log(withUserInvocation(await describeRest(layout)));
  return 0;
}

const presentNodesOf = ({ nodes, silent }: CertificatesView): string[] => [
  ...new Set([...nodes.map(({ node }) => node), ...silent]),
];

function requireKnownNode(node: string, view: CertificatesView): void {
  const present = presentNodesOf(view);
  const { absent = [] } = view;
  if (present.includes(node) || absent.includes(node)) return;
  const former = absent.length === 0 ? '' : `; former nodes: ${absent.join(', ')}`;
  const message = `'${node}' is not a member, and never was; the nodes are ${present.join(', ')}${former}`;
  throw new KontikiError('CLI_NO_NODE', message, 'never');
}

async function describePlan(layout: ClusterFileLayout, node: string, view: CertificatesView): Promise<string> {
  const kubeconfigs = await listValidKubeconfigs(layout);
  const { tokens } = await request<{ tokens: JoinTokenView[] }>(layout, 'GET', TOKENS);
  const fateOf = ({ node: holder, replacedMs }: ClientCertificateView): string => {
    if (holder === undefined) return "its user needs a new one ('kontiki access create')";
    if (holder === node) return `on ${node}`;
    return replacedMs === undefined ? `${holder} replaces its own; copies end` : `copies from ${holder}`;
  };
  const rows = kubeconfigs.map((one) => ['', one.id, one.name, withUserInvocation(fateOf(one))]);
  const staying = presentNodesOf(view).filter((one) => one !== node);
  return [
    `this removes ${node} and its Node, and replaces the cluster key, all trust roots and the key for Secrets`,
    `these nodes get the new keys, and must be running: ${staying.join(', ')}`,
    'these kubeconfigs end:',
    formatTextTable(rows),
    `so do all join tokens (${tokens.length}), ServiceAccount tokens, dashboard sessions, certificates from signing requests, and open connections`,
  ].join('\n');
}

async function replaceAllKeys(layout: ClusterFileLayout, node: string): Promise<void> {
  await repeatUntilDone(async () => {
    await deleteIfExists(layout, `/api/v1/nodes/${node}`);
    await withdrawJoinTokens(layout);
    return [];
  });
  await finishRotations(layout);
  console.log('replacing the cluster key and the trust roots');
  await repeatUntilDone(async () => {
    // A request whose answer was lost may have begun the rotation.
    const { roots } = await request<CertificatesView>(layout, 'GET', CERTIFICATES);
    if (!roots.some(hasOldKey))
      await request(layout, 'POST', CERTIFICATES, { action: 'rotate', roots: KEY_ROTATION_TARGETS });
    return [];
  });
  await finishRotations(layout);
  // Until now the old keys could still be used to get credentials that the new roots have signed.
  await repeatUntilDone(async () => {
    await withdrawJoinTokens(layout);
    for (const { id, node: holder } of await listValidKubeconfigs(layout))
      if (holder === undefined && !isOwnKubeconfig(layout, id)) await deleteIfExists(layout, `${ACCESS_PATH}/${id}`);
    const { key } = await request<EncryptionReport>(layout, 'GET', SECRETS);
    if (key !== undefined) await request(layout, 'POST', SECRETS, { action: 'rotate' });
    return [];
  });
}

async function withdrawJoinTokens(layout: ClusterFileLayout): Promise<void> {
  const { tokens } = await request<{ tokens: JoinTokenView[] }>(layout, 'GET', TOKENS);
  for (const { id } of tokens) await request(layout, 'DELETE', `${TOKENS}/${id}`);
}

async function deleteIfExists(layout: ClusterFileLayout, path: string): Promise<void> {
  await request(layout, 'DELETE', path).catch((error: unknown) => {
    if (!hasHttpStatus(error, 404)) throw error;
  });
}

const hasOldKey = ({ state, others }: TrustRootStatus): boolean => state !== 'stable' || others.length > 0;

/** Ends all rotations that are under way, and waits until every node reports that it trusts only the new roots. */
async function finishRotations(layout: ClusterFileLayout): Promise<void> {
  await repeatUntilDone(async () => {
    const view = await request<CertificatesView>(layout, 'GET', CERTIFICATES);
    const awaited = awaitedBeforeFinish(view);
    if (awaited.length > 0) return awaited;
    if (!view.roots.some(hasOldKey)) return (view.outdated ?? []).map((node) => `node ${node}`);
    await request(layout, 'POST', CERTIFICATES, { action: 'finish', roots: TRUST_BUNDLE_ENTRY_NAMES, stolen: true });
    return ['the nodes to drop the old roots'];
  });
}

/** Returns what must happen before the old roots can be distrusted. Kubeconfigs and Pods are not waited for. */
function awaitedBeforeFinish({ clusterKey, roots }: CertificatesView): string[] {
  const isNode = (one: string): boolean => one.startsWith('node ');
  const nodes = [...(clusterKey?.waitsFor ?? []), ...roots.flatMap(({ waitsFor }) => waitsFor)].filter(isNode);
  if (nodes.length > 0) return [...new Set(nodes)];
  const isSpreading = [clusterKey, ...roots].some((one) => one?.state === 'spreading');
  return isSpreading ? ['the new keys to spread'] : [];
}

/**
 * Runs `step` until it names nothing to wait for. Failures are retried, because the procedure itself closes connections
 * and ends the command's kubeconfig, which its node then replaces.
 * @throws CLI_STALLED.
 */
async function repeatUntilDone(step: () => Promise<string[]>): Promise<void> {
  const seen = new Set<string>();
  let untilMs = performance.now() + STALLED_MS;
  for (;;) {
    let why: string;
    try {
      const awaited = (await step()).join(', ');
      if (awaited === '') return;
      why = `still waiting for ${awaited}; start or remove each node that is off`;
      if (!seen.has(awaited)) {
        seen.add(awaited);
        console.error(`waiting for ${awaited}`);
        untilMs = performance.now() + STALLED_MS;
      }
    } catch (error) {
      if (!isKontikiError(error)) throw error;
      why = error.message;
    }
    if (performance.now() > untilMs) throw new KontikiError('CLI_STALLED', why, 'later');
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

/** Lists what only the operator can do. */
async function describeRest(layout: ClusterFileLayout): Promise<string> {
  const isFederated = await request<{ isMember: boolean }>(layout, 'GET', '/cluster/v1/federation').then(
    ({ isMember }) => isMember,
    () => true, // Without an answer, the advice is given.
  );
  return [
    'all nodes trust only the new keys. What is left to you:',
    "  - export the new key for backups: 'kontiki secrets key FILE'; older backups need the old one",
    "  - recreate the Pods that use the API ('kubectl rollout restart'), and hand out new kubeconfigs",
    '  - change every password and key that was in a Secret or a volume',
    ...(isFederated
      ? [
          "  - in a federation, the cluster's key there is still the old one: 'kontiki federation leave', then join again",
        ]
      : []),
    "  - if the disk was used meanwhile, look for unknown members, workloads and bindings; see 'A stolen server' in docs/keys.md",
  ].join('\n');
}
