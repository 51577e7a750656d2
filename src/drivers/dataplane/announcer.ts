/**
 * Addresses of load balancers that this machine answers for. Each is added to the link in whose subnet it is, with a lifetime that
 * the kernel ends unless it is renewed. So a machine whose node process has died gives them up by itself. The machine's own servers
 * cannot be reached there.
 */
import type { NodeNetwork, HealthCheck, ServicePort } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/clock.ts';
import { run, findProgram } from '../system/commands.ts';
import { tableName } from './ruleset.ts';
import { networkInterfaces } from 'node:os';
import { loadFfi } from '../system/ffi.ts';
import { createServer, type Server } from 'node:http';
import { isFault } from '#src/base/fault.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_HEALTH_CHECK: ExpiringProblemKind = {
  part: 'load-balancers',
  effect: 'The load balancer of that Service gets no answer to its health check here.',
  remedy: 'Free the port.',
  afterMs: 0,
  expiresMs: 45_000,
};

/** A machine whose node process has died has it for so long beside the one that has taken over. Clients of both are served. */
export const ADDRESS_SECONDS = 10;

export interface Announcer {
  apply: (network: NodeNetwork, ips: readonly string[]) => Promise<void>;
}

interface Listed {
  ifname?: string;
  addr_info?: { prefixlen?: number; preferred_life_time?: number }[];
}

/** Put there by a node. All others are the machine's own, also those that a DHCP server lets it have for a time. */
const isLent = (one: NonNullable<Listed['addr_info']>[number]): boolean =>
  one.prefixlen === 32 && one.preferred_life_time === 0;

export function createAnnouncer(programs: { ip: string; nft: string }, log: Log): Announcer {
  const { ip, nft } = programs;
  const devices = new Map<string, string>();

  /**
   * The device with an address's subnet; undefined: there is none. `own`: the machine has the address anyway, and its other
   * servers are meant there, too.
   */
  async function placeOf(address: string): Promise<'own' | { device: string } | undefined> {
    const listed = JSON.parse(await run(ip, ['-j', 'address', 'show', 'to', `${address}/32`])) as Listed[];
    if (listed.some(({ addr_info: found = [] }) => !found.every(isLent))) return 'own';
    // An earlier process of this node may have put it there.
    const there = listed.find(({ ifname }) => ifname !== undefined)?.ifname;
    if (there !== undefined) return { device: there };
    // An address without a route must not delay the others; it is looked for again with them.
    const found = await run(ip, ['-j', 'route', 'get', address]).catch(() => '[]');
    const [route] = JSON.parse(found) as { dev?: string }[];
    return route?.dev === undefined ? undefined : { device: route.dev };
  }

  /** Refuse what is not for a Service: a server of the machine that listens everywhere does not mean these addresses. */
  async function guard(network: NodeNetwork, ips: readonly string[]): Promise<void> {
    const table = `ip ${tableName(network.clusterId)}-announced`;
    // Answers are to connections that the machine itself began from there.
    const to = `ct direction original meta l4proto != icmp ip daddr { ${ips.join(', ')} }`;
    const rules = `type filter hook input priority 0; ${to} reject`;
    const chain = ips.length === 0 ? '' : `table ${table} { chain input { ${rules}; }; }\n`;
    await run(nft, ['-f', '-'], `table ${table}\ndelete table ${table}\n${chain}`);
  }

  return {
    async apply(network, ips) {
      const wanted = new Map<string, string>();
      for (const address of ips) {
        const known = devices.get(address);
        const place = known === undefined ? await placeOf(address) : { device: known };
        if (place !== undefined && place !== 'own') wanted.set(address, place.device);
      }
      const gone = [...devices.keys()].filter((address) => !wanted.has(address));
      // Done each time: loading the machine's own firewall anew removes these rules, too.
      if (wanted.size + gone.length > 0) await guard(network, [...wanted.keys(), ...gone]);
      for (const [address, device] of wanted) {
        const life = `valid_lft ${ADDRESS_SECONDS} preferred_lft 0`;
        await run(ip, `address replace ${address}/32 dev ${device} ${life}`.split(' ')).catch((error: unknown) => {
          devices.delete(address); // The machine may have another link by now.
          throw error;
        });
        if (!devices.has(address)) log.info('answers for the address of a load balancer', { address, device });
        devices.set(address, device);
        // Each time: after a cut link was mended, neighbours may still know another holder.
        await tellNeighbours(address, device);
      }
      for (const address of gone) {
        await run(ip, ['address', 'del', `${address}/32`, 'dev', devices.get(address) ?? '']).catch(() => ''); // Its time was over.
        devices.delete(address);
      }
      if (gone.length > 0) await guard(network, [...wanted.keys()]);
    },
  };
}

/**
 * Gratuitous ARP: tells the neighbours of a machine that an address is at its link now, so that they need not wait until their
 * entry for the last holder ages. Node has no raw sockets: libc is called (node:ffi), or `arping` where that is not there.
 */

const AF_PACKET = 17;
const SOCK_RAW = 3;
const ETH_P_ARP = 0x0806;
/** struct sockaddr_ll */
const ADDRESS_BYTES = 20;

/** An ARP request of the address for itself, from its link to all. Pure. */
export function gratuitousArp(ip: string, mac: string): Buffer {
  const link = Buffer.from(mac.replaceAll(':', ''), 'hex');
  const address = Buffer.from(ip.split('.').map(Number));
  const all = Buffer.alloc(6, 0xff);
  const head = Buffer.from([0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0, 1]);
  return Buffer.concat([all, link, head, link, address, Buffer.alloc(6), address]);
}

function sendRaw(frame: Buffer, device: string): void {
  const ffi = loadFfi();
  const { functions } = ffi.dlopen('libc.so.6', {
    socket: { arguments: ['i32', 'i32', 'i32'], return: 'i32' },
    sendto: { arguments: ['i32', 'pointer', 'u64', 'i32', 'pointer', 'i32'], return: 'i64' },
    if_nametoindex: { arguments: ['pointer'], return: 'u32' },
    close: { arguments: ['i32'], return: 'i32' },
  });
  const protocol = ((ETH_P_ARP & 0xff) << 8) | (ETH_P_ARP >> 8);
  const to = Buffer.alloc(ADDRESS_BYTES);
  to.writeUInt16LE(AF_PACKET, 0);
  to.writeUInt16BE(ETH_P_ARP, 2);
  to.writeUInt32LE(Number(functions['if_nametoindex']!(Buffer.from(`${device}\0`))), 4);
  to.writeUInt8(6, 11);
  to.fill(0xff, 12, 18);
  const socket = Number(functions['socket']!(AF_PACKET, SOCK_RAW, protocol));
  if (socket < 0) throw new Error('no raw socket');
  const sent = Number(functions['sendto']!(socket, frame, BigInt(frame.length), 0, to, ADDRESS_BYTES));
  functions['close']!(socket);
  if (sent !== frame.length) throw new Error('not sent');
}

/** False when nothing here can say it; neighbours then learn it when their entries age. */
async function tellNeighbours(ip: string, device: string): Promise<boolean> {
  const mac = networkInterfaces()[device]?.find((one) => one.mac !== '00:00:00:00:00:00')?.mac;
  if (mac === undefined) return false;
  try {
    sendRaw(gratuitousArp(ip, mac), device);
    return true;
  } catch {
    // This Node has no FFI, or libc is another one.
    const arping = findProgram('arping');
    if (arping === undefined) return false;
    await run(arping, ['-U', '-c', '1', '-I', device, ip]).catch(() => ''); // arping exits with 1 when there is no answer.
    return true;
  }
}

export interface HealthChecks {
  apply: (checks: readonly HealthCheck[]) => void;
  close: () => void;
}

/**
 * Answers load balancers at `healthCheckNodePort`: whether this machine has endpoints of a Service. The answers are those of
 * kubernetes/pkg/proxy/healthcheck/service_health.go, 1.36.
 */
export function createHealthChecks(log: Log): HealthChecks {
  const servers = new Map<number, { server: Server; check: HealthCheck }>();

  function open(check: HealthCheck): void {
    const entry = { server: createServer(), check };
    servers.set(check.port, entry);
    entry.server.on('request', (_, response) => {
      const { namespace, name, endpoints } = entry.check;
      const body = { service: { namespace, name }, localEndpoints: endpoints, serviceProxyHealthy: true };
      response.writeHead(endpoints > 0 ? 200 : 503, {
        'content-type': 'application/json',
        'x-content-type-options': 'nosniff',
        'x-load-balancing-endpoint-weight': String(endpoints),
      });
      response.end(JSON.stringify(body));
    });
    entry.server.on('error', (error) => {
      log.warn(
        'a health check of a Service cannot be served',
        { port: check.port, error: error.message },
        NO_HEALTH_CHECK,
      );
      servers.delete(check.port);
    });
    entry.server.listen(check.port).unref();
  }

  function closeOne(port: number): void {
    const entry = servers.get(port);
    servers.delete(port);
    entry?.server.close();
    entry?.server.closeAllConnections();
  }

  return {
    apply(checks) {
      const wanted = new Set(checks.map(({ port }) => port));
      for (const port of servers.keys()) if (!wanted.has(port)) closeOne(port);
      for (const check of checks) {
        const known = servers.get(check.port);
        if (known) known.check = check;
        else open(check);
      }
    },
    close() {
      for (const port of servers.keys()) closeOne(port);
    },
  };
}

// UDP has no end of a connection: while a client goes on sending from its socket, the kernel sends to the endpoint that
// it chose first. Flows that a Service no longer leads to are forgotten here, so that the next packet is a new choice.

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
