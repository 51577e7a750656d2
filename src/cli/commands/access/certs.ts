/** `kontiki certs`: shows a cluster's certificates and trust roots, and rotates the roots without downtime. */
import type { ClusterKeyView } from '#src/cluster/own-key-rotation.ts';
import { CLUSTER_KEY_NAME, KEY_ROTATION_TARGETS, type KeyRotationTarget } from '#src/cluster/own-key.ts';
import { TRUST_BUNDLE_ENTRY_NAMES, type TrustBundleEntryName } from '#src/cluster/pki.ts';
import type { CertificatesView, TrustRootStatus } from '#src/cluster/rotator.ts';
import { formatTextTable } from '../../help.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { requestIfSupported } from '#src/local/admin.ts';
import {
  DATA_FLAG,
  JSON_FLAG,
  type ParsedFlags,
  readFlags,
  requireSubcommand,
  readTextFlag,
  UsageError,
} from '../../usage.ts';

const TIMEOUT_MS = 15_000;
const PATH = '/cluster/v1/certificates';
const POLL_MS = 1000;
/** How long to wait for a rotation; running nodes need less. An unfinished rotation continues in the background. */
const WAIT_MS = 90_000;

export const CERTS_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };
export const CERTS_ROTATE_FLAGS = {
  ...CERTS_FLAGS,
  all: { type: 'boolean', meaning: `all trust roots: ${TRUST_BUNDLE_ENTRY_NAMES.join(', ')}` },
  finish: { type: 'boolean', meaning: 'stop trusting the old roots now, even if they are still in use' },
} as const;

const USES: Record<TrustBundleEntryName, string> = {
  peer: 'links between nodes',
  client: 'kubeconfigs',
  serving: 'API and kubelets',
  frontProxy: 'aggregated API servers',
  serviceAccount: 'tokens of ServiceAccounts',
};

type Ask = (method: string, body?: unknown) => Promise<CertificatesView>;

export async function certsCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const task = requireSubcommand(given, ['status', 'rotate']);
  const flags = task === 'rotate' ? readFlags(rest, CERTS_ROTATE_FLAGS, 'any') : readFlags(rest, CERTS_FLAGS);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const roots = task === 'rotate' ? rootsOf(flags) : [];
  const shape = readClusterTopology(layout);
  const ask: Ask = async (method, body = {}) =>
    (await requestIfSupported(layout, shape, { method, path: PATH, body, timeoutMs: TIMEOUT_MS })) as CertificatesView;
  const isJson = flags.values['json'] === true;
  if (task === 'status') {
    const view = await ask('GET');
    console.log(isJson ? JSON.stringify(view, null, 2) : textOf(view));
    return 0;
  }
  const action = flags.values['finish'] === true ? 'finish' : 'rotate';
  const begun = await ask('POST', { action, roots });
  const view = action === 'finish' ? begun : await untilReplaced(ask, roots, !isJson);
  const chosen = selectedRoots(view, roots);
  const left = chosen.filter(({ state }) => state !== 'stable');
  if (isJson) console.log(JSON.stringify(view, null, 2));
  else if (action === 'finish') console.log(`only the current roots are trusted now: ${roots.join(', ')}`);
  else for (const one of chosen) console.log('roots' in one ? outcomeOfKey(one) : outcomeOf(one));
  return left.some(({ state }) => state === 'spreading') ? 1 : 0;
}

/** Returns the trust roots (CAs and keys) that the command line selects for rotation. @throws UsageError. */
function rootsOf({ values, positionals }: ParsedFlags): KeyRotationTarget[] {
  const unknown = positionals.find((name) => !KEY_ROTATION_TARGETS.includes(name as KeyRotationTarget));
  if (unknown !== undefined)
    throw new UsageError(
      `'${unknown}' is not a trust root; the roots are ${TRUST_BUNDLE_ENTRY_NAMES.join(', ')}, and ${CLUSTER_KEY_NAME} is the cluster's own key`,
    );
  if (values['finish'] === true && positionals.includes(CLUSTER_KEY_NAME))
    throw new UsageError(`${CLUSTER_KEY_NAME} needs no --finish: the old key no longer encrypts anything`);
  const isAll = values['all'] === true;
  if (isAll && positionals.some((name) => name !== CLUSTER_KEY_NAME))
    throw new UsageError(`give either names or --all; only ${CLUSTER_KEY_NAME} can be combined with --all`);
  if (!isAll && positionals.length === 0)
    throw new UsageError(
      `name trust roots (${TRUST_BUNDLE_ENTRY_NAMES.join(', ')}) or ${CLUSTER_KEY_NAME}, or add --all`,
    );
  return [...(positionals as KeyRotationTarget[]), ...(isAll ? TRUST_BUNDLE_ENTRY_NAMES : [])];
}

/**
 * Waits until only kubeconfigs and Pods still depend on the old trust roots. Interrupting the command does not stop the
 * rotation, because the leader continues it.
 */
async function untilReplaced(
  ask: Ask,
  roots: readonly KeyRotationTarget[],
  isReported: boolean,
): Promise<CertificatesView> {
  const untilMs = performance.now() + WAIT_MS;
  let last = '';
  for (;;) {
    const view = await ask('GET');
    const open = selectedRoots(view, roots).filter((one) => !isReplaced(one));
    if (open.length === 0 || performance.now() > untilMs) return view;
    const now = open.map(({ name, waitsFor }) => `${name} waits for ${waitsFor.join(', ') || 'the leader'}`).join('; ');
    if (isReported && now !== last) console.error(now);
    last = now;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

const isOfNode = (one: string): boolean => one.startsWith('node ');
const isReplaced = ({ state, waitsFor }: Looked): boolean =>
  state === 'stable' || (state === 'signing' && waitsFor.length > 0 && !waitsFor.some(isOfNode));

type Looked = TrustRootStatus | (ClusterKeyView & { name: typeof CLUSTER_KEY_NAME });

/**
 * Returns the rotation status of the requested trust roots. The cluster key comes first, because the other rotations
 * wait for it.
 */
const selectedRoots = ({ clusterKey, roots }: CertificatesView, names: readonly KeyRotationTarget[]): Looked[] => [
  ...(clusterKey !== undefined && names.includes(CLUSTER_KEY_NAME)
    ? [{ name: CLUSTER_KEY_NAME, ...clusterKey } as const]
    : []),
  ...roots.filter(({ name }) => names.includes(name)),
];

function outcomeOfKey({ name, id, state, waitsFor }: ClusterKeyView & { name: string }): string {
  const later = `it waits for ${waitsFor.join(', ') || 'the leader'}`;
  if (state === 'spreading') return `${name}: the rotation continues in the background; ${later}`;
  return `${name}: replaced by ${id}. Backups from now on need this key: 'kontiki secrets key FILE' writes it`;
}

function outcomeOf({ name, subject, state, waitsFor }: TrustRootStatus): string {
  if (state === 'stable') return `${name}: replaced by ${subject}`;
  const needed = waitsFor.map((one) => `\n    ${one}`).join('');
  if (state === 'spreading') return `${name}: the rotation continues in the background; it waits for${needed}`;
  return `${name}: ${subject} signs now. The old root is trusted until 'kontiki certs rotate ${name} --finish'; it is needed by${needed}`;
}

const dayOf = (ms: number | undefined): string => (ms === undefined ? '-' : new Date(ms).toISOString().slice(0, 10));
const timeOf = (ms: number): string =>
  new Date(ms)
    .toISOString()
    .replace(/:\d+\.\d+Z$/, 'Z')
    .replace('T', ' ');

const DAY_MS = 86_400_000;

function textOfKey({ id, madeMs, state, waitsFor }: ClusterKeyView): string {
  const days = madeMs === undefined ? 0 : Math.max(0, Math.floor((Date.now() - madeMs) / DAY_MS));
  const age = madeMs === undefined ? 'created with the cluster' : `made ${dayOf(madeMs)}, ${days} days ago`;
  const next = state === 'stable' ? '' : `; the next one waits for ${waitsFor.join(', ') || 'the leader'}`;
  return `${CLUSTER_KEY_NAME} ${id}, ${age}${next}`;
}

function textOf({ roots, nodes, silent, clusterKey }: CertificatesView): string {
  const ofRoots = roots.map(({ name, subject, notAfterMs, renewMs, state, waitsFor }) => [
    name,
    USES[name],
    name === 'serviceAccount' ? subject.slice(0, 8) : subject,
    dayOf(notAfterMs),
    dayOf(renewMs),
    state === 'stable'
      ? 'in use'
      : `${state}; waits for ${waitsFor.length === 1 ? waitsFor[0] : `${waitsFor.length} things`}`,
  ]);
  const ofNodes = nodes.map(({ node, use, subject, authority, notAfterMs, renewMs }) => [
    ...[node, USES[use], subject, authority],
    ...[timeOf(notAfterMs), timeOf(renewMs)],
  ]);
  const needs = roots.flatMap(({ name, state, waitsFor }) =>
    state === 'stable' || waitsFor.length < 2 ? [] : [`${name} waits for ${waitsFor.join(', ')}`],
  );
  return [
    formatTextTable([['ROOT', 'FOR', 'NAME', 'EXPIRES', 'RENEWS', 'STATE'], ...ofRoots]),
    ...(clusterKey === undefined ? [] : ['', textOfKey(clusterKey)]),
    '',
    formatTextTable([['NODE', 'FOR', 'NAME', 'SIGNED BY', 'EXPIRES', 'RENEWS'], ...ofNodes]),
    ...(silent.length === 0
      ? []
      : ['', `no report from ${silent.join(', ')}: it has been down, or runs an earlier release`]),
    ...(needs.length === 0 ? [] : ['', ...needs]),
  ].join('\n');
}
