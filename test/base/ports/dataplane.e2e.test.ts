import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { createConntrackFlowCleaner, findStaleUdpFlows } from '#src/drivers/dataplane/conntrack.ts';
import { judgeFirewalls } from '#src/drivers/dataplane/firewall.ts';
import { createDataplaneLock } from '#src/drivers/dataplane/ownership.ts';
import { createUserspaceDataplane } from '#src/drivers/dataplane/userspace.ts';
import { findProgram, runSystemCommand } from '#src/drivers/system/commands.ts';
import { clusterNetDevicePrefix } from '#src/drivers/dataplane/devices.ts';
import { findNetworkTools } from '#src/drivers/dataplane/routed.ts';
import { renderServiceTable } from '#src/drivers/dataplane/service-nftables.ts';
import type { Dataplane, DataplaneServicePort, NodeNetwork } from '#src/base/ports/dataplane.ts';
import { runInShell, SHELL_QUEUE_MAX } from '#src/drivers/system/shells.ts';
import { createSimDataplane, createSimDataplaneHost } from '#src/sim/dataplane.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { withOldIptables } from '#test/support/old-netfilter.ts';

const network: NodeNetwork = {
  clusterId: 'abcdef01-2345',
  podCidr: '10.1.0.0/24',
  nodeIp: '10.1.0.1',
  clusterPodCidr: '10.1.0.0/16',
  serviceCidr: '10.2.0.0/16',
};

const web: DataplaneServicePort = {
  id: 'default/web:http',
  protocol: 'TCP',
  clusterIps: ['10.2.0.9'],
  port: 80,
  sessionAffinity: false,
  endpoints: [
    { ip: '10.1.0.2', port: 8080 },
    { ip: '10.1.0.3', port: 8080 },
  ],
};

/** A NodePort from the port range that only this file's cluster uses. */
const NODE_PORT = 21_877;

/** Flags for unshare that add a PID namespace, so that all of the lab's processes end with it. */
const ALONE = ['--net', '--pid', '--fork', '--kill-child', '--mount-proc'];

function canMakeNamespaces(): boolean {
  if (process.getuid?.() !== 0 || !findNetworkTools().tools) return false;
  try {
    execFileSync('unshare', [...ALONE, 'true']);
    return true;
  } catch {
    return false; // This container does not allow creating namespaces.
  }
}

needs('root with ip, nft and network namespaces', canMakeNamespaces())(
  'routed: Pods reach each other and Services, hairpin included, and nothing is left behind',
  async (t) => {
    const lab = fileURLToPath(new URL('../../support/dataplane-lab.ts', import.meta.url));
    const { stdout } = await promisify(execFile)('unshare', [...ALONE, ...withOldIptables, process.execPath, lab], {
      timeout: 600_000,
      killSignal: 'SIGKILL',
    });
    t.deepEqual(JSON.parse(stdout), {
      mode: 'routed',
      reason: '',
      // The Pod's own default route is kept. The links have no IPv6 addresses, because the NetworkPolicy rules cover
      // only IPv4.
      ownRoute: 'default dev lo scope link',
      linksWithIpv6: [],
      hostToPod: 'a ::ffff:10.210.0.1',
      podToPod: 'b ::ffff:10.210.0.2',
      heardFromPod: '10.210.0.2',
      hostToService: ['a', 'b'],
      podToServiceWithHairpin: ['a', 'b'],
      besideRoutingByMark: 'unaffected',
      nodePort: ['a', 'b'],
      nodePortOfLoopback: ['a', 'b'],
      noEndpoints: 'ECONNREFUSED',
      afterRemoval: ['b'],
      afterFlush: 'b ::ffff:10.210.0.2',
      stray: 'quiet',
      // While no DNS server listens, a query is dropped rather than rejected, so that clients keep waiting during a
      // restart.
      withoutNames: 'silence',
      // With session affinity a client gets one of two endpoints, keeps it when five more are added, moves when it is
      // removed, and does not move back when it returns.
      affinity: ['one', 'same', 'other', 'same'],
      chains: ['h2t600', 'nh2t600'],
      udpReplaced: ['a', 'a', findProgram('conntrack') === undefined ? 'a' : 'b'],
      networkPolicies: {
        podToClosed: 'TIMEOUT',
        podToClosedByService: 'TIMEOUT',
        hostToClosed: 'b ::ffff:10.210.0.1',
        closedToItselfByService: 'b ::ffff:10.210.0.1',
        closedToPod: 'a ::ffff:10.210.0.3',
        podToClosedAfterRepair: 'TIMEOUT',
        podToOpen: 'b ::ffff:10.210.0.2',
        openToPod: 'a ::ffff:10.210.0.3',
        openToHost: 'b ::ffff:10.210.0.1',
        muteToPod: 'TIMEOUT',
        muteToHost: 'TIMEOUT',
        // A Pod without allowed egress can reach only the cluster's own DNS address.
        muteToNames: 'ECONNREFUSED',
        muteToOtherNames: 'TIMEOUT',
        muteWithoutItsNode: 'b ::ffff:10.210.0.2',
        muteNoMore: 'b ::ffff:10.210.0.2',
      },
      usedByNeighbour: [true, false],
      hostPorts: {
        failures: '',
        outside: 'b ::ffff:198.51.100.7',
        atOneAddress: 'b ::ffff:198.51.100.7',
        otherAddress: 'ECONNREFUSED',
        pod: 'b ::ffff:10.210.0.2',
        itself: 'b',
        machine: 'b ::ffff:10.210.0.1',
        udp: 'b 198.51.100.1',
        udpSecondAddress: 'b 10.210.0.1',
        closedToOutside: 'TIMEOUT',
        closedToOutsideByUdp: 'silence',
        openToFriend: 'b ::ffff:10.210.0.2',
        // The node itself can still reach the isolated Pod, as the kubelet's probes must.
        closedToMachine: 'b ::ffff:198.51.100.1',
        closedWithoutRules: 'ECONNRESET',
        openToFriendAgain: 'b ::ffff:10.210.0.2',
        nextPod: 'a ::ffff:198.51.100.7',
        port53: '',
        namesOutside: 'a 198.51.100.1',
        namesOfPods: 'the node 10.210.0.1',
        namesOfMachine: 'the node 127.0.0.53',
        closed: 'ECONNREFUSED',
        sharedFailures: '',
        sharedOwn: 'b b',
        sharedOther: 'a a',
        sharedMachine: 'b b',
        localPort53: '',
        localPort53ByUdp: 'b 10.210.0.1',
        localPort53ByTcp: 'b',
        reservedPort53ByUdp: 'the node 10.210.0.1',
        reservedPort53: ['TCP', 'UDP']
          .map(
            (protocol) =>
              `hostPort 53/${protocol} cannot be opened: the cluster's DNS server answers Pods at 10.210.0.1:53`,
          )
          .join('; '),
      },
      policies: {
        // A connection to a load balancer port that no Service uses is refused, even if the machine itself listens on
        // it.
        balancer: [
          'told',
          'a ::ffff:198.51.100.7',
          'ECONNREFUSED',
          'ECONNREFUSED',
          '::ffff:198.51.100.50',
          'the machine itself',
          '',
        ],
        podToClusterIp: ['b'],
        hostToClusterIp: ['a', 'b'],
        podToExternalIp: ['a', 'b'],
        podToRestrictedIp: ['a', 'b'],
        outsideToExternalIp: ['a ::ffff:198.51.100.7'],
        outsideToNodePort: ['a ::ffff:198.51.100.7'],
        outsideToRestrictedIp: ['TIMEOUT'],
        outsideToItsPod: ['outside ::ffff:198.51.100.1'],
        loopbackToAnotherMachine: ['outside ::ffff:10.210.0.1'],
        outsideToItself: ['outside ::ffff:198.51.100.1'],
      },
      besideAnother: ['a', 'a ::ffff:10.210.0.3', 'a', 'b'],
      secondFamily: {
        podToPod: 'b fd00:1::2',
        podToService: 'b fd00:1::2',
        podToItselfByService: 'b fd00:1::1',
        hostToService: 'b fd00:1::1',
        nodePort: 'b fd00:1::2',
        nodePortOfLoopback: 'b fd00:1::1',
        nobody: 'ECONNREFUSED',
        affinity: ['one', 'same', 'other', 'same'],
        udpReplaced: ['a', 'a', findProgram('conntrack') === undefined ? 'a' : 'b'],
        linkLocal: 'TIMEOUT',
        closed: 'TIMEOUT',
        closedInIpv4: 'b ::ffff:10.210.0.2',
        switchedOff: '',
      },
      detached: '',
      // Only the firewall that drops forwarded packets remains, and it existed before the test.
      left: 'table ip filter { chain FORWARD { type filter hook forward priority filter; policy drop; } }',
    });
  },
);

test('the nftables ruleset has one chain per endpoint count, not one per Service', (t) => {
  const many = Array.from({ length: 50 }, (_, i) => ({ ...web, id: `default/s${i}`, clusterIps: [`10.2.1.${i}`] }));
  const text = renderServiceTable(network, many);
  t.is(text.match(/chain r2 /g)?.length, 1);
  t.is(text.match(/: goto r2/g)?.length, 50);
});

test('the nftables ruleset rejects connections to a Service without endpoints instead of letting them time out', (t) => {
  const text = renderServiceTable(network, [{ ...web, endpoints: [] }]);
  t.regex(text, /add element \S+ \S+ noep \{ 10\.2\.0\.9\. 6\. 80 \}/);
  t.notRegex(text, /goto r0/);
});

test('findStaleUdpFlows selects only the UDP flows whose destination is no longer an endpoint of their Service', (t) => {
  const flow = (to: string, port: number, from: string): string =>
    `udp      17 29 src=10.1.0.7 dst=${to} sport=4000 dport=${port} [UNREPLIED] src=${from} dst=10.1.0.7 sport=8080 dport=4000 mark=0 use=1`;
  const listing = [
    flow('10.2.0.9', 80, '10.1.0.2'),
    flow('10.2.0.9', 80, '10.1.0.99'),
    flow('10.2.0.9', 81, '10.1.0.99'),
    flow('192.168.0.1', 30_080, '10.1.0.99'),
    flow('203.0.113.1', 30_080, '203.0.113.1'),
  ].join('\n');
  const service: DataplaneServicePort = { ...web, protocol: 'UDP', nodePort: 30_080 };
  t.deepEqual(
    findStaleUdpFlows(listing, [service], ['192.168.0.1']).map((which) => [which[1], which[5]]),
    [
      ['10.2.0.9', '10.1.0.99'],
      ['192.168.0.1', '10.1.0.99'],
    ],
  );
  t.deepEqual(findStaleUdpFlows(listing, [web], ['192.168.0.1']), []);
  t.deepEqual(
    findStaleUdpFlows(listing, [{ ...service, kept: [{ ip: '10.1.0.99', port: 8080 }] }], ['192.168.0.1']),
    [],
  );
  t.deepEqual(findStaleUdpFlows(listing, [{ ...service, endpoints: [] }], ['192.168.0.1']), [], 'with nobody to go to');
  const second: DataplaneServicePort = { ...service, family: 6, clusterIps: [], endpoints: [] };
  const alive = flow('192.168.0.1', 30_080, '10.1.0.2');
  t.deepEqual(findStaleUdpFlows(alive, [service, second], ['192.168.0.1', 'fe80::1']), []);
});

test('the flow cleaner finds a stale flow among 100,000 others, and reports why conntrack cannot list them', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-flows-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const program = join(directory, 'conntrack');
  const deleted = join(directory, 'deleted');
  const flow = (port: number): string =>
    `udp 17 29 src=10.1.0.7 dst=10.2.0.9 sport=4000 dport=${port} src=10.1.0.99 dst=10.1.0.7 sport=8080 dport=4000 use=1`;
  const listing = `yes '${flow(53)}' | head -n 50000; yes '${flow(80)}' | head -n 50000`;
  writeFileSync(program, `#!/bin/sh\nif [ "$1" = -L ]; then ${listing}; else echo "$@" >> ${deleted}; fi\n`, {
    mode: 0o755,
  });
  await createConntrackFlowCleaner(program)([{ ...web, protocol: 'UDP' }]);
  t.is(
    readFileSync(deleted, 'utf8'),
    '-D -f ipv4 -p udp --orig-dst 10.2.0.9 --orig-port-dst 80 --reply-src 10.1.0.99 --reply-port-src 8080\n',
  );
  writeFileSync(program, '#!/bin/sh\necho "not permitted" >&2\nexit 1\n');
  await t.throwsAsync(createConntrackFlowCleaner(program)([{ ...web, protocol: 'UDP' }]), { message: /not permitted/ });
});

/** A chain as `nft list chains` shows it. */
const chain = (table: string, name: string, hook: string, policy: string): string =>
  `table ${table} {\n\tchain ${name} {\n\t\ttype filter hook ${hook} priority filter; policy ${policy};\n\t}\n}\n`;
const firewalls: [string, string, string | undefined][] = [
  ['none', '', undefined],
  ['firewalld', chain('inet firewalld', 'filter_FORWARD', 'forward', 'accept'), 'firewall-cmd --permanent'],
  [
    'ufw',
    `${chain('ip filter', 'INPUT', 'input', 'drop')}table ip filter {\n\tchain ufw-user-input {\n\t}\n}`,
    'ufw allow',
  ],
  [
    'a drop policy on INPUT',
    chain('ip filter', 'INPUT', 'input', 'drop'),
    'iptables -I INPUT -s 10.1.0.0/16 -j ACCEPT',
  ],
  [
    'a drop policy in a custom table',
    chain('inet mine', 'fwd', 'forward', 'drop'),
    'insert rule inet mine fwd iifname',
  ],
  ['no report for an IPv6 chain when Pods have no IPv6', chain('ip6 filter', 'FORWARD', 'forward', 'drop'), undefined],
];
for (const [name, listing, command] of firewalls) {
  test(`judgeFirewalls reports a firewall that blocks Pod traffic, with the command that fixes it: ${name}`, async (t) => {
    const { blocks: limits } = await judgeFirewalls(network, () => Promise.resolve(listing));
    t.deepEqual(
      limits.map((limit) => limit.includes(command ?? 'nothing')),
      command === undefined ? [] : [true],
    );
    const opened = `${listing} ip saddr 10.1.0.0/16 accept iifname "${clusterNetDevicePrefix(network.clusterId)}*" accept`;
    t.deepEqual(
      (await judgeFirewalls(network, (what) => Promise.resolve(what === 'chains' ? listing : opened))).blocks,
      [],
    );
  });
}

test('the suggested firewalld command names the Pod CIDR of each IP family that is not trusted yet', async (t) => {
  const ipv6 = { podCidr: '', nodeIp: '', clusterPodCidr: 'FD00:10:64:0::/64', serviceCidr: '' };
  const listing = `${chain('inet firewalld', 'filter_FORWARD', 'forward', 'accept')} ip saddr 10.1.0.0/16 accept`;
  const [limit] = (await judgeFirewalls({ ...network, ipv6 }, () => Promise.resolve(listing))).blocks;
  t.regex(limit ?? '', /--zone=trusted --add-source=fd00:10:64::\/64 && /);
});

test('runInShell runs programs in pooled shells, each with its own arguments, input and result', async (t) => {
  const limits = { timeoutMs: 10_000, outputBytesMax: 100_000 };
  const sh = (script: string, input = '', more = {}): ReturnType<typeof runInShell> =>
    runInShell('/bin/sh', ['-c', script], input, { ...limits, ...more });
  const many = Array.from({ length: 12 }, (_, i) => sh(`cat; echo "it's ${i}" >&2; exit ${i}`, `é $(x) \`y\` ${i}\n`));
  for (const [i, ended] of (await Promise.all(many)).entries())
    t.deepEqual(ended, { code: i, stdout: `é $(x) \`y\` ${i}\n`, stderr: `it's ${i}\n` });
  await t.throwsAsync(sh('sleep 100', '', { timeoutMs: 100 }), { message: 'no end after 100 ms' });
  await t.throwsAsync(sh('yes'), { message: 'more than 100000 bytes of output' });
  t.deepEqual(await sh('kill $PPID; sleep 0.1; exit 3'), { code: 3, stdout: '', stderr: '' });
  await t.throwsAsync(sh('kill -9 $PPID'), { message: 'the shell that ran it has ended' });
  t.is((await sh('echo again')).stdout, 'again\n');
  const long = `it's é\n`.repeat(50_000);
  t.is(await runSystemCommand('/bin/cat', [], long), long);
  // The input file is already unlinked, so a killed process leaves no file behind.
  t.regex(await runSystemCommand('/bin/readlink', ['/proc/self/fd/0'], long), / \(deleted\)$/m);
  const loud = await t.throwsAsync(runSystemCommand('/bin/sh', ['-c', `printf 'wrong: %060000d' 0 >&2; exit 1`]));
  t.regex(loud?.message ?? '', /wrong: 0{900,1000}$/);
  await t.throwsAsync(runSystemCommand('/no/such', ['program']), {
    code: 'DATAPLANE_COMMAND',
    message: /no\/such program failed: .*not found/,
  });
});

test.serial(
  'programs beyond the limit of the shell queue are rejected at once, and the queued ones still run',
  async (t) => {
    const all = await Promise.allSettled(
      Array.from({ length: SHELL_QUEUE_MAX + 10 }, () => runSystemCommand('/bin/test', ['x'])),
    );
    const refused = all.flatMap((one) => (one.status === 'rejected' ? [one.reason as Error] : []));
    t.is(refused.length, 6);
    t.like(refused[0], {
      code: 'DATAPLANE_COMMAND',
      retry: 'later',
      message: '/bin/test x failed: it was not started: 1000 programs wait for their turn already; try again later',
    });
  },
);

test('running a program reports a lack of file descriptors, and works again once some are free', async (t) => {
  const script = `
    import { closeSync, openSync } from 'node:fs';
    import { runSystemCommand } from '#src/drivers/system/commands.ts';
    const files = [];
    try {
      for (;;) files.push(openSync('/dev/null'));
    } catch {}
    const all = await Promise.allSettled(Array.from({ length: 6 }, () => runSystemCommand('/bin/echo', ['early'])));
    for (const file of files) closeSync(file);
    console.log(all.filter(({ reason }) => reason?.code === 'DATAPLANE_COMMAND').length, await runSystemCommand('/bin/echo', ['late']));`;
  const started = ['-c', 'ulimit -n 100; exec "$@"', 'sh', process.execPath, '--input-type=module', '-e', script];
  const { stdout } = await promisify(execFile)('/bin/sh', started, { timeout: 60_000 });
  t.is(stdout.trim(), '6 late');
});

test('the data plane lock passes to the next waiting node when its holder releases it', async (t) => {
  // This timer keeps the test process alive, because the lock does not.
  const alive = setInterval(() => undefined, 1000);
  t.teardown(() => clearInterval(alive));
  const name = `test-${process.pid}`;
  const first = createDataplaneLock(name);
  const second = createDataplaneLock(name);
  await first.acquire();
  const waiting = second.acquire();
  t.true(first.owns());
  t.false(second.owns());
  // Gives the second owner time to connect to the first, as it would in a real cluster.
  await new Promise((resolve) => setTimeout(resolve, 50));
  await first.release();
  await waiting;
  t.true(second.owns());
  await second.release();
});

test("the data plane's owner finishes its pending work before the next owner starts", async (t) => {
  const alive = setInterval(() => undefined, 1000);
  t.teardown(() => clearInterval(alive));
  const first = createDataplaneLock(`work-${process.pid}`);
  const second = createDataplaneLock(`work-${process.pid}`);
  await first.acquire();
  const work = Promise.withResolvers<void>();
  const order: string[] = [];
  const working = first.during(async () => {
    await work.promise;
    order.push('rules written');
  });
  const next = second.acquire().then(() => order.push('next owner'));
  const released = first.release(() => Promise.resolve(void order.push('last work')));
  t.false(first.owns(), 'and it begins nothing more');
  // This is long enough for the second owner to take the lock if it were free.
  await new Promise((resolve) => setTimeout(resolve, 150));
  t.deepEqual(order, []);
  work.resolve();
  await Promise.all([working, released, next]);
  t.deepEqual(order, ['rules written', 'last work', 'next owner']);
  await second.release();
});

function fetchText(port: number, host: string): Promise<string> {
  return new Promise((resolve) => {
    const request = get({ host, port, agent: false, timeout: 2000 }, (response) => {
      let text = '';
      response.on('data', (chunk: Buffer) => (text += chunk.toString()));
      response.on('end', () => resolve(text));
    });
    request.on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'error'));
  });
}

/** Starts a web server on this address that responds with the address. */
async function serveAddress(
  t: ExecutionContext,
  host: string,
): Promise<{ ip: string; port: number; close: () => void }> {
  const server = createServer((_, response) => response.end(host)).listen(0, host);
  await once(server, 'listening');
  t.teardown(() => void server.close());
  return { ip: host, port: (server.address() as AddressInfo).port, close: () => void server.close() };
}

async function userspaceDataplane(
  t: ExecutionContext,
  options: { connectTimeoutMs?: number } = {},
): Promise<Dataplane> {
  const log = memoryLog();
  const dataplane = createUserspaceDataplane({ log, reason: 'a test', ...options });
  t.teardown(async () => {
    await dataplane.release();
    if (!t.passed) for (const line of log.lines) t.log(line.message, line.fields);
  });
  await dataplane.prepareNode({
    ...network,
    hostIp: '127.77.2.1',
    clusterId: `user${process.pid}-${options.connectTimeoutMs}`,
  });
  await dataplane.acquire();
  return dataplane;
}

test('userspace data plane: balances over endpoints, skips one that refuses connections, and closes removed Services', async (t) => {
  const a = await serveAddress(t, '127.77.0.2');
  const b = await serveAddress(t, '127.77.0.3');
  const dataplane = await userspaceDataplane(t);
  const service: DataplaneServicePort = {
    ...web,
    clusterIps: ['127.77.1.1'],
    port: 18_080,
    nodePort: NODE_PORT,
    endpoints: [a, b],
  };
  await dataplane.applyServices([service]);
  for (const host of ['127.0.0.1', '127.77.2.1']) t.regex(await fetchText(NODE_PORT, host), /^127\.77\.0\./);
  const answers = new Set([await fetchText(18_080, '127.77.1.1'), await fetchText(18_080, '127.77.1.1')]);
  t.deepEqual([...answers].toSorted(), ['127.77.0.2', '127.77.0.3']);

  a.close();
  t.is(await fetchText(18_080, '127.77.1.1'), '127.77.0.3');
  t.is(await fetchText(18_080, '127.77.1.1'), '127.77.0.3');

  await dataplane.applyServices([{ ...service, endpoints: [] }]);
  t.is(await fetchText(18_080, '127.77.1.1'), 'ECONNRESET');
  await dataplane.applyServices([]);
  t.is(await fetchText(18_080, '127.77.1.1'), 'ECONNREFUSED');
});

test('userspace data plane: a node that stops while it opens Service addresses releases them all', async (t) => {
  const dataplane = await userspaceDataplane(t, { connectTimeoutMs: 2001 });
  const hosts = Array.from({ length: 20 }, (_, at) => `127.77.3.${at + 1}`);
  const opening = dataplane.applyServices(
    hosts.map((host) => ({ ...web, clusterIps: [host], port: 18_080, endpoints: [] })),
  );
  await dataplane.release();
  await opening;
  const answers = await Promise.all(hosts.map((host) => fetchText(18_080, host)));
  t.deepEqual([...new Set(answers)], ['ECONNREFUSED']);
});

test('userspace data plane: applying many Services does not block the event loop', async (t) => {
  const dataplane = await userspaceDataplane(t, { connectTimeoutMs: 2002 });
  const slow: DataplaneServicePort = {
    ...web,
    get clusterIps() {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
      return [];
    },
  };
  let turns = 0;
  const counting = setInterval(() => (turns += 1), 1);
  await dataplane.applyServices(Array.from({ length: 50 }, () => slow));
  clearInterval(counting);
  t.true(turns >= 5, `${turns} turns in more than 50 ms`);
});

test('userspace data plane: with session affinity a client keeps its endpoint while that exists, whatever the others do', async (t) => {
  const a = await serveAddress(t, '127.77.0.5');
  const b = await serveAddress(t, '127.77.0.6');
  const c = await serveAddress(t, '127.77.0.7');
  const dataplane = await userspaceDataplane(t, { connectTimeoutMs: 3000 });
  const service = { ...web, clusterIps: ['127.77.1.3'], port: 18_080, sessionAffinity: true };
  const meet = async (endpoints: DataplaneServicePort['endpoints']): Promise<string> => {
    await dataplane.applyServices([{ ...service, endpoints }]);
    return await fetchText(18_080, '127.77.1.3');
  };
  t.is(await meet([b]), b.ip);
  t.deepEqual([await meet([a, b, c]), await meet([c, a, b]), await meet([b, c])], [b.ip, b.ip, b.ip]);
  t.is(await meet([a]), a.ip);
  t.deepEqual([await meet([a, b, c]), await meet([c, b, a])], [a.ip, a.ip]);
});

test('userspace data plane: an endpoint that responded while the event loop was blocked is not treated as timed out', async (t) => {
  const endpoint = await serveAddress(t, '127.77.0.4');
  const dataplane = await userspaceDataplane(t, { connectTimeoutMs: 5 });
  await dataplane.applyServices([{ ...web, clusterIps: ['127.77.1.2'], port: 18_080, endpoints: [endpoint] }]);
  // Every turn of the event loop takes longer than the timeout.
  let standing = true;
  const standStill = (): void => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    if (standing) setImmediate(standStill);
  };
  standStill();
  const answer = await fetchText(18_080, '127.77.1.2');
  standing = false;
  t.is(answer, '127.77.0.4');
});

test('simulated data plane: ownership passes to the waiting node when the owner crashes', async (t) => {
  const host = createSimDataplaneHost();
  const a = createSimDataplane(host);
  const b = createSimDataplane(host);
  await a.prepareNode(network);
  await b.prepareNode(network);
  await a.acquire();
  const waiting = b.acquire();
  t.false(b.owns());
  a.crash();
  await waiting;
  t.true(b.owns());
  await b.applyServices([web]);
  t.is(host.services.length, 1);
});
