/**
 * Tests of the DNS server inside a node: it serves the API's objects at the address of kube-dns, unless another DNS
 * server provides that Service.
 */
import { decode, encode, type RecordType } from 'dns-packet';
import test from 'ava';

import type { Datagrams } from '#src/base/ports/datagrams.ts';
import { createSimDatagramNet, createSimDatagrams } from '#src/sim/datagrams.ts';
import { type ClusterDns, createClusterDns } from '#src/network/dns/dns.ts';
import { createServerCache } from '#src/client/cache.ts';
import { createDnsService } from '#src/server/registry/first-objects.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { KontikiError } from '#src/base/errors.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';
import { settle } from '#test/support/virtual.ts';

const SERVICES = { group: '', version: 'v1', resource: 'services' };
const KUBE_SYSTEM = { namespace: 'kube-system' };
const SERVER = '10.96.0.10';
const NODE = '10.244.0.1';

interface Stage {
  plane: ControlPlane;
  dns: ClusterDns;
  /** The DNS server address that the first Pod was given. */
  toldFirst: Promise<string | undefined>;
  /** Whether the data plane was told to keep port 53 of the node's address for DNS. */
  isOwnPortReserved: () => boolean;
  ask: (name: string, options?: { type?: RecordType; port?: number; host?: string }) => Promise<string>;
}

async function stage(
  restrict: (datagrams: Datagrams) => Datagrams = (datagrams) => datagrams,
  net = createSimDatagramNet(),
): Promise<Stage> {
  const plane = await controlPlane();
  const { clock, log, admin, world } = plane;
  const random = createSimRandom(createPrng(3));
  const datagrams = createSimDatagrams(net, { clock, address: '10.244.0.9' });
  await createDnsService(admin, { serviceCidr: '10.96.0.0/16' });
  let isOwnPortReserved = false;
  const dns = createClusterDns({
    cache: createServerCache({ client: admin, clock, log, random }),
    clock,
    log,
    random,
    datagrams: restrict(datagrams),
    claimAddress: () => Promise.resolve(),
    onOwnAddressUsed: () => void (isOwnPortReserved = true),
    surroundings: () => ({ servers: [], stubDomains: {}, searches: [] }),
    config: { zone: 'cluster.local', clusterId: 'ours', nodeIp: NODE, ranges: ['10.96.0.0/16', '10.244.0.0/16'] },
  });
  dns.start();
  const toldFirst = dns.looked().then(() => dns.ownAddress());
  plane.controllers.start(1);
  await plane.pass(500);
  let id = 0;
  return {
    plane,
    dns,
    toldFirst,
    isOwnPortReserved: () => isOwnPortReserved,
    async ask(name, { type = 'A', port = 53, host = SERVER } = {}) {
      id += 1;
      const message = encode({ id, flags: 0x0100, questions: [{ name, type }] });
      const asked = {
        target: { host, port },
        transport: 'udp',
        message,
        accept: () => true,
        timeoutMs: 100,
      } as const;
      try {
        const { answers = [] } = decode(Buffer.from(await settle(world, datagrams.ask(asked))));
        return (
          answers.map((one) => ('data' in one && typeof one.data === 'string' ? one.data : one.type)).join(' ') ||
          'nothing'
        );
      } catch (error) {
        return (error as KontikiError).code;
      }
    },
  };
}

test("the node's DNS server resolves Services and their Pods, and follows changes to both", async (t) => {
  const { plane, dns, ask } = await stage();
  const { admin, pass } = plane;
  t.is(await ask('kube-dns.kube-system.svc.cluster.local'), SERVER);
  const spec = { clusterIP: 'None', selector: { app: 'db' }, ports: [{ port: 5432 }] };
  await admin.create(SERVICES, { apiVersion: 'v1', kind: 'Service', metadata: { name: 'db' }, spec } as never, {
    namespace: 'default',
  });
  t.is(await ask('db.default.svc.cluster.local'), 'nothing');
  const pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'db-0', labels: { app: 'db' } },
    spec: { hostname: 'db-0', subdomain: 'db', nodeName: 'n1', containers: [{ name: 'c', image: 'i' }] },
  };
  await admin.create({ ...SERVICES, resource: 'pods' }, pod as never, { namespace: 'default' });
  await pass(3000);
  const ip = await ask('db-0.db.default.svc.cluster.local');
  t.regex(ip, /^10\.244\./);
  t.is(await ask('db.default.svc.cluster.local'), ip);
  t.is(await ask(`${ip.replaceAll('.', '-')}.default.pod.cluster.local`), ip);
  t.is(
    await ask(`${ip.split('.').toReversed().join('.')}.in-addr.arpa`, { type: 'PTR' }),
    'db-0.db.default.svc.cluster.local',
  );
  t.deepEqual(dns.limits(), []);
  await dns.stop();
  t.is(await ask('db.default.svc.cluster.local'), 'DATAGRAM_UNREACHABLE');
});

test("the node's DNS server stops serving while the kube-dns Service has a selector, and resumes when the selector is removed", async (t) => {
  const { plane, ask, dns } = await stage();
  const { admin, pass } = plane;
  const select = (selector: object | null): Promise<unknown> =>
    admin.patch(SERVICES, 'kube-dns', { type: 'merge', body: { spec: { selector } } }, KUBE_SYSTEM);
  const servers = () => ask('ns.dns.cluster.local', { host: NODE });
  await select({ 'k8s-app': 'kube-dns' });
  t.is(await servers(), SERVER);
  // Keep querying throughout, including between the change and the server's reaction to it.
  for (let ms = 0; ms < 500; ms += 5) {
    await pass(5);
    await servers();
  }
  t.is(await servers(), 'nothing');
  t.is(await ask('kube-dns.kube-system.svc.cluster.local'), 'DATAGRAM_UNREACHABLE');
  t.regex(dns.serviceOutage() ?? '', /has no ready endpoint/);
  await select(null);
  await pass(500);
  t.is(await ask('kube-dns.kube-system.svc.cluster.local'), SERVER);
  t.is(dns.serviceOutage(), undefined);
  await admin.delete(SERVICES, 'kube-dns', KUBE_SYSTEM);
  await pass(500);
  t.regex(dns.serviceOutage() ?? '', /is missing/);
});

test('without permission for port 53, the DNS server reports a fallback port and Pods are not configured to use it', async (t) => {
  const { dns, ask } = await stage((datagrams) => ({
    ...datagrams,
    serve: async (options) => {
      if (options.port === 53) throw new KontikiError('DATAGRAM_PERMISSION', 'port 53 needs privileges', 'never');
      return await datagrams.serve(options);
    },
  }));
  t.is(await ask('kube-dns.kube-system.svc.cluster.local', { port: 10_053 }), SERVER);
  t.false(dns.isReachable());
  t.regex(dns.limits().join(), /answered at 10\.96\.0\.10:10053, since port 53 needs privileges/);
});

test('while port 53 is in use, Pods still get the cluster DNS address, since their DNS configuration cannot change later', async (t) => {
  let isTaken = true;
  const { plane, dns, ask } = await stage((datagrams) => ({
    ...datagrams,
    serve: async (options) => {
      if (isTaken) throw new KontikiError('DATAGRAM_ADDRESS_IN_USE', 'port 53 is in use by another program', 'later');
      return await datagrams.serve(options);
    },
  }));
  t.regex(dns.limits().join(), /in use by another program/);
  t.true(dns.isReachable());
  isTaken = false;
  await plane.pass(6000);
  t.is(await ask('kube-dns.kube-system.svc.cluster.local'), SERVER);
  t.deepEqual(dns.limits(), []);
});

test("the DNS server starts answering at the node's address as soon as it can bind to that address", async (t) => {
  let isTaken = true;
  const { plane, ask } = await stage((datagrams) => ({
    ...datagrams,
    serve: async (options) => {
      if (isTaken && options.host === NODE)
        throw new KontikiError('DATAGRAM_ADDRESS', 'the address is not there yet', 'later');
      return await datagrams.serve(options);
    },
  }));
  t.is(await ask('kube-dns.kube-system.svc.cluster.local'), SERVER);
  t.is(await ask('kube-dns.kube-system.svc.cluster.local', { host: NODE }), 'DATAGRAM_UNREACHABLE');
  isTaken = false;
  await plane.pass(6000);
  t.is(await ask('kube-dns.kube-system.svc.cluster.local', { host: NODE }), SERVER);
});

test('the DNS server does not probe for another cluster at an address that this host does not have', async (t) => {
  let asked = 0;
  const { dns } = await stage((datagrams) => ({
    ask(options) {
      asked += 1;
      return datagrams.ask(options);
    },
    serve: ({ host }) => Promise.reject(new KontikiError('DATAGRAM_ADDRESS', `cannot listen on ${host}`, 'later')),
  }));
  t.regex(dns.limits().join(), /cannot listen on 10\.96\.0\.10/);
  t.is(asked, 0);
});

test("when another cluster on the host serves the DNS address, Pods use their node's address instead", async (t) => {
  const net = createSimDatagramNet();
  const other = createSimDatagrams(net, { clock: (await controlPlane()).clock, address: SERVER });
  let id = 'theirs';
  const theirs: Parameters<Datagrams['serve']>[0] = {
    host: SERVER,
    port: 53,
    shared: true,
    handle(message, _, answer) {
      const { questions = [] } = decode(Buffer.from(message));
      const name = questions[0]?.name ?? '';
      answer(encode({ type: 'response', id: 1, questions, answers: [{ type: 'TXT', name, data: id }] }));
    },
  };
  let server = await other.serve(theirs);
  const { plane, dns, toldFirst, ask, isOwnPortReserved } = await stage(undefined, net);
  t.is(await toldFirst, NODE);
  t.true(isOwnPortReserved());
  t.false((await stage()).isOwnPortReserved(), 'not without another cluster');
  t.regex(dns.limits().join(), /10\.96\.0\.10:53 belongs to another cluster on this host \(theirs\)/);
  t.true(dns.isReachable());
  t.is(dns.ownAddress(), NODE);
  t.is(await ask('kube-dns.kube-system.svc.cluster.local', { host: NODE }), SERVER);
  // The other cluster's node restarts, and its Pods keep using that address.
  await server.close();
  await plane.pass(60_000);
  t.is(dns.ownAddress(), NODE);
  t.is(await ask('kube-dns.kube-system.svc.cluster.local'), 'DATAGRAM_UNREACHABLE');
  server = await other.serve(theirs);
  // Now respond as another node of the same cluster would. Nodes of one cluster share the port.
  id = 'ours';
  await plane.pass(6000);
  t.deepEqual(dns.limits(), []);
  t.is(dns.ownAddress(), undefined);
  t.is(await ask('kube-dns.kube-system.svc.cluster.local', { host: NODE }), SERVER, 'who was sent there asks on');
  await server.close();
  t.is(await ask('kube-dns.kube-system.svc.cluster.local'), SERVER);
});

test('kube-dns gets a free ClusterIP when another Service already has the tenth address of the Service range', async (t) => {
  const { admin } = await controlPlane();
  const other = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'other' },
    spec: { clusterIP: SERVER, ports: [{ port: 1 }] },
  };
  await admin.create(SERVICES, other as never, { namespace: 'default' });
  for (const _ of ['the first leader', 'the next one']) await createDnsService(admin, { serviceCidr: '10.96.0.0/16' });
  const made = await admin.get<{ metadata: object; spec?: { clusterIP?: string } }>(SERVICES, 'kube-dns', KUBE_SYSTEM);
  t.regex(made.spec?.clusterIP ?? '', /^10\.96\.\d+\.\d+$/);
  t.not(made.spec?.clusterIP, SERVER);
});
