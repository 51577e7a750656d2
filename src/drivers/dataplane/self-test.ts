/**
 * Tests the network as a Pod sees it. The node keeps one network namespace that is connected like a Pod's, at the first
 * address of the node's Pod range, which no Pod gets. From there a short program connects to a Service whose only
 * endpoint is that program itself, so the packets pass the Service rules, forwarding, the host's firewalls and
 * masquerading. Then the program resolves a DNS name.
 * Read next: test-namespace.ts, crossing.ts (the test between machines).
 */
import { Resolver } from 'node:dns/promises';
import { connect } from 'node:net';
import { splitCidr, ipv4RangeSize } from '#src/base/cidr.ts';
import type {
  DataplaneServicePort,
  NetworkCheckResult,
  NetworkSelfTest,
  NetworkSelfTestResults,
  NodeNetwork,
} from '#src/base/ports/dataplane.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { ipv4ToNumber } from '#src/base/ip-numbers.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { setPauseTolerantTimeout } from '../system/fair-wait.ts';
import { HIGH_PORT_OFFSET } from './service-listeners.ts';
import { firstAddressOfCidr, type SelfTestNetns } from './test-namespace.ts';

const ANSWER_MS = 2000;
/** The first port for self-test Services, below the node port range. Each node of a machine uses a different port. */
const FIRST_PORT = 20_000;
const PORTS = 10_000;

/**
 * The self-test Service of the node with this Pod CIDR. It uses the first address of the Service range, which no real
 * Service gets.
 */
export function buildSelfTestService({ serviceCidr }: NodeNetwork, podCidr: string): DataplaneServicePort {
  const ip = firstAddressOfCidr(podCidr);
  const port = FIRST_PORT + (Math.floor(ipv4ToNumber(ip) / ipv4RangeSize(splitCidr(podCidr).prefix)) % PORTS);
  return {
    id: `self-test:${ip}`,
    protocol: 'TCP',
    clusterIps: [firstAddressOfCidr(serviceCidr)],
    port,
    sessionAffinity: false,
    endpoints: [{ ip, port }],
  };
}

/**
 * The test program. It runs as a process in the namespace, since Node cannot create a socket in another namespace, and
 * prints the two errors, or nulls. Its timeout counts event-loop turns, so that a machine that is merely busy does not
 * fail.
 */
const PROGRAM = `
const [host, port, server, name] = process.argv.slice(2);
const net = require('node:net');
const service = new Promise((done) => {
  let turns = ${ANSWER_MS / 100};
  setInterval(() => --turns === 0 && done('no answer within ${ANSWER_MS / 1000} s'), 100);
  net.createServer((socket) => socket.on('error', () => {}).end('.')).listen(port, '0.0.0.0', () =>
    net.connect(port, host).on('data', () => done(null)).on('error', (error) => done(error.code)).on('end', () => done('closed')));
});
const resolve = async () => {
  const resolver = new (require('node:dns').promises.Resolver)({ timeout: ${ANSWER_MS / 2}, tries: 2 });
  resolver.setServers([server]);
  await resolver.resolve4(name);
  return null;
};
Promise.all([service, server ? resolve().catch((error) => error.code) : null]).then((errors) => {
  require('node:fs').writeSync(1, JSON.stringify(errors));
  process.exit();
});
`;

/** Tests Services and DNS from the test namespace. @throws DATAPLANE_COMMAND if the test itself cannot run. */
export async function testNetworkFromPod(
  namespace: SelfTestNetns,
  network: NodeNetwork,
  request: NetworkSelfTest,
): Promise<NetworkSelfTestResults> {
  if (findProgram('unshare') === undefined)
    return both({ result: 'not measured', detail: 'the program unshare is missing' });
  let command: [string, ...string[]];
  try {
    command = await namespace.enter();
  } catch (error) {
    if (!isKontikiError(error, 'DATAPLANE_ATTACH')) throw error;
    return {
      services: { result: 'failed', detail: error.message },
      dns: { result: 'not measured', detail: 'Pods have no network' },
    };
  }
  const { clusterIps, port } = buildSelfTestService(network, network.podCidr);
  const dns = request.dns === undefined ? [] : [request.dns.server, request.dns.name];
  const [nsenter, ...inside] = command;
  const args = [...inside, process.execPath, '-', clusterIps[0]!, String(port), ...dns];
  const [serviceError, dnsError] = JSON.parse(await runSystemCommand(nsenter, args, PROGRAM)) as (string | null)[];
  // Another program may have removed the namespace's link or route, so the next test uses a new namespace.
  if (serviceError !== null) namespace.close();
  return {
    services: resultOf(`a connection from a Pod's network to the Service address ${clusterIps[0]}`, serviceError),
    dns: dnsResultOf(request, dnsError),
  };
}

/**
 * Tests the network from this process, against the API server's Service. Without privileges, Pods share the machine's
 * network.
 */
export async function testNetworkFromHost(request: NetworkSelfTest): Promise<NetworkSelfTestResults> {
  const { service, dns } = request;
  const [serviceError, dnsError] = await Promise.all([
    service &&
      connectError(service.ip, service.port).then(async (error) =>
        error !== null && service.port < 1024 ? await connectError(service.ip, service.port + HIGH_PORT_OFFSET) : error,
      ),
    dns && resolveError(dns),
  ]);
  return {
    services:
      service === undefined
        ? { result: 'not measured', detail: "the Service 'kubernetes' does not exist" }
        : resultOf(`a connection from this machine to the Service address ${service.ip}`, serviceError),
    dns: dnsResultOf(request, dnsError),
  };
}

function connectError(host: string, port: number): Promise<string | null> {
  const { promise, resolve } = Promise.withResolvers<string | null>();
  const socket = connect({ host, port }, () => resolve(null));
  socket.on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
  const cancel = setPauseTolerantTimeout(ANSWER_MS, () => resolve(`no answer within ${ANSWER_MS / 1000} s`));
  return promise.finally(() => {
    cancel();
    socket.destroy();
  });
}

async function resolveError({ server, name }: NonNullable<NetworkSelfTest['dns']>): Promise<string | null> {
  const resolver = new Resolver({ timeout: ANSWER_MS / 2, tries: 2 });
  resolver.setServers([server]);
  return await resolver.resolve4(name).then(
    () => null,
    (error: NodeJS.ErrnoException) => error.code ?? error.message,
  );
}

const both = (result: NetworkCheckResult): NetworkSelfTestResults => ({ services: result, dns: result });

const resultOf = (what: string, error: string | null | undefined): NetworkCheckResult =>
  error === null
    ? { result: 'passed', detail: `${what} was answered` }
    : { result: 'failed', detail: `${what} failed: ${error}` };

const dnsResultOf = ({ dns }: NetworkSelfTest, error: string | null | undefined): NetworkCheckResult =>
  dns === undefined
    ? { result: 'not measured', detail: 'the Service kube-dns is served by another DNS server' }
    : resultOf(`a query for ${dns.name} at ${dns.server}`, error);
