/**
 * Determines what a cluster would lose if this machine were uninstalled: the last copy of a volume, its quorum, or its
 * backups. Anything that cannot be checked is assumed to be lost.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { BackupStatusRecord } from '#src/backups/record.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { parseSingleYamlDocument } from '#src/base/yaml-document.ts';
import { memberNameOf } from '#src/cluster/identity.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { MEMBER_LIVENESS_MS } from '#src/cluster/voters.ts';
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import type { VolumesView } from '#src/node/storage/volumes.ts';
import { describeVolumeLossIfNodeLeaves } from '#src/volumes/records/reports.ts';
import { getIfExists, requestWithFailover } from '#src/local/admin.ts';
import { BACKUP_STATUS_PATH } from '../local/backups.ts';
import { type ClusterFileLayout, readClusterTopology } from '#src/local/layout.ts';
import { fetchClusterStatusView } from '#src/local/view.ts';
import { readNodeIdentityFile } from '../machine/anew.ts';
import { hasNodeIdentity } from '../machine/machine.ts';

const TIMEOUT_MS = 20_000;

export interface UninstallMembership {
  /** The node's name. */
  name: string;
  /** True if the cluster responds and can continue without this node. */
  canLeave: boolean;
  /** False if the node has already been removed from the cluster. */
  isMember: boolean;
  /** False if this node is known to be the cluster's only node. */
  hasOthers: boolean;
}

/**
 * Returns the node's membership and the risks of uninstalling it. `membership` is undefined if this directory's node is
 * in no cluster.
 */
export async function assessUninstallRisks(
  layout: ClusterFileLayout,
  timeoutMs = TIMEOUT_MS,
): Promise<{ membership?: UninstallMembership; risks: string[] }> {
  const { directory } = layout;
  const local = localVolumesIn(directory).map(
    (name) => `the local-path volume ${name} exists only here; copy its files, or delete its claim`,
  );
  const unchecked = replicatedCopiesIn(directory).map(
    (name) => `the replica of the volume ${name} may be the last one; 'kontiki volume' on a server shows that`,
  );
  if (!hasNodeIdentity(directory)) return { risks: [...local, ...unchecked] };
  const identity = readNodeIdentityFile(layout);
  const name = identity.nodeName;
  const unknown = { name, canLeave: false, isMember: true, hasOthers: true };
  // An agent has no vote, and no permission to query the cluster.
  if (identity.role === 'agent') return { membership: unknown, risks: [...local, ...unchecked] };

  const leader = pathExistsOrThrow(layout.kubeconfig)
    ? (await fetchClusterStatusView(layout, readClusterTopology(layout))).leader
    : undefined;
  // Compare the cluster id: a restored cluster accepts the same certificates, and may have another machine with this
  // name.
  if (leader?.clusterId !== identity.clusterId) {
    const quorum = `no leader of this node's cluster answers, so it may need the vote and the log of ${name}; start its nodes first, unless ${name} was removed already`;
    return { membership: unknown, risks: [quorum, ...local, ...unchecked] };
  }
  const members = [...leader.replica.voters, ...leader.replica.learners];
  const member = memberNameOf(identity);
  const isMember = members.includes(member);
  // Another machine has joined under this name, so the cluster's data about that name does not describe this node.
  if (!isMember && members.some((one) => nodeNameOfMember(one) === name)) return { risks: [...local, ...unchecked] };

  const request = { method: 'GET', path: '/cluster/v1/volumes', body: undefined, timeoutMs };
  const { volumes } = (await requestWithFailover(layout, readClusterTopology(layout), request)) as VolumesView;
  const copies = volumes
    .flatMap((volume) => describeVolumeLossIfNodeLeaves(name, volume))
    .map((lost) => `${name} has ${lost}; move it first with 'kontiki volume move'`);
  const quorum = uninstallQuorumRisk(leader.replica, member);
  const membership = { name, canLeave: quorum === undefined, isMember, hasOthers: members.length > 1 };
  const backups = membership.hasOthers ? await fetchBackupRisk(layout, name, timeoutMs) : undefined;
  return { membership, risks: [quorum, ...local, ...copies, backups].filter((risk) => risk !== undefined) };
}

async function fetchBackupRisk(
  layout: ClusterFileLayout,
  name: string,
  timeoutMs: number,
): Promise<string | undefined> {
  try {
    const found = await getIfExists(layout, readClusterTopology(layout), { path: BACKUP_STATUS_PATH, timeoutMs });
    return uninstallBackupRisk((found as { data?: BackupStatusRecord } | undefined)?.data?.settings ?? '', name);
  } catch (error) {
    return `it is unknown whether ${name} writes the scheduled backups: ${errorMessageOf(error)}`;
  }
}

/**
 * Describes the risk to backups if the backup schedule names this node as its writer; otherwise returns undefined.
 * `settings` is YAML, from the Settings object or a ConfigMap.
 */
export function uninstallBackupRisk(settings: string, name: string): string | undefined {
  const { document, errors } = parseSingleYamlDocument(settings);
  const values: unknown = errors.length === 0 ? document.toJS() : undefined;
  if (!isRecord(values) || values['node'] !== name) return undefined;
  const place = typeof values['directory'] === 'string' ? ` to ${values['directory']}` : '';
  return `${name} writes the scheduled backups${place}, which would stop; first run 'kontiki backup schedule PLACE --key FILE' on another machine`;
}

/**
 * Describes the risk to quorum from removing `member`, or returns undefined if the leader sees a quorum among the other
 * voters.
 */
export function uninstallQuorumRisk(
  { self, voters, progress }: Pick<ReplicaStatus, 'self' | 'voters' | 'progress'>,
  member: string,
): string | undefined {
  if (!voters.includes(member)) return undefined;
  const others = voters.filter((one) => one !== member);
  if (others.length === 0)
    return `${nodeNameOfMember(member)} is the last voter: the cluster and all its objects end with it`;
  const silent = others.filter(
    (one) => one !== self && (progress[one]?.lastContactMs ?? Infinity) > MEMBER_LIVENESS_MS,
  );
  if (2 * silent.length < others.length) return undefined;
  return `the cluster has no quorum without ${nodeNameOfMember(member)}; bring back ${silent.map(nodeNameOfMember).join(', ')} first`;
}

const namesIn = (folder: string): string[] => (pathExistsOrThrow(folder) ? readdirSync(folder) : []);

function localVolumesIn(directory: string): string[] {
  const folder = join(directory, 'runtime/volumes');
  return namesIn(folder).filter((name) => name.startsWith('pvc-') && namesIn(join(folder, name)).length > 0);
}

const replicatedCopiesIn = (directory: string): string[] =>
  ['copies', 'set-aside'].flatMap((folder) => namesIn(join(directory, 'volumes', folder)));
