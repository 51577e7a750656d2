/**
 * Manages the links of this node's Pods: creates them, removes them, and restores what another program has undone on
 * the host side.
 */
import { readFileSync, readlinkSync } from 'node:fs';
import { createPerKeyTaskQueue } from '#src/base/in-sequence.ts';
import type { NodeNetwork, PodNetworkAttachment } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import { runSystemCommand } from '../system/commands.ts';
import { attachPodLink, hostVethSetupCommands } from './attach.ts';
import { podDeviceName } from './devices.ts';
import { ensureLinkForwarding, hasNetworkDevice, readIpv6ProcTable, runIpBatch } from './host-network.ts';
import { hasIpv6Entries } from './leftovers.ts';
import { logRestoredNetworkState } from './restored.ts';
import { parseIpv4RouteTable } from './routes.ts';

export interface PodNetworkLinks {
  /** Connects a Pod. Idempotent. */
  attach(pod: PodNetworkAttachment, network: NodeNetwork): Promise<void>;
  detach(podUid: string, network: NodeNetwork): Promise<void>;
  /** Returns an attached Pod that still has its network namespace. */
  find(isMeant: (pod: PodNetworkAttachment) => boolean): PodNetworkAttachment | undefined;
  /** Restores missing links and routes. It starts no process while everything is in place. */
  repair(network: NodeNetwork): Promise<void>;
}

export function createPodNetworkLinks(options: {
  tools: { ip: string; nsenter: string };
  uplinkMtu: () => Promise<number>;
  log: Log;
}): PodNetworkLinks {
  const { tools, log } = options;
  /**
   * The attached Pods, each with the identity of its network namespace, because a PID may be reused after the Pod
   * exits.
   */
  const attached = new Map<string, { pod: PodNetworkAttachment; namespace: string }>();
  const inSequence = createPerKeyTaskQueue();

  async function connect(pod: PodNetworkAttachment, network: NodeNetwork): Promise<void> {
    const namespace = namespaceOf(pod);
    if (namespace === undefined)
      throw new KontikiError(
        'DATAPLANE_POD_GONE',
        `the process that held the network of pod ${pod.podUid} has exited`,
        'later',
      );
    const link = { ...linkOf(pod, namespace, network), mtu: await options.uplinkMtu(), network };
    if (!(await attachPodLink(tools, pod, link)))
      log.info('failed to enable route_localnet; NodePorts are not reachable on 127.0.0.1', { device: link.device });
    attached.set(pod.podUid, { pod, namespace });
  }

  async function repairOne(podUid: string, network: NodeNetwork): Promise<void> {
    const { pod, namespace } = attached.get(podUid) ?? {};
    if (pod === undefined || namespaceOf(pod) !== namespace) return void attached.delete(podUid);
    if (routed().has(`${pod.ip}/32`)) return;
    const device = podDeviceName(network.clusterId, podUid);
    // If the link still exists, only the host end is repaired; the Pod's end is left to the Pod.
    if (hasNetworkDevice(device)) await runIpBatch(tools.ip, hostVethSetupCommands(pod, { device, network }));
    else await connect(pod, network);
    logRestoredNetworkState(log, `the link or route of the Pod at ${pod.ip} was removed`);
  }

  return {
    attach: (pod, network) => inSequence(pod.podUid, () => connect(pod, network)),
    detach: (podUid, { clusterId }) =>
      inSequence(podUid, async () => {
        attached.delete(podUid);
        const device = podDeviceName(clusterId, podUid);
        if (hasNetworkDevice(device)) await runSystemCommand(tools.ip, ['link', 'del', 'dev', device]);
      }),
    find: (isMeant) =>
      attached.values().find(({ pod, namespace }) => isMeant(pod) && namespaceOf(pod) === namespace)?.pod,
    async repair(network) {
      const there = routed();
      const failures: unknown[] = [];
      for (const [podUid, { pod }] of attached) {
        if (!there.has(`${pod.ip}/32`))
          await inSequence(podUid, () => repairOne(podUid, network)).catch((error: unknown) => failures.push(error));
        else if (ensureLinkForwarding(podDeviceName(network.clusterId, podUid)))
          logRestoredNetworkState(log, `forwarding on the link of the Pod at ${pod.ip} was switched off`);
      }
      if (failures.length > 0) throw failures[0];
    },
  };
}

const routed = (): ReadonlyMap<string, string> => parseIpv4RouteTable(readFileSync('/proc/self/net/route', 'utf8'));

function namespaceOf({ netnsPath }: PodNetworkAttachment): string | undefined {
  try {
    return readlinkSync(netnsPath);
  } catch {
    return undefined; // The Pod has exited.
  }
}

/** Inspects the current state of a Pod's link. */
function linkOf(
  pod: PodNetworkAttachment,
  namespace: string,
  { clusterId }: NodeNetwork,
): { device: string; isThere: boolean; isStale: boolean; losesIpv6: boolean } {
  const pid = /^\/proc\/(\d+)\/ns\/net$/.exec(pod.netnsPath)?.[1];
  assert(pid, `netns path ${pod.netnsPath} is not /proc/<pid>/ns/net`);
  // Setting a Pod's address and default route in the machine's own network namespace would cut the machine off.
  if (namespace === readlinkSync('/proc/self/ns/net'))
    throw new KontikiError(
      'DATAPLANE_NAMESPACE',
      `process ${pid} of pod ${pod.podUid} has no network namespace of its own`,
      'later',
    );
  const device = podDeviceName(clusterId, pod.podUid);
  const hasLink = hasNetworkDevice(device);
  const isStale = hasLink && !hasNetworkDevice('eth0', pid);
  const isThere = hasLink && !isStale;
  const losesIpv6 = isThere && pod.ip6 === undefined && hasIpv6Entries(readIpv6ProcTable(pid, 'if_inet6'), 'eth0');
  return { device, isThere, isStale, losesIpv6 };
}
