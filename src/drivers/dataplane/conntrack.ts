/**
 * Deletes stale UDP conntrack entries. UDP has no connection end: while a client keeps sending from one socket, the
 * kernel sends to the endpoint that it chose first. Flows to endpoints that a Service no longer has are deleted here,
 * so that the next packet selects a new endpoint.
 */
import { networkInterfaces } from 'node:os';
import { isKontikiError } from '#src/base/errors.ts';
import type { DataplaneServicePort } from '#src/base/ports/dataplane.ts';
import { runSystemCommand } from '../system/commands.ts';

/** The maximum number of conntrack delete commands per cleanup; each may remove many flows. */
const DELETIONS_MAX = 500;

const FLOW = /\bsrc=(\S+) dst=(\S+) sport=(\d+) dport=(\d+) .*?\bsrc=(\S+) dst=\S+ sport=(\d+) dport=\d+/;

/** The arguments of `conntrack -D` for stale flows in the output of `conntrack -L`. Pure. */
export function findStaleUdpFlows(
  listing: string,
  services: readonly DataplaneServicePort[],
  ownIps: readonly string[],
): string[][] {
  const leadsTo = new Map<string, Set<string>>();
  for (const service of services.filter(({ protocol }) => protocol === 'UDP')) {
    const { endpoints, internal, outside = [], kept = [], externalIps = [], clusterIps, port, nodePort } = service;
    const targets = [...endpoints, ...(internal?.host ?? []), ...outside, ...kept];
    // Keep the UDP flows of a Service that has no other endpoints, because a Pod that is briefly not ready is better
    // than no endpoint.
    if (targets.length === 0) continue;
    const addresses = [...clusterIps, ...externalIps].map((ip) => `${ip}:${port}`);
    // The other IP family has a node port with the same number, which leads to different addresses.
    const own = ownIps.filter((ip) => ip.includes(':') === (service.family === 6));
    if (nodePort !== undefined) addresses.push(...own.map((ip) => `${ip}:${nodePort}`));
    const known = new Set(targets.map((target) => `${target.ip}:${target.port}`));
    for (const address of addresses) leadsTo.set(address, known);
  }
  const deletions = new Map<string, string[]>();
  for (const line of listing.split('\n')) {
    const [, , address = '', , port = '', endpoint = '', endpointPort = ''] = FLOW.exec(line) ?? [];
    const known = leadsTo.get(`${address}:${port}`);
    if (known === undefined || known.has(`${endpoint}:${endpointPort}`)) continue;
    const to = ['--orig-dst', address, '--orig-port-dst', port];
    const which = [...to, '--reply-src', endpoint, '--reply-port-src', endpointPort];
    deletions.set(which.join(' '), which);
  }
  return [...deletions.values()];
}

/**
 * Lists the flows to these Services' ports with `conntrack -L`, deduplicated across clients. The full list of a machine
 * can be too long for this process to read, because each DNS query is a flow for half a minute.
 */
async function flowsTo(
  services: readonly DataplaneServicePort[],
  program: string,
  which: readonly string[],
): Promise<string> {
  const ports = [...new Set(services.flatMap(({ port, nodePort }) => [port, nodePort ?? port]))].join('|');
  // A flow has four fields for each direction. Cutting them out takes an eighth of the time of a regular expression with
  // groups, which exceeded the command's time limit on a busy machine.
  const steps = [
    '{ "$@" || kill $$; }',
    String.raw`tr ' ' '\n'`,
    `grep -E '^(src|dst|sport|dport)='`,
    `paste -d ' ' - - - - - - - -`,
    `cut -d ' ' -f 2,4,5,7`,
    `grep -E ' dport=(${ports}) '`,
    'sort -u',
    String.raw`sed -E 's/(.+) (.+) (.+) (.+)/src=x \1 sport=0 \2 \3 dst=x \4 dport=0/'`,
  ];
  const script = `export LC_ALL=C; ${steps.join(' | ')}`;
  return await runSystemCommand('/bin/sh', ['-c', script, 'sh', program, '-L', ...which]);
}

/**
 * Returns a function that takes the Services after each change of the rules, and removes stale flows if UDP Services have
 * changed.
 */
export function createConntrackFlowCleaner(
  program: string,
): (services: readonly DataplaneServicePort[]) => Promise<void> {
  let cleaned = '';
  return async (services) => {
    const udp = services.filter(({ protocol }) => protocol === 'UDP');
    const wanted = JSON.stringify(udp);
    if (udp.length === 0 || wanted === cleaned) return;
    const ownIps = Object.values(networkInterfaces()).flatMap((all) => (all ?? []).map(({ address }) => address));
    const stale: string[][] = [];
    // Each IP family has its own conntrack table.
    for (const family of udp.some((one) => one.family === 6) ? ['ipv4', 'ipv6'] : ['ipv4']) {
      const which = ['-f', family, '-p', 'udp'];
      const flows = findStaleUdpFlows(await flowsTo(udp, program, which), udp, ownIps);
      stale.push(...flows.map((flow) => [...which, ...flow]));
    }
    for (const which of stale.slice(0, DELETIONS_MAX)) await deleteConntrackFlows(program, which);
    // Flows beyond the limit, and flows whose deletion failed, are retried when the rules are next repaired.
    if (stale.length <= DELETIONS_MAX) cleaned = wanted;
  };
}

export async function deleteConntrackFlows(program: string, which: readonly string[]): Promise<void> {
  await runSystemCommand(program, ['-D', ...which]).catch((error: unknown) => {
    // The flow expired in the meantime.
    if (!(isKontikiError(error) && error.message.includes('0 flow entries'))) throw error;
  });
}
