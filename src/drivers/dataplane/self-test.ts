/**
 * Tests the network as a Pod sees it. The node keeps one network namespace that is connected like a Pod's, at the first address of
 * its range, which no Pod gets. From there a short program connects to a Service whose only endpoint is that program itself, so
 * the packets pass the rules of Services, forwarding, the host's firewalls and masquerading. Then it resolves a name.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { Resolver } from 'node:dns/promises';
import { connect, type Socket } from 'node:net';
import type {
  NetworkTest,
  NetworkTestResults,
  NodeNetwork,
  PodAttachment,
  ServicePort,
  TestResult,
} from '#src/base/ports/dataplane.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { findProgram, run } from '../system/commands.ts';
import { waitFairly } from '../system/fair-wait.ts';
import { ipv4Number } from './family.ts';
import { HIGH_PORT_OFFSET } from './service-listeners.ts';

const ANSWER_MS = 2000;
const HOLDER_START_MS = 10_000;
/** Below the node ports. Nodes of one machine differ in their port. */
const FIRST_PORT = 20_000;
const PORTS = 10_000;

const firstAddressOf = (range: string): string => range.split('/')[0] ?? '';

/** The Service that the node with this range connects to. It has the first address of the Services' range, which no Service gets. */
export function selfTestService({ serviceCidr }: NodeNetwork, podCidr: string): ServicePort {
  const ip = firstAddressOf(podCidr);
  const port = FIRST_PORT + (Math.floor(ipv4Number(ip) / 2 ** (32 - Number(podCidr.split('/')[1]))) % PORTS);
  return {
    ...{ id: `self-test:${ip}`, protocol: 'TCP', clusterIps: [firstAddressOf(serviceCidr)], port },
    ...{ sessionAffinity: false, endpoints: [{ ip, port }] },
  };
}

/**
 * Runs in the namespace, since Node cannot make a socket in another one. It prints the two errors, or nulls. Its timeout counts
 * turns of the event loop, so that a machine that is merely busy does not fail.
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

export interface PodView {
  /** Faults: DATAPLANE_COMMAND when the test itself cannot run. */
  test(network: NodeNetwork, request: NetworkTest): Promise<NetworkTestResults>;
  /** The next test makes and connects a new namespace. */
  close(): void;
}

export function createPodView(options: { nsenter: string; attach: (pod: PodAttachment) => Promise<void> }): PodView {
  let holder: ChildProcess | undefined;

  function close(): void {
    holder?.kill('SIGKILL');
    holder = undefined;
  }

  return {
    close,
    async test(network, request) {
      const unshare = findProgram('unshare');
      if (unshare === undefined) return both({ result: 'not measured', detail: 'the program unshare is missing' });
      const isNew = holder === undefined || holder.exitCode !== null || holder.signalCode !== null;
      const { pid } = isNew ? (holder = await startHolder(unshare)) : holder!;
      const netnsPath = `/proc/${pid}/ns/net`;
      const ip = firstAddressOf(network.podCidr);
      try {
        if (isNew) await options.attach({ podUid: `self-test ${ip}`, ip, netnsPath });
      } catch (error) {
        close();
        const services: TestResult = { result: 'failed', detail: `a Pod cannot be connected: ${messageOf(error)}` };
        return { services, dns: { result: 'not measured', detail: 'Pods have no network' } };
      }
      const { clusterIps, port } = selfTestService(network, network.podCidr);
      const dns = request.dns === undefined ? [] : [request.dns.server, request.dns.name];
      const args = [`--net=${netnsPath}`, process.execPath, '-', clusterIps[0]!, String(port), ...dns];
      const [serviceError, dnsError] = JSON.parse(await run(options.nsenter, args, PROGRAM)) as (string | null)[];
      // Another program may have removed its link or route.
      if (serviceError !== null) close();
      return {
        services: resultOf(`a connection from a Pod's network to the Service address ${clusterIps[0]}`, serviceError),
        dns: dnsResultOf(request, dnsError),
      };
    },
  };
}

/** A process in a new network namespace, which ends with this one. */
async function startHolder(unshare: string): Promise<ChildProcess> {
  const child = spawn(unshare, ['--net', '/bin/sh', '-c', 'echo; read _'], { stdio: 'pipe', cwd: '/', detached: true });
  const ready = Promise.withResolvers<void>();
  let said = '';
  const fail = (why: string): void =>
    ready.reject(new Fault('DATAPLANE_COMMAND', `${unshare} --net failed: ${why}`, 'later'));
  child.on('error', (error) => fail(error.message));
  child.on('close', (code) => fail(said.trim() || `exit code ${code}`));
  child.stderr?.on('data', (data: Buffer) => (said = String(data)));
  child.stdout?.once('data', () => ready.resolve());
  const timer = setTimeout(() => child.kill('SIGKILL'), HOLDER_START_MS);
  await ready.promise.finally(() => clearTimeout(timer));
  for (const one of [child, ...(child.stdio as unknown as Socket[])]) one.unref();
  return child;
}

/** Without privileges Pods share the network of the machine, so the test runs in this process, against the Service of the API. */
export async function testFromHost(request: NetworkTest): Promise<NetworkTestResults> {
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
  const cancel = waitFairly(ANSWER_MS, () => resolve(`no answer within ${ANSWER_MS / 1000} s`));
  return promise.finally(() => {
    cancel();
    socket.destroy();
  });
}

async function resolveError({ server, name }: NonNullable<NetworkTest['dns']>): Promise<string | null> {
  const resolver = new Resolver({ timeout: ANSWER_MS / 2, tries: 2 });
  resolver.setServers([server]);
  return await resolver.resolve4(name).then(
    () => null,
    (error: NodeJS.ErrnoException) => error.code ?? error.message,
  );
}

const both = (result: TestResult): NetworkTestResults => ({ services: result, dns: result });

const resultOf = (what: string, error: string | null | undefined): TestResult =>
  error === null
    ? { result: 'passed', detail: `${what} was answered` }
    : { result: 'failed', detail: `${what} failed: ${error}` };

const dnsResultOf = ({ dns }: NetworkTest, error: string | null | undefined): TestResult =>
  dns === undefined
    ? { result: 'not measured', detail: 'the Service kube-dns is missing, or is served by another DNS server' }
    : resultOf(`a query for ${dns.name} at ${dns.server}`, error);
