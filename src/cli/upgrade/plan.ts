/** `kontiki upgrade --plan`: shows what a rolling upgrade of all machines would do. It changes nothing. */
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { LOADED_IMAGES_CONFIG_MAP } from '#src/api/well-known.ts';
import { inventoryOfImages } from '#src/backups/inventory.ts';
import { type LoadedImage, parseLoadedImages } from '#src/client/loaded-images.ts';
import type { DiagnosticFinding } from '#src/cluster/findings.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { STORE_COMMAND_VERSIONS } from '#src/consensus/store/codec.ts';
import { findProgramCommit } from '#src/host/commit.ts';
import type { DoctorReport } from '#src/health/examination.ts';
import { formatKontikiVersion } from '#src/node/version.ts';
import { formatTextTable } from '../help.ts';
import { getIfExists, noNodeRespondsError, requestWithFailover } from '#src/local/admin.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';
import { type ClusterStatusView, fetchClusterStatusView } from '#src/local/view.ts';
import { formatDiagnosticLines, groupDiagnosticsByHosts } from '../machine/findings.ts';
import { assessRestartSafety } from './health.ts';
import type { ReleaseFile } from './release-file.ts';
import { fetchSiteObjects, findSitesAtRisk } from './sites.ts';

const EXAMINE_MS = 60_000;
const READ_MS = 20_000;
/** The releases that know no images that were loaded for one namespace. */
const WITHOUT_NAMESPACE_IMAGES = /^0\.[12]\./;
/** The Raft log command version from which Secrets are stored encrypted. */
const SEALED_VERSION = 3;

export interface UpgradePlanNode {
  name: string;
  role: 'agent' | 'standby' | 'voter' | 'leader';
  /** The node's release, or null if the node does not respond. */
  release: string | null;
}

export interface UpgradePlan {
  /** The target release, or null if no release other than the nodes' own is known. */
  to: string | null;
  /** The nodes, in the order in which they should be upgraded. */
  nodes: UpgradePlanNode[];
  formats: string[];
  unavailable: string[];
  /** Problems that should be fixed before the first node is upgraded. */
  before: string[];
  findings: Record<string, DiagnosticFinding[]>;
}

type Target = Pick<ReleaseFile, 'version' | 'commandVersionMax'>;

export async function showUpgradePlan(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  { release, isJson }: { release: ReleaseFile | undefined; isJson: boolean },
): Promise<number> {
  const view = await fetchClusterStatusView(layout, shape);
  if (view.voice === undefined)
    throw noNodeRespondsError(
      layout,
      shape,
      [...view.troubles].map(([name, why]) => `${name}: ${why}`),
    );
  const request = { method: 'GET', path: '/cluster/v1/examination', body: undefined, timeoutMs: EXAMINE_MS };
  const { nodes: findings } = (await requestWithFailover(layout, shape, request)) as DoctorReport;
  const own = formatKontikiVersion(findProgramCommit());
  const target = release ?? {
    version: own,
    commandVersionMax: STORE_COMMAND_VERSIONS.max,
  };
  // Without a leader nothing can be read, and the plan begins with that problem.
  const isLed = view.voice.replica.leader !== undefined;
  const machines = isLed ? await machinesOf(layout, shape) : [];
  const images = isLed && WITHOUT_NAMESPACE_IMAGES.test(target.version) ? await loadedImagesOf(layout, shape) : [];
  const get = (path: string): Promise<unknown> => getIfExists(layout, shape, { path, timeoutMs: READ_MS });
  const isRunning = [...view.answers.values()].every(({ version }) => version === own);
  const sites = await findSitesAtRisk(isLed ? await fetchSiteObjects(get) : [], {
    version: target.version,
    release,
    isRunning,
  });
  const plan = buildUpgradePlan(view, { target, findings, machines, images, sites });
  console.log(isJson ? JSON.stringify(plan, null, 2) : textOf(plan));
  return plan.before.length === 0 ? 0 : 1;
}

async function loadedImagesOf(layout: ClusterFileLayout, shape: ClusterTopology): Promise<LoadedImage[]> {
  const { namespace, name } = LOADED_IMAGES_CONFIG_MAP;
  const path = `/api/v1/namespaces/${namespace}/configmaps/${name}`;
  return parseLoadedImages((await getIfExists(layout, shape, { path, timeoutMs: READ_MS })) as ConfigMap | undefined);
}

/** Lists all Node objects with their releases. Nodes that are not Raft members only run Pods. */
async function machinesOf(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
): Promise<{ name: string; release: string }[]> {
  const list = await getIfExists(layout, shape, { path: '/api/v1/nodes', timeoutMs: READ_MS });
  const { items = [] } = (list ?? {}) as {
    items?: { metadata: { name: string }; status?: { nodeInfo?: { kubeletVersion?: string } } }[];
  };
  return items.map(({ metadata, status }) => ({
    name: metadata.name,
    release: releaseIn(status?.nodeInfo?.kubeletVersion ?? ''),
  }));
}

/** Extracts the release from a kubelet version: `v1.36.0+kontiki.0.3.0.abc1234` is the release `0.3.0+abc1234`. */
function releaseIn(kubeletVersion: string): string {
  const [, version = '', commit] = /kontiki\.(\d+\.\d+\.\d+)(?:\.(\w+))?$/.exec(kubeletVersion) ?? [];
  return commit === undefined ? version : `${version}+${commit}`;
}

const RANKS: readonly UpgradePlanNode['role'][] = ['agent', 'standby', 'voter', 'leader'];

export function buildUpgradePlan(
  view: Pick<ClusterStatusView, 'answers' | 'leader' | 'voice' | 'silent' | 'older'>,
  of: {
    target: Target;
    findings: DoctorReport['nodes'];
    machines: readonly { name: string; release: string }[];
    images?: readonly LoadedImage[];
    /** The sites that the target would close or open. */
    sites?: readonly string[];
  },
): UpgradePlan {
  const { target, findings, machines, images = [], sites = [] } = of;
  const { voters = [], learners = [], leader, commandVersion = 0 } = view.voice?.replica ?? {};
  const releaseOf = (name: string): string | null => view.answers.get(name)?.version ?? null;
  const members = [...voters, ...learners].map((id): UpgradePlanNode => {
    const role = id === leader ? 'leader' : voters.includes(id) ? 'voter' : 'standby';
    return { name: nodeNameOfMember(id), role, release: releaseOf(nodeNameOfMember(id)) };
  });
  const isMember = (name: string): boolean => members.some((member) => member.name === name);
  const agents = machines
    .filter(({ name }) => !isMember(name))
    .map(({ name, release }): UpgradePlanNode => ({ name, role: 'agent', release: release === '' ? null : release }));
  const nodes = [...agents, ...members].toSorted(
    (a, b) => RANKS.indexOf(a.role) - RANKS.indexOf(b.role) || (a.name < b.name ? -1 : 1),
  );
  const isNew = members.some(({ release }) => release !== target.version);
  const { trouble } = assessRestartSafety(view);
  const errors = [...groupDiagnosticsByHosts(findings)].flatMap(([name, found]) =>
    found.filter(({ level }) => level === 'error').map(({ check, measured }) => `${name}: ${check}: ${measured}`),
  );
  const isKnown = ({ namespace }: LoadedImage): boolean =>
    namespace === undefined || !WITHOUT_NAMESPACE_IMAGES.test(target.version);
  const lost = inventoryOfImages(images, isKnown)
    .filter(({ state }) => state === 'lost')
    .map(
      ({ what }) =>
        `${target.version} would not find the image ${what}; load it without --namespace, and remove this one`,
    );
  return {
    to: isNew ? target.version : null,
    nodes,
    formats: formatsOf(target, { commandVersion, isNew }),
    unavailable: unavailableIn(voters.length, nodes),
    before: [...(trouble === undefined ? [] : [trouble]), ...lost, ...sites, ...errors],
    findings: Object.fromEntries(
      Object.entries(findings).flatMap(([name, found]) => {
        const shown = found.filter(({ level }) => level !== 'ok');
        return shown.length === 0 ? [] : [[name, shown]];
      }),
    ),
  };
}

/** Returns the commands that lower the command version, as described under 'Downgrade' in docs/upgrade.md. */
export function formatDowngradeCommands(now: number, to: number): string {
  const isOpened = to < SEALED_VERSION && now >= SEALED_VERSION;
  return `${isOpened ? "'kontiki secrets off', and then " : ''}'kontiki cluster-version ${to}'`;
}

function formatsOf(
  { version, commandVersionMax: max }: Target,
  { commandVersion: now, isNew }: { commandVersion: number; isNew: boolean },
): string[] {
  if (!isNew) return [`no format changes: the log has command version ${now}`];
  if (max < now)
    return [
      `the log has command version ${now}, and ${version} reads up to ${max}: ${formatDowngradeCommands(now, max)} must come first`,
    ];
  // Only the log's format is compared here. Volumes and backups have formats of their own, which the manual lists.
  if (max === now)
    return [`the log stays at command version ${now}; before you go back, see 'Downgrade' in docs/upgrade.md`];
  return [
    `the log goes from command version ${now} to ${max} automatically, when the last member runs ${version}`,
    `until then any node can be downgraded; later only after ${formatDowngradeCommands(max, now)}`,
  ];
}

function unavailableIn(voters: number, nodes: readonly UpgradePlanNode[]): string[] {
  const each = "each node's own API address for some seconds, while it restarts; containers and Ingresses keep running";
  if (voters === 1) return ['the whole API for some seconds: there is one voter only; containers keep running'];
  if (voters === 2) return [each, 'all writes while a voter restarts: with two voters, both are needed'];
  const leader = nodes.find(({ role }) => role === 'leader')?.name ?? 'the leader';
  return [each, `writes for a moment, when ${leader} hands over leadership; they wait and do not fail`];
}

function textOf({ to, nodes, formats, unavailable, before, findings }: UpgradePlan): string {
  const rows = nodes.map(({ name, role, release }, i) => [String(i + 1), name, role, release ?? 'does not answer']);
  const entries = [...groupDiagnosticsByHosts(findings)];
  const width = Math.max(0, ...entries.flatMap(([, found]) => found.map(({ check }) => check.length)));
  const warnings = entries.flatMap(([name, found]) => [
    name,
    ...found.flatMap((one) => formatDiagnosticLines(one, width)),
  ]);
  const list = (title: string, lines: readonly string[]): string[] => ['', title, ...lines.map((line) => `  ${line}`)];
  return [
    to === null
      ? 'all members have this release; give another FILE to see its upgrade plan'
      : `to ${to}, in this order:`,
    '',
    formatTextTable([['', 'NAME', 'ROLE', 'RELEASE'], ...rows]),
    ...list('Formats', formats),
    ...list('Not available meanwhile', unavailable),
    ...(warnings.length === 0 ? [] : list('What kontiki doctor finds', warnings)),
    ...(before.length === 0
      ? ['', "Ready: 'kontiki upgrade FILE' on each machine, in this order"]
      : list('Fix this first', before)),
  ].join('\n');
}
