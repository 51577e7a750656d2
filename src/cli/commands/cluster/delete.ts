/** `kontiki delete`: stops a local cluster, and removes its data and all else that it has made on this computer. */
import { readdirSync, rmdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { isNonEmptyFile } from '#src/host/cluster-files.ts';
import { describeLocalCluster, holdsLocalCluster, unlistLocalCluster } from '../../local/cluster-list.ts';
import { writeClusterStoppedMarker } from '../../local/down-notice.ts';
import { type ClusterFileLayout, clusterFileLayoutOf, NODE_CONTAINER_INFO_FILE } from '#src/local/layout.ts';
import { confirmMeantCluster, requireClusterNamed } from '../../local/meant-cluster.ts';
import { LOCAL_CLUSTER_DIRECTORY } from '#src/local/default-data.ts';
import { promptForConfirmation } from '../../prompt.ts';
import { DATA_FLAG, type ParsedFlags, readFlags, readTextFlag, UsageError } from '../../usage.ts';
import { stopAllNodes } from './down.ts';

export const DELETE_FLAGS = {
  data: { ...DATA_FLAG, find: () => LOCAL_CLUSTER_DIRECTORY, meaning: 'the data directory, in place of a name' },
} as const;

/** What a local cluster keeps in its directory (src/local/layout.ts). Users may have put backups and manifests beside it. */
const OWN_FILE =
  /^(n\d(\..+)?|(cluster|container)\.json.*|kubeconfig(\.lock|.*\.new)?|forwarder\.log|before-docker|\.(down|gitignore|preflight))$/;
/** These go last, so that an interrupted command can be repeated. */
const MARKS_CLUSTER = ['cluster.json', NODE_CONTAINER_INFO_FILE];
/** A stopped node's helper processes may still write to its directory for a moment. */
const REMOVAL = { recursive: true, force: true, maxRetries: 10, retryDelay: 100 };

export async function deleteCommand(args: string[]): Promise<number> {
  const words = args.filter((word) => !word.startsWith('-'));
  const isForKubectl = args.some((word) => /^(-[fknlA]|--(filename|namespace|all))/.test(word));
  if (isForKubectl || (!args.includes('--data') && (words.length > 1 || words[0]?.includes('/') === true)))
    throw new UsageError("it deletes a whole cluster, by its name; for objects, use 'kubectl delete'");
  const layout = await chooseClusterToDelete(readFlags(args, DELETE_FLAGS, 'optional'));
  const cluster = describeLocalCluster(layout.directory);
  await writeClusterStoppedMarker(layout);
  // Files are removed only after all volumes are unmounted, or the removal would empty whatever is mounted there.
  if (isNonEmptyFile(layout.shapeFile) && (await stopAllNodes(layout, { keep: false, isQuiet: true })) !== 0)
    throw new KontikiError(
      'CLI_NOT_CLEAN',
      `${cluster} is stopped, and its files stay; fix that, and repeat the command`,
      'later',
    );
  if (isNonEmptyFile(layout.containerFile))
    await (await import('../../container/up.ts')).removeContainerizedCluster(layout);
  const kept = removeClusterFiles(layout);
  unlistLocalCluster(layout.directory);
  console.log(`  deleted ${cluster}, with its data`);
  if (kept.length > 0) console.log(`  the directory stays, with what is not the cluster's: ${kept.join(', ')}`);
  return 0;
}

async function chooseClusterToDelete(flags: ParsedFlags): Promise<ClusterFileLayout> {
  const [name] = flags.positionals;
  const hasData = flags.values['data'] !== undefined;
  if (name !== undefined && hasData) throw new UsageError(`both '${name}' and --data are given; leave one out`);
  const layout = clusterFileLayoutOf(
    name === undefined ? readTextFlag(flags, 'data', '') : requireClusterNamed(name).directory,
  );
  const { directory } = layout;
  const isGuessed = name === undefined && !hasData;
  const isDoubtful = isGuessed && (await confirmMeantCluster(directory, 'delete'));
  if (!holdsLocalCluster(directory)) {
    const remedy = "'kontiki clusters' lists them, and 'kontiki uninstall' removes the node of a machine";
    throw new KontikiError('CLI_NO_CLUSTER', `there is no local cluster in ${directory}; ${remedy}`, 'never');
  }
  const cluster = describeLocalCluster(directory);
  if (isDoubtful && !process.stdin.isTTY) throw new UsageError('nothing was deleted; name the cluster that you mean');
  if (
    isGuessed &&
    !isDoubtful &&
    process.stdin.isTTY &&
    !(await promptForConfirmation(`delete ${cluster}, with its data?`))
  )
    throw new KontikiError('CLI_CANCELLED', 'nothing was changed', 'never');
  return layout;
}

/** Returns the names of the files that stay. */
function removeClusterFiles({ directory }: ClusterFileLayout): string[] {
  const own = readdirSync(directory).filter((name) => OWN_FILE.test(name) && !MARKS_CLUSTER.includes(name));
  for (const name of [...own, ...MARKS_CLUSTER]) rmSync(join(directory, name), REMOVAL);
  const kept = readdirSync(directory);
  try {
    if (kept.length === 0) rmdirSync(directory);
  } catch {
    // The directory is a link or a mount point, and stays empty.
  }
  return kept;
}
