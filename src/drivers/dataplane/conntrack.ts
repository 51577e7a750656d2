/**
 * UDP has no end of a connection: while a client continues sending from its socket, the kernel sends to the endpoint that
 * it chose first. Flows that a Service no longer leads to are forgotten here, so that the next packet is a new choice.
 */
import { networkInterfaces } from 'node:os';
import { isFault } from '#src/base/fault.ts';
import type { ServicePort } from '#src/base/ports/dataplane.ts';
import { run } from '../system/commands.ts';

/** Deletions of one round; each may be of many flows. */
const DELETIONS_MAX = 500;

const FLOW = /\bsrc=(\S+) dst=(\S+) sport=(\d+) dport=(\d+) .*?\bsrc=(\S+) dst=\S+ sport=(\d+) dport=\d+/;

/** The arguments of `conntrack -D` for stale flows in the output of `conntrack -L`. Pure. */
export function staleFlows(listing: string, services: readonly ServicePort[], ownIps: readonly string[]): string[][] {
  const leadsTo = new Map<string, Set<string>>();
  for (const service of services.filter(({ protocol }) => protocol === 'UDP')) {
    const { endpoints, internal, outside = [], kept = [], externalIps = [], clusterIps, port, nodePort } = service;
    const targets = [...endpoints, ...(internal?.host ?? []), ...outside, ...kept];
    // A Service without other endpoints keeps its flows: a Pod that is not ready for a moment is better than none.
    if (targets.length === 0) continue;
    const addresses = [...clusterIps, ...externalIps].map((ip) => `${ip}:${port}`);
    // The other family has a port of the same number, which leads to other addresses.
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
 * The output of `conntrack -L` about flows to the ports of these Services, once for all clients. The list of a whole machine can be
 * too long for this process to read: each question to a DNS server is a flow for half a minute.
 */
async function flowsTo(services: readonly ServicePort[], program: string, which: readonly string[]): Promise<string> {
  const ports = [...new Set(services.flatMap(({ port, nodePort }) => [port, nodePort ?? port]))].join('|');
  const there = `src=[^ ]+ (dst=[^ ]+) sport=[0-9]+ (dport=(${ports})) .*`;
  const back = `(src=[^ ]+) dst=[^ ]+ (sport=[0-9]+) .*`;
  const anybodys = String.raw`src=x \1 sport=0 \2 \4 dst=x \5 dport=0`;
  const script = `{ "$@" || kill $$; } | LC_ALL=C sed -nE 's/.* ${there}${back}/${anybodys}/p' | sort -u`;
  return await run('/bin/sh', ['-c', script, 'sh', program, '-L', ...which]);
}

/**
 * Returns a function that takes the Services after each change of the rules, and removes stale flows if UDP Services have
 * changed.
 */
export function createFlowCleaner(program: string): (services: readonly ServicePort[]) => Promise<void> {
  let cleaned = '';
  return async (services) => {
    const udp = services.filter(({ protocol }) => protocol === 'UDP');
    const wanted = JSON.stringify(udp);
    if (udp.length === 0 || wanted === cleaned) return;
    const ownIps = Object.values(networkInterfaces()).flatMap((all) => (all ?? []).map(({ address }) => address));
    const stale: string[][] = [];
    // Each family is a table of its own.
    for (const family of udp.some((one) => one.family === 6) ? ['ipv4', 'ipv6'] : ['ipv4']) {
      const which = ['-f', family, '-p', 'udp'];
      const flows = staleFlows(await flowsTo(udp, program, which), udp, ownIps);
      stale.push(...flows.map((flow) => [...which, ...flow]));
    }
    for (const which of stale.slice(0, DELETIONS_MAX)) {
      await run(program, ['-D', ...which]).catch((error: unknown) => {
        // The flow ended by itself in the meantime.
        if (!(isFault(error) && error.message.includes('0 flow entries'))) throw error;
      });
    }
    // Flows over the limit, and those that failed, are looked for again when the rules are next repaired.
    if (stale.length <= DELETIONS_MAX) cleaned = wanted;
  };
}
