/**
 * `kontiki up`: starts a cluster on this machine. The first node bootstraps the cluster, and the other nodes join in
 * the same way as nodes on other machines. A second start on the same data starts the same cluster. If nodes on this
 * machine would lack the permissions that Pods need, the command runs itself in a container (../container/).
 * Read next, in ../local/: up-flags.ts, cluster-shape.ts, start-checks.ts, start-nodes.ts, replace-cluster.ts.
 */
import { statSync } from 'node:fs';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import type { CommandUsageForm } from '../../usage-forms.ts';
import { reserveOutputForJson } from '../../local/start-json.ts';
import {
  applyDefaultClassFlag,
  readDefaultClassFlag,
  requireDefaultClassUsable,
} from '../../local/default-class-flag.ts';
import { addRequestedNodes } from '../../local/add-nodes.ts';
import { waitForClusterDown } from '../../local/down-notice.ts';
import { dataFlagSuffix, readChoiceFlag, type ParsedFlags, readFlags, readTextFlag, UsageError } from '../../usage.ts';
import { clusterFileLayoutOf, type ClusterFileLayout } from '#src/local/layout.ts';
import { hasSupervisor } from '../../machine/machine.ts';
import { bringUpFirstHostNode, dataDirectoryForUpCommand } from '../../machine/up-machine.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { chooseNodeHostingMode, NODE_HOSTING_MODES, requireLinux } from '../../container/placement.ts';
import { LOCAL_DEFAULTS_FILE, readLocalClusterDefaults, buildUpCommandFlags } from '../../local/up-flags.ts';
import {
  listLocalClusterPorts,
  chooseClusterBasePort,
  topologyFromFlags,
  flagConflictError,
  nodeHostingModeOf,
} from '../../local/cluster-shape.ts';
import { bringUpClusterInContainer, bringUpClusterOnHost } from '../../local/start-nodes.ts';
import { resumedHostingMode } from '../../local/resume.ts';
import type { RunningCluster } from '../../local/running-cluster.ts';
import { requireClusterReplaceable, deleteLocalCluster } from '../../local/replace-cluster.ts';
import { holdsLocalCluster, listLocalCluster } from '../../local/cluster-list.ts';
import {
  chooseClusterName,
  directoryForClusterName,
  isListedCluster,
  readClusterNameFlag,
} from '../../local/cluster-naming.ts';
import { confirmMeantCluster } from '../../local/meant-cluster.ts';
import { printStatusLine } from '../../local/start-lines.ts';

/** Returns the usage form of `kontiki up` for the help text. */
export function upUsageForm(): CommandUsageForm {
  const defaults = readLocalClusterDefaults(LOCAL_DEFAULTS_FILE);
  const ports = listLocalClusterPorts(defaults.port, defaults.nodes).map(({ port, use }) => `  ${port}  ${use}`);
  const ingress = localIngressPorts(defaults.port);
  if (ingress !== undefined) ports.push(`  ${ingress.http}  Ingresses, HTTP`, `  ${ingress.https}  Ingresses, HTTPS`);
  return {
    names: '',
    example: 'kontiki up --detach',
    flags: buildUpCommandFlags(defaults),
    notes: [['ports, on 127.0.0.1:', ...ports].join('\n')],
  };
}

export async function upCommand(args: string[]): Promise<number> {
  const builtIn = buildUpCommandFlags(readLocalClusterDefaults(LOCAL_DEFAULTS_FILE));
  const file = readTextFlag(readFlags(args, builtIn), 'config', '');
  const defaults = readLocalClusterDefaults(file === '' ? LOCAL_DEFAULTS_FILE : file);
  const flags = readFlags(args, buildUpCommandFlags(defaults));
  const name = readClusterNameFlag(flags);
  const hasData = flags.values['data'] !== undefined;
  const layout = clusterFileLayoutOf(
    name === undefined || hasData ? dataDirectoryForUpCommand(flags) : directoryForClusterName(name),
  );
  if (pathExistsOrThrow(layout.directory) && !statSync(layout.directory).isDirectory())
    throw new UsageError(`--data is ${layout.directory}, which is a file; name a directory`);
  await chooseClusterBasePort(layout, flags, defaults);
  topologyFromFlags(flags, defaults);
  readDefaultClassFlag(flags);
  const wanted = readChoiceFlag(flags, 'nodes-in', 'auto', NODE_HOSTING_MODES);
  if (flags.values['host'] !== undefined || hasSupervisor(layout.directory)) {
    if (wanted === 'container' || pathExistsOrThrow(layout.containerFile))
      throw new UsageError('a node that other machines join runs on the machine, not in a container');
    if (flags.values['json'] === true)
      throw new UsageError("--json is for a local cluster; 'kontiki status --json' describes this machine's node");
    if (flags.values['faults'] === true)
      throw new UsageError(
        "--faults is for a local cluster; a node that other machines join takes faults with 'faults: true' in its settings",
      );
    requireLinux('a node that other machines join');
    return await bringUpFirstHostNode(layout.directory, flags);
  }
  const lone = ['address-for-clients', 'address-for-sites', 'peers', 'background'].find(
    (flag) => flags.values[flag] !== undefined,
  );
  if (lone !== undefined)
    throw new UsageError(`--${lone} is for a node that other machines join; add --host, the address of this machine`);
  const onReady = flags.values['json'] === true ? reserveOutputForJson(layout) : undefined;
  const isFresh = flags.values['fresh'] === true;
  if (isFresh && name === undefined && !hasData && holdsLocalCluster(layout.directory))
    await confirmMeantCluster(layout.directory, 'up --fresh');
  flags.values['name'] = await chooseClusterName(layout, flags);
  if (!isFresh) await addRequestedNodes(layout, flags, defaults);
  const existing = isFresh ? undefined : await resumedHostingMode(layout, { flags, defaults, wanted });
  if (existing !== undefined && wanted !== 'auto' && wanted !== existing)
    throw flagConflictError(layout, [`--nodes-in ${wanted} (it uses ${existing})`]);
  // Choose where the nodes run (on the host or in a container) before --fresh deletes anything, because this step may
  // find that no cluster can start.
  const placement = existing ?? (await chooseNodeHostingMode(wanted, topologyFromFlags(flags, defaults).runtime));
  if (placement !== 'container') await requireDefaultClassUsable(flags);
  if (isFresh && nodeHostingModeOf(layout) !== undefined)
    await requireClusterReplaceable(layout, flags, { shape: topologyFromFlags(flags, defaults), placement });
  if (isFresh) await deleteLocalCluster(layout);
  const started = await (placement === 'container' ? bringUpClusterInContainer : bringUpClusterOnHost)(
    layout,
    flags,
    defaults,
  ).finally(() => addToClusterList(layout));
  if ('exitCode' in started) return started.exitCode;
  // The `up` in a container has got the flag too.
  if (placement !== 'container') await applyDefaultClassFlag(layout, flags);
  onReady?.();
  return await stayUntilInterrupted(layout, flags, started);
}

/** A start that has failed may have left a cluster too, which the user must be able to find and delete. */
function addToClusterList({ directory }: ClusterFileLayout): void {
  if (!isListedCluster() || !holdsLocalCluster(directory) || listLocalCluster(directory)) return;
  const note = "your home cannot be written, so 'kontiki clusters' finds this cluster only through KUBECONFIG";
  printStatusLine(' ', '', withUserInvocation(note));
}

/**
 * Unless --detach is set, stays in the foreground until Ctrl-C, which stops all nodes, or until another command has
 * stopped them. A cluster that another command has started is left to that one.
 */
async function stayUntilInterrupted(
  layout: ClusterFileLayout,
  flags: ParsedFlags,
  { signal, stop, wasRunning, isRunning }: RunningCluster,
): Promise<number> {
  if (flags.values['detach']) return 0;
  if (wasRunning) {
    console.log(
      withUserInvocation(
        `\n  this cluster was running already, and goes on; 'kontiki down${dataFlagSuffix(layout.directory)}' stops it`,
      ),
    );
    return 0;
  }
  const keep = flags.values['keep'] === true;
  console.log(`\n  Ctrl-C stops all nodes${keep ? '' : ' and their containers'}`);
  const end = await waitForClusterDown(layout, { signal, isRunning });
  if (end === 'down') {
    console.log(withUserInvocation("  this cluster was stopped from another terminal ('kontiki down')"));
    return 0;
  }
  if (end === 'gone') {
    console.log(
      withUserInvocation(
        `  no node of this cluster runs any more; 'kontiki up${dataFlagSuffix(layout.directory)}' starts it again`,
      ),
    );
    return 1;
  }
  return await stop({ keep });
}
