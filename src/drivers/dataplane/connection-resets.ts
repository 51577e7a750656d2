/**
 * Ends the TCP connections of this machine with Pods that are gone. A client that waits for an answer sends nothing, so
 * no rule could reject it: its socket is destroyed instead, in its own network namespace. Behind a Service address, only
 * conntrack knows to which Pod a socket leads. The entry is deleted last, so that a failed attempt can be repeated. That
 * also frees clients outside this machine, whose next packet reaches another endpoint and is reset there.
 */
import { createCidrMatcher } from '#src/base/cidr.ts';
import { assert } from '#src/base/errors.ts';
import type { ConnectionResets, NodeNetwork } from '#src/base/ports/dataplane.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { deleteConntrackFlows } from './conntrack.ts';
import type { PodNetworkLinks } from './pod-links.ts';

/** The limits of one call. The caller repeats it. */
const FLOWS_MAX = 4000;
const ADDRESSES_MAX = 250;
/** The kernel limits the size of a filter. */
const SOCKETS_PER_FILTER = 200;

const DIRECTION = /src=(\S+) dst=(\S+) sport=(\d+) dport=(\d+)/g;

interface ConnectionResetOptions {
  tools: { conntrack: string; ss: string; nsenter: string };
  /** Returns the network namespace that has this address, or undefined if that is another node's business. */
  namespaceOf: (ip: string) => string | undefined;
}

interface DeadFlow {
  /** The address of the surviving end, and the filter of `ss` for its socket. */
  ip: string;
  socket: string;
  /** The arguments of `conntrack -D` for all flows between the two ends. */
  entries: string;
}

/** Returns undefined if a program is missing. */
export function createConnectionResets(
  nsenter: string,
  links: Pick<PodNetworkLinks, 'find'>,
  network: () => NodeNetwork,
): ConnectionResets | undefined {
  const conntrack = findProgram('conntrack');
  const ss = findProgram('ss');
  if (conntrack === undefined || ss === undefined) return undefined;
  const tools = { conntrack, ss, nsenter };
  function namespaceOf(ip: string): string | undefined {
    const { nodeIp, clusterPodCidr } = (ip.includes(':') ? network().ipv6 : undefined) ?? network();
    if (ip === nodeIp || !createCidrMatcher(clusterPodCidr)(ip)) return '/proc/self/ns/net';
    return links.find((pod) => pod.ip === ip || pod.ip6 === ip)?.netnsPath;
  }
  return {
    withRange: (podCidr) => resetConnectionsWith(podCidr, { tools, namespaceOf }),
    async ofPod(podUid) {
      const pod = links.find((one) => one.podUid === podUid);
      if (pod === undefined) return;
      const filter = pod.ip6 === undefined ? `src ${pod.ip}` : `src ${pod.ip} or src [${pod.ip6}]`;
      await destroyTcpSockets(tools, { path: pod.netnsPath, filter });
    },
  };
}

async function resetConnectionsWith(podCidr: string, { tools, namespaceOf }: ConnectionResetOptions): Promise<void> {
  const which = ['-f', podCidr.includes(':') ? 'ipv6' : 'ipv4', '-p', 'tcp'];
  const flows = findDeadFlows(await listOpenFlows(tools.conntrack, which, podCidr), podCidr);
  const own = [...Map.groupBy(flows, ({ ip }) => ip)].filter(([ip]) => namespaceOf(ip) !== undefined);
  for (const [ip, ofAddress] of own.slice(0, ADDRESSES_MAX)) {
    for (let at = 0; at < ofAddress.length; at += SOCKETS_PER_FILTER) {
      const filter = ofAddress.slice(at, at + SOCKETS_PER_FILTER).map(({ socket }) => socket);
      const path = namespaceOf(ip);
      if (path !== undefined) await destroyTcpSockets(tools, { path, filter: filter.join(' or ') });
    }
    for (const entries of new Set(ofAddress.map((flow) => flow.entries)))
      await deleteConntrackFlows(tools.conntrack, [...which, ...entries.split(' ')]);
  }
}

/** Aborts the matching connections in a network namespace. A kernel without CONFIG_INET_DIAG_DESTROY ignores it. */
async function destroyTcpSockets(
  tools: { ss: string; nsenter: string },
  { path, filter }: { path: string; filter: string },
): Promise<void> {
  assert(filter !== '', 'invariant: ss gets a filter, since it would otherwise destroy every socket');
  await runSystemCommand(tools.nsenter, [`--net=${path}`, tools.ss, '--kill', '--tcp', '--numeric', filter]);
}

/** A busy machine's whole table is too long for this process, so it is narrowed by the text with which the range begins. */
async function listOpenFlows(conntrack: string, which: readonly string[], podCidr: string): Promise<string> {
  const prefix =
    /^(\d+\.\d+\.\d+\.)(?:0\/24|\d+\/32)$/.exec(podCidr)?.[1] ?? /^([\da-f:]+?:):/.exec(podCidr)?.[1] ?? '';
  const script = `{ "$@" || kill $$; } | grep -F 'src=${prefix}' | grep -vwE 'TIME_WAIT|CLOSE' | sed -n 1,${FLOWS_MAX}p`;
  return await runSystemCommand('/bin/sh', ['-c', script, 'sh', conntrack, '-L', ...which]);
}

function findDeadFlows(listing: string, podCidr: string): DeadFlow[] {
  const isGone = createCidrMatcher(podCidr);
  const host = (ip: string): string => (ip.includes(':') ? `[${ip}]` : ip);
  return listing.split('\n').flatMap((line) => {
    const [original, reply] = line.matchAll(DIRECTION);
    if (original === undefined || reply === undefined || isGone(original[1]!) === isGone(reply[1]!)) return [];
    // Each direction has the addresses as its sender's socket has them.
    const [, ip = '', peer = '', port, peerPort] = isGone(reply[1]!) ? original : reply;
    const socket = `( src ${host(ip)}:${port} dst ${host(peer)}:${peerPort} )`;
    return { ip, socket, entries: `--orig-src ${original[1]} --reply-src ${reply[1]}` };
  });
}
