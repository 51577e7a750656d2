/**
 * The data plane driver. It chooses a mode by what this process is allowed to do. As root with ip, nft and nsenter it
 * uses routed veth pairs and nftables. Otherwise it uses the engine's or loopback addresses and a userspace proxy.
 * Read next: routed.ts, service-nftables.ts (the table as text), leftovers.ts.
 */
import { hash, randomBytes } from 'node:crypto';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Dataplane } from '#src/base/ports/dataplane.ts';
import { runSystemCommand } from '../system/commands.ts';
import type { HostPortRules } from './host-port-rules.ts';
import { createRoutedDataplane, findNetworkTools } from './routed.ts';
import { createUserspaceDataplane } from './userspace.ts';

export interface DataplaneChoice {
  dataplane: Dataplane;
  mode: 'routed' | 'userspace';
  /** The reason why the data plane is not routed, as a sentence; empty when it is. */
  reason: string;
  /** The hostPort rules, for the runtime whose Pods this data plane connects. */
  hostPorts: HostPortRules;
}

/**
 * Tests what routed mode needs on a temporary device, because root in a container may still lack the privileges.
 * Returns the reason why the mode is unavailable, or '' if it works.
 */
export async function routedModeUnavailableReason(): Promise<string> {
  if (process.getuid?.() !== 0)
    return 'not root: Pods have no network namespace of their own, Services go through a userspace proxy';
  const { tools, missing } = findNetworkTools();
  if (!tools)
    return `the programs ${missing.join(', ')} are missing (Debian: iproute2, nftables, util-linux): Services go through a userspace proxy`;
  const probe = `kq${hash('sha256', randomBytes(8), 'hex').slice(0, 8)}`;
  const tryDevice = async (): Promise<void> => {
    await runSystemCommand(tools.ip, ['link', 'add', probe, 'type', 'veth', 'peer', 'name', `${probe}p`]);
    await runSystemCommand(tools.ip, ['link', 'del', 'dev', probe]);
  };
  const rules = 'table ip kontiki-probe { chain c { type nat hook output priority -100; }; }\n';
  try {
    // The checks run in parallel, because the rest of the node's startup waits for them.
    await Promise.all([tryDevice(), runSystemCommand(tools.nft, ['-c', '-f', '-'], rules)]);
    return '';
  } catch (error) {
    return `root here may not create network devices or nftables rules (${errorMessageOf(error)}): Services go through a userspace proxy`;
  }
}

export async function createDataplane(options: { log: Log }): Promise<DataplaneChoice> {
  const reason = await routedModeUnavailableReason();
  const { tools } = findNetworkTools();
  if (reason === '' && tools) {
    const dataplane = createRoutedDataplane({ tools, log: options.log });
    return { dataplane, mode: 'routed', reason, hostPorts: dataplane.hostPorts };
  }
  const dataplane = createUserspaceDataplane({ log: options.log, reason });
  return { dataplane, mode: 'userspace', reason, hostPorts: dataplane.hostPorts };
}
