/**
 * `kontiki uninstall`: removes this machine's node from its cluster, and deletes everything that Kontiki installed on
 * the machine. It shows the list first. It can be rerun after an interruption, because the program itself is deleted
 * last.
 * Read next: uninstall/risks.ts (when it refuses), uninstall/remains.ts (what it removes).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { hasHttpStatus } from '#src/base/http-errors.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { formatTextTable } from '../../help.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { type ClusterFileLayout, clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { findSupervisor } from '../../machine/supervisor.ts';
import { INSTALLED_DATA_DIRECTORY } from '#src/local/unit.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { findUninstallItems } from '../../uninstall/remains.ts';
import { assessUninstallRisks, type UninstallMembership } from '../../uninstall/risks.ts';
import { NODE_DATA_FLAG, quoteShellWord, readFlags, readTextFlag, UsageError } from '../../usage.ts';
import { stopNode } from './down.ts';
import { promptForConfirmation } from '../../prompt.ts';
import { withAccessOutlasting } from '../../members/removal-access.ts';

const TIMEOUT_MS = 20_000;

export const UNINSTALL_FLAGS = {
  data: { ...NODE_DATA_FLAG, default: INSTALLED_DATA_DIRECTORY },
  'dry-run': { type: 'boolean', meaning: 'only show what would be removed' },
  yes: { type: 'boolean', meaning: 'do not ask for confirmation' },
  force: { type: 'boolean', meaning: 'even if data or the quorum is lost, as on the last machine of a cluster' },
} as const;

export async function uninstallCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, UNINSTALL_FLAGS);
  const isSet = (name: keyof typeof UNINSTALL_FLAGS): boolean => flags.values[name] === true;
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', ''));
  const { directory } = layout;
  if (process.getuid?.() !== 0) throw new KontikiError('CLI_FORBIDDEN', 'only root can uninstall a node', 'never');
  if (pathExistsOrThrow(layout.shapeFile) || pathExistsOrThrow(layout.containerFile))
    throw new UsageError(
      `${directory} is a local cluster; 'kontiki delete --data ${quoteShellWord(directory)}' removes it`,
    );
  const isNode = (await findSupervisor(directory)) !== undefined || pathExistsOrThrow(`${directory}/lock`);
  if (flags.values['data'] !== undefined && !isNode)
    throw new UsageError(`--data is ${directory}, which has no node; name the data directory of one, or leave it out`);

  const { membership, risks } = await assessUninstallRisks(layout);
  const { parts, kept } = await findUninstallItems(directory);
  const rows = [
    ...(membership?.canLeave
      ? [['member', `${membership.name} leaves its cluster, and its Pods start elsewhere`]]
      : []),
    ...(isNode ? [['node', 'its process, containers, mounts, network links and packet rules']] : []),
    ...parts.map(({ kind, what }) => [kind, what]),
  ];
  if (rows.length === 0) {
    console.log('Kontiki is not installed on this machine');
    return 0;
  }
  console.log(`this removes:\n${formatTextTable(rows.map((row) => ['', ...row]))}`);
  for (const one of kept) console.log(`it keeps ${one}`);
  for (const risk of risks) console.log(withUserInvocation(`LOSS ${risk}`));
  if (risks.length > 0 && !isSet('force'))
    throw new KontikiError('CLI_WOULD_LOSE', 'nothing was changed; to accept these losses, add --force', 'never');
  if (isSet('dry-run')) return 0;
  if (!isSet('yes') && !(await promptForConfirmation('remove all this?'))) {
    console.error('nothing was changed; to do it, add --yes');
    return 1;
  }

  if (membership?.canLeave)
    await withAccessOutlasting(layout, membership.name, async (access) => {
      // The cluster rechecks quorum and volumes against its current state when the node leaves.
      if (membership.isMember) await leave(access, membership, isSet('force'));
      // Delete the Node only after the node has stopped, because a running node would recreate it. Delete it even if
      // something is left behind, because a repeated command has no credentials any more.
      const { isClean } = await stopNode(directory, false);
      await deleteNode(access, membership.name);
      if (!isClean) throw notClean();
    });
  else if (isNode && !(await stopNode(directory, false)).isClean) throw notClean();
  for (const part of parts) await part.remove();
  console.log('  Kontiki is uninstalled');
  if (membership?.canLeave === false && membership.hasOthers) {
    const { name } = membership;
    console.log(`  if its cluster lives on, run there: kontiki member remove ${name} && kubectl delete node ${name}`);
  }
  return 0;
}

const notClean = (): KontikiError =>
  new KontikiError(
    'CLI_NOT_CLEAN',
    'the node is stopped, and its files stay; fix that, and repeat the command',
    'later',
  );

async function leave(layout: ClusterFileLayout, { name }: UninstallMembership, isForced: boolean): Promise<void> {
  const body = { action: 'remove', name, force: true, leaveVolumes: isForced };
  const request = { method: 'POST', path: '/cluster/v1/members', body, timeoutMs: TIMEOUT_MS };
  await requestWithFailover(layout, readClusterTopology(layout), request);
  console.log(`  ${name} has left its cluster`);
}

async function deleteNode(layout: ClusterFileLayout, name: string): Promise<void> {
  const request = { method: 'DELETE', path: `/api/v1/nodes/${name}`, body: {}, timeoutMs: TIMEOUT_MS };
  await requestWithFailover(layout, readClusterTopology(layout), request).catch((error: unknown) => {
    if (!hasHttpStatus(error, 404))
      console.error(`  ! the Node was not deleted (${errorMessageOf(error)}); run 'kubectl delete node ${name}'`);
  });
}
