/**
 * Run by dataplane.e2e.test.ts in its own network namespace. It sets up two Pods (sleeping processes that hold a network
 * namespace, each with a web server that responds with its name), one Service, real veths and nftables.
 * Prints one JSON line with its observations.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { createDataplane } from '#src/drivers/dataplane/dataplane.ts';
import { findProgram, runSystemCommand } from '#src/drivers/system/commands.ts';
import { createHostPorts } from '#src/drivers/host-ports/host-ports.ts';
import { hostPortRuleset } from '#src/drivers/dataplane/host-port-rules.ts';
import { removeNodeNetwork } from '#src/drivers/dataplane/leftovers.ts';
import type { DataplaneServicePort, NodeNetwork, ServiceEndpoint } from '#src/base/ports/dataplane.ts';
import { createLog } from '#src/drivers/log/log.ts';

const quiet = createLog({ write: () => undefined });
const SERVER = `const u=require('node:dgram').createSocket('udp6',(_,r)=>u.send(process.argv[1],r.port,r.address)).bind(8080);require('node:http').createServer((q,s)=>s.end(process.argv[1]+' '+q.socket.remoteAddress)).listen(8080,()=>console.log('up'))`;
/** A script that sends `count` requests in sequence, each on its own connection, and prints a line for each. */
const ASK = `
const [, url, count, timeout] = process.argv;
const ask = () => new Promise((done) => require('node:http').get(url, { timeout: Number(timeout), agent: false }, (response) => {
  let text = '';
  response.on('data', (data) => (text += data));
  response.on('end', () => done(text));
}).on('error', (error) => done(error.code)).on('timeout', function () {
  this.destroy(Object.assign(new Error(), { code: 'TIMEOUT' }));
}));
(async () => { for (let i = 0; i < Number(count); i += 1) console.log(await ask()); })();
`;

const network: NodeNetwork = {
  clusterId: 'lab00001',
  podCidr: '10.210.0.0/24',
  nodeIp: '10.210.0.1',
  clusterPodCidr: '10.210.0.0/16',
  serviceCidr: '10.211.0.0/16',
};
const children: ChildProcess[] = [];

async function startPod(name: string): Promise<number> {
  const child = spawn('unshare', ['--net', process.execPath, '-e', SERVER, name], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  children.push(child);
  if (!child.stdout) throw new Error('no stdout');
  await once(child.stdout, 'data');
  return child.pid ?? 0;
}

async function ask(url: string, pid?: number, count = 1, timeoutMs = 30_000): Promise<string> {
  const args = ['-e', ASK, url, String(count), String(timeoutMs)];
  const text =
    pid === undefined
      ? await runSystemCommand(process.execPath, args)
      : await runSystemCommand(findProgram('nsenter') ?? '', [`--net=/proc/${pid}/ns/net`, process.execPath, ...args]);
  return text.trim();
}

/**
 * Connects from a Pod to a port where nothing listens. "Connection refused" therefore shows that the packet was let
 * through.
 */
async function connect(host: string, pid: number, port = 9): Promise<string> {
  const script = `require('node:net').connect({host:'${host}',port:${port}}).on('error',(e)=>{console.log(e.code);process.exit()});
    setTimeout(()=>{console.log('TIMEOUT');process.exit()},700)`;
  const inside = [`--net=/proc/${pid}/ns/net`, process.execPath, '-e', script];
  return (await runSystemCommand(findProgram('nsenter') ?? '', inside)).trim();
}

/** Returns the result of a Pod's DNS query to an address where nothing listens. */
async function askNobody(host: string, pid: number): Promise<string> {
  const script = `const say = (what) => { console.log(what); process.exit(); };
    const socket = require('node:dgram').createSocket('udp4').on('error', (error) => say(error.code));
    socket.connect(53, '${host}', () => socket.send('?', () => setTimeout(say, 500, 'silence')));`;
  const inside = [`--net=/proc/${pid}/ns/net`, process.execPath, '-e', script];
  return (await runSystemCommand(findProgram('nsenter') ?? '', inside)).trim();
}

/**
 * Returns what happens to a connection to a Service when a reply arrives for which the kernel has no conntrack entry.
 */
async function stray(service: DataplaneServicePort, from: number, to: number): Promise<string> {
  const conntrack = findProgram('conntrack');
  if (conntrack === undefined) return 'quiet';
  const strict = (isStrict: boolean): void =>
    writeFileSync('/proc/sys/net/netfilter/nf_conntrack_tcp_loose', isStrict ? '0' : '1');
  const start = (pid: number, script: string): ChildProcess => {
    const inside = [`--net=/proc/${pid}/ns/net`, process.execPath, '-e', script];
    const child = spawn(findProgram('nsenter') ?? '', inside, { stdio: ['pipe', 'pipe', 'inherit'] });
    children.push(child);
    return child;
  };
  await dataplane.applyServices([{ ...service, endpoints: [{ ip: '10.210.0.3', port: 8090 }] }]);
  strict(true);
  const say = (what: string): string => `{ console.log(${what}); process.exit(); }`;
  const server = start(
    to,
    `require('node:net').createServer((socket) => {
      socket.on('error', (error) => ${say('error.code')});
      process.stdin.once('data', () => { socket.write('?'); setTimeout(() => ${say("'quiet'")}, 500); });
      console.log('met');
    }).listen(8090, () => console.log('up'))`,
  );
  const lines = createInterface(server.stdout!)[Symbol.asyncIterator]();
  const nextLine = async (): Promise<string> => {
    const late = sleep(10_000, { value: 'nothing' }, { ref: false });
    return String((await Promise.race([lines.next(), late])).value);
  };
  await nextLine();
  const client = start(from, `require('node:net').connect(80, '10.211.0.9').on('error', () => undefined)`);
  if ((await nextLine()) !== 'met') return 'not met';
  await runSystemCommand(conntrack, ['-D', '-p', 'tcp', '--orig-dst', '10.211.0.9']);
  server.stdin?.write('now\n');
  const becomes = await nextLine();
  client.kill('SIGKILL');
  strict(false);
  return becomes;
}

type Many = (url: string, pid?: number) => Promise<string[]>;

/**
 * Returns which Pod answers at the Service's ClusterIP: at first, with more endpoints, without that Pod, and with it
 * again. `pods` is the prefix of the Pods' addresses.
 */
async function affinity(service: DataplaneServicePort, many: Many, pid: number, pods = '10.210.0.'): Promise<string[]> {
  const [clusterIp = ''] = service.clusterIps;
  const url = `http://${clusterIp.includes(':') ? `[${clusterIp}]` : clusterIp}/`;
  const sticky = { ...service, sessionAffinity: true, affinitySeconds: 600 };
  const others = [2, 3].map((i) => ({ ip: `${pods}${i}`, port: 8080 }));
  await dataplane.applyServices([sticky]);
  const first = await many(url, pid);
  const mine = others[first[0] === 'a' ? 0 : 1];
  const more = Array.from({ length: 5 }, (_, i) => ({ ip: `${pods}${100 + i}`, port: 8080 }));
  await dataplane.applyServices([{ ...sticky, endpoints: [...more, ...others] }]);
  const withMore = await many(url, pid);
  await dataplane.applyServices([{ ...sticky, endpoints: others.filter((one) => one !== mine) }]);
  const without = await many(url, pid);
  await dataplane.applyServices([sticky]);
  const again = await many(url, pid);
  return [
    first.length === 1 ? 'one' : first.join(),
    withMore.join() === first.join() ? 'same' : withMore.join(),
    without.length === 1 && without.join() !== first.join() ? 'other' : without.join(),
    again.join() === without.join() ? 'same' : again.join(),
  ];
}

const BALANCER = '198.51.100.50';

/** Probes the traffic policy Local and external addresses, from a Pod in 10.210.0.0/25 and from an outside client. */
async function policies(
  service: DataplaneServicePort,
  many: Many,
  pid: number,
  other: number,
): Promise<Record<string, string[]>> {
  const [first, second] = ['10.210.0.2', '10.210.0.3'].map((ip) => ({ ip, port: 8080 })) as [
    ServiceEndpoint,
    ServiceEndpoint,
  ];
  const ip = findProgram('ip') ?? '';
  const outside = await startPod('outside');
  await runSystemCommand(ip, ['link', 'add', 'lan', 'type', 'veth', 'peer', 'name', 'eth0', 'netns', String(outside)]);
  await runSystemCommand(ip, ['address', 'add', '198.51.100.1/24', 'dev', 'lan']);
  await runSystemCommand(ip, ['link', 'set', 'lan', 'up']);
  const inside = [findProgram('nsenter') ?? '', `--net=/proc/${outside}/ns/net`, ip] as const;
  await runSystemCommand(inside[0], [inside[1], ip, 'address', 'add', '198.51.100.7/24', 'dev', 'eth0']);
  await runSystemCommand(inside[0], [inside[1], ip, 'link', 'set', 'eth0', 'up']);
  await runSystemCommand(inside[0], [inside[1], ip, 'route', 'add', 'default', 'via', '198.51.100.1']);
  const local: DataplaneServicePort = {
    ...service,
    externalIps: ['192.0.2.99', '192.0.2.98', BALANCER],
    restricted: { ips: ['192.0.2.98'], ranges: ['203.0.113.0/24', '10.210.0.0/16'] },
    internal: {
      host: [first, second],
      pods: [
        { podCidr: '10.210.0.0/25', endpoints: [second] },
        { podCidr: '10.210.0.128/25', endpoints: [] },
      ],
    },
    outside: [first],
  };
  await dataplane.applyServices([local]);
  seen['usedByNeighbour'] = await Array.fromAsync(
    ['198.51.100.7', '198.51.100.8'],
    async (address) => await dataplane.siteAddress?.isUsedByNeighbour(address),
  );
  // Enable arp_accept, so that a neighbour that never asked for the address still records the gratuitous ARP.
  await runSystemCommand(inside[0], [inside[1], 'sh', '-c', 'echo 1 > /proc/sys/net/ipv4/conf/eth0/arp_accept']);
  await dataplane.announce([BALANCER]);
  const neighbours = await runSystemCommand(inside[0], [inside[1], ip, 'neighbour', 'show', BALANCER]);
  const machine = createServer((_, response) => response.end('the machine itself')).listen(8081);
  const balancer = [
    neighbours.includes('lladdr') ? 'told' : 'not told',
    await ask(`http://${BALANCER}/`, outside),
    await ask(`http://${BALANCER}:8081/`, outside),
  ];
  // Delete the table, as a reload of the machine's own firewall would.
  await runSystemCommand(nft, ['delete', 'table', 'ip', 'kontiki-lab00001-announced']);
  await dataplane.announce([BALANCER]);
  balancer.push(await ask(`http://${BALANCER}:8081/`, outside));
  // The machine now has the address itself, and sends requests from it.
  balancer.push((await ask(`http://${BALANCER}/`, undefined, 1, 2000)).split(' ')[1] ?? 'nobody');
  // Announcing an address that the machine already has must not make the machine unreachable.
  await dataplane.announce(['198.51.100.1']);
  balancer.push(await ask('http://198.51.100.1:8081/', outside));
  machine.close();
  await dataplane.announce([]);
  const left = (await runSystemCommand(ip, ['address', 'show', 'to', BALANCER])).trim();
  const found = {
    balancer: [...balancer, left],
    podToClusterIp: await many('http://10.211.0.9/', pid),
    hostToClusterIp: await many('http://10.211.0.9/'),
    podToExternalIp: await many('http://192.0.2.99/', pid),
    podToRestrictedIp: await many('http://192.0.2.98/', pid),
    outsideToExternalIp: [await ask('http://192.0.2.99/', outside)],
    outsideToNodePort: [await ask('http://198.51.100.1:30080/', outside)],
    outsideToRestrictedIp: [await ask('http://192.0.2.98/', outside, 1, 2000)],
  };
  const meets = async (address: string): Promise<string[]> => {
    await dataplane.applyServices([{ ...service, endpoints: [{ ip: address, port: 8080 }] }]);
    return [await ask('http://198.51.100.1:30080/', outside, 1, 2000)];
  };
  seen['hostPorts'] = await hostPorts(pid, other, outside);
  // Make the outside client act as another machine with Pods.
  await runSystemCommand(inside[0], [inside[1], ip, 'address', 'add', '10.210.9.9/32', 'dev', 'eth0']);
  await runSystemCommand(ip, ['route', 'add', '10.210.9.0/24', 'via', '198.51.100.7']);
  const outsideToItsPod = await meets('10.210.9.9');
  const loopbackToAnotherMachine = [await ask('http://127.0.0.1:30080/', undefined, 1, 2000)];
  // The result `outsideToItself` corresponds to a Pod that uses its node's host network.
  return { ...found, outsideToItsPod, loopbackToAnotherMachine, outsideToItself: await meets('198.51.100.7') };
}

/** Sends a UDP request from inside a network namespace, and returns the reply and its source. */
async function askUdp(host: string, port: number, pid: number): Promise<string> {
  const script = `const say = (what) => { console.log(what); process.exit(); };
    const socket = require('node:dgram').createSocket('udp4').on('message', (text, { address }) => say(text + ' ' + address));
    socket.send('?', ${port}, '${host}', () => setTimeout(say, 1500, 'silence'));`;
  const inside = [`--net=/proc/${pid}/ns/net`, process.execPath, '-e', script];
  return (await runSystemCommand(findProgram('nsenter') ?? '', inside)).trim();
}

/** Probes host ports that map to the Pod b at 10.210.0.3. `outside` is a client in the machine's own network. */
async function hostPorts(a: number, b: number, outside: number): Promise<Record<string, string>> {
  const machine = '198.51.100.1';
  const known = createHostPorts(quiet, choice.hostPorts);
  const port = { hostIp: '', hostPort: 8088, containerPort: 8080 };
  const ports = [
    { ...port, protocol: 'TCP' as const },
    { ...port, protocol: 'UDP' as const },
    { ...port, protocol: 'TCP' as const, hostIp: machine, hostPort: 8089 },
  ];
  // Install leftover rules of an exited node on this machine, whose Pod has also exited.
  const left = ports.map((one) => ({ ...one, ip: '10.210.0.77' }));
  await runSystemCommand(nft, ['-f', '-'], hostPortRuleset({ ...network, podCidr: '10.210.1.0/24' }, left));
  await dataplane.applyPolicies([]);
  const failures = await known.open('b', { ip: '10.210.0.3', ports });
  const peers = { ips: ['10.210.0.2'], blocks: [] };
  const found: Record<string, string> = {
    failures: failures.join(),
    outside: await ask(`http://${machine}:8088/`, outside),
    atOneAddress: await ask(`http://${machine}:8089/`, outside),
    otherAddress: await connect('10.210.0.1', a, 8089),
    pod: await ask(`http://${machine}:8088/`, a),
    itself: (await ask(`http://${machine}:8088/`, b)).split(' ')[0] ?? '',
    machine: await ask('http://127.0.0.1:8088/'),
    udp: await askUdp(machine, 8088, outside),
    udpSecondAddress: await askUdp('10.210.0.1', 8088, outside),
  };
  await dataplane.applyPolicies([{ ip: '10.210.0.3', ingress: [{ policy: 'default/friends', peers }] }]);
  found['closedToOutside'] = await ask(`http://${machine}:8088/`, outside, 1, 700);
  found['closedToOutsideByUdp'] = await askUdp(machine, 8088, outside);
  found['openToFriend'] = await ask(`http://${machine}:8088/`, a);
  found['closedToMachine'] = await ask(`http://${machine}:8088/`);
  // Delete the host port rules externally. The node then forwards the traffic in userspace, and must still enforce the
  // policy and recreate the rules.
  await runSystemCommand(nft, ['delete', 'table', 'ip', 'kontiki-lab00001-10.210.0.0-ports']);
  found['closedWithoutRules'] = await ask(`http://${machine}:8088/`, outside, 1, 700);
  await dataplane.applyPolicies([{ ip: '10.210.0.3', ingress: [{ policy: 'default/friends', peers }] }]);
  found['openToFriendAgain'] = await ask(`http://${machine}:8088/`, a);
  await dataplane.applyPolicies([]);
  known.close('b');
  await known.open('c', { ip: '10.210.0.2', ports: ports.slice(0, 2) });
  found['nextPod'] = await ask(`http://${machine}:8088/`, outside);
  // Test a host port next to the node's own DNS server, which listens at the node's address in the Pod network.
  const resolvers = ['10.210.0.1', '127.0.0.53'].map((address) => {
    const names = createSocket('udp4').on('message', (_, from) => names.send('the node', from.port, from.address));
    return names.bind(53, address);
  });
  await Promise.all(resolvers.map((one) => once(one, 'listening')));
  const dns = { hostIp: '', hostPort: 53, containerPort: 8080 };
  const both = [
    { ...dns, protocol: 'TCP' as const },
    { ...dns, protocol: 'UDP' as const },
  ];
  found['port53'] = (await known.open('c', { ip: '10.210.0.2', ports: both })).join();
  found['namesOutside'] = await askUdp(machine, 53, outside);
  found['namesOfPods'] = await askUdp('10.210.0.1', 53, b);
  found['namesOfMachine'] = await askUdp('127.0.0.53', 53, process.pid);
  for (const one of resolvers) one.close();
  known.close('c');
  await choice.hostPorts.lead([]);
  found['closed'] = await ask(`http://${machine}:8088/`, outside);
  return { ...found, ...(await sharedMachine(outside)) };
}

/**
 * Probes two nodes of a local cluster that each have a Pod with host port 8088. The first is this node, with the Pod b.
 */
async function sharedMachine(outside: number): Promise<Record<string, string>> {
  const local = { ...network, hostIp: '127.0.0.1' };
  const other = { ...local, podCidr: '10.210.1.0/24', nodeIp: '10.210.1.1' };
  await dataplane.prepareNode(other);
  await dataplane.prepareNode(local);
  const port = { hostPort: 8088, containerPort: 8080, protocol: 'TCP' as const };
  await runSystemCommand(
    nft,
    ['-f', '-'],
    hostPortRuleset(other, [{ ...port, hostIp: other.nodeIp, ip: '10.210.0.2' }]),
  );
  // The other node reserves its host port, as this one does.
  const held = createServer().listen(8088, other.nodeIp);
  await once(held, 'listening');
  const known = createHostPorts(quiet, choice.hostPorts);
  const failures = await known.open('b', { ip: '10.210.0.3', ports: [{ ...port, hostIp: '' }] });
  const who = async (ip: string, from?: number): Promise<string> =>
    (await ask(`http://${ip}:8088/`, from)).split(' ')[0] ?? '';
  const found = {
    sharedFailures: failures.join(),
    sharedOwn: `${await who(local.nodeIp)} ${await who(local.nodeIp, outside)}`,
    sharedOther: `${await who(other.nodeIp)} ${await who(other.nodeIp, outside)}`,
    sharedMachine: `${await who('127.0.0.1')} ${await who('198.51.100.1', outside)}`,
  };
  known.close('b');
  held.close();
  Object.assign(found, await localDnsPort(local.nodeIp, outside));
  await runSystemCommand(nft, ['-f', '-'], hostPortRuleset(other, []));
  await dataplane.prepareNode(network);
  return found;
}

/** Probes host port 53 at the address of a local cluster's node, where the node's fallback DNS server listens. */
async function localDnsPort(nodeIp: string, outside: number): Promise<Record<string, string>> {
  const names = createSocket('udp4').on('message', (_, from) => names.send('the node', from.port, from.address));
  const overTcp = createServer().listen(53, nodeIp);
  await Promise.all([once(names.bind(53, nodeIp), 'listening'), once(overTcp, 'listening')]);
  const known = createHostPorts(quiet, choice.hostPorts);
  const ports = (['TCP', 'UDP'] as const).map((protocol) => ({
    hostIp: '',
    hostPort: 53,
    containerPort: 8080,
    protocol,
  }));
  const open = async (): Promise<string> => (await known.open('b', { ip: '10.210.0.3', ports })).join('; ');
  const found: Record<string, string> = {
    localPort53: await open(),
    localPort53ByUdp: await askUdp(nodeIp, 53, outside),
    localPort53ByTcp: (await ask(`http://${nodeIp}:53/`)).split(' ')[0] ?? '',
  };
  await dataplane.reserveNodeDnsPort?.();
  found['reservedPort53ByUdp'] = await askUdp(nodeIp, 53, outside);
  known.close('b');
  found['reservedPort53'] = await open();
  known.close('b');
  names.close();
  overTcp.close();
  return found;
}

/**
 * Probes which traffic is allowed with NetworkPolicies on both Pods. Traffic from the host and from a Pod to itself is
 * always allowed.
 */
async function networkPolicies(service: DataplaneServicePort, a: number, b: number): Promise<Record<string, string>> {
  const direct = (ip: string): string => `http://${ip}:8080/`;
  const blocked = (url: string, pid: number): Promise<string> => ask(url, pid, 1, 700);
  await dataplane.applyServices([{ ...service, endpoints: [{ ip: '10.210.0.3', port: 8080 }] }]);
  const closed = { policy: 'default/closed', ports: [{ protocol: 'TCP' as const, from: 9000, to: 9100 }] };
  await dataplane.applyPolicies([{ ip: '10.210.0.3', ingress: [closed] }]);
  const found: Record<string, string> = {
    podToClosed: await blocked(direct('10.210.0.3'), a),
    podToClosedByService: await blocked('http://10.211.0.9/', a),
    hostToClosed: await ask(direct('10.210.0.3')),
    closedToItselfByService: await ask('http://10.211.0.9/', b),
    closedToPod: await ask(direct('10.210.0.2'), b),
  };
  await runSystemCommand(nft, ['delete', 'table', 'ip', 'kontiki-lab00001-10.210.0.0']);
  await dataplane.applyPolicies([{ ip: '10.210.0.3', ingress: [closed] }]);
  found['podToClosedAfterRepair'] = await blocked(direct('10.210.0.3'), a);
  const blocks = [{ cidr: '10.210.0.0/24', except: ['10.210.0.3/32'] }];
  const open = {
    policy: 'default/open',
    peers: { ips: [], blocks },
    ports: [{ protocol: 'TCP' as const, from: 8080, to: 8080 }],
  };
  await dataplane.applyPolicies([{ ip: '10.210.0.3', ingress: [closed, open], egress: [open] }]);
  found['podToOpen'] = await ask(direct('10.210.0.3'), a);
  found['openToPod'] = await ask(direct('10.210.0.2'), b);
  found['openToHost'] = await ask('http://10.210.0.1:30080/', b);
  await dataplane.applyPolicies([{ ip: '10.210.0.2', egress: [] }]);
  found['muteToPod'] = await blocked(direct('10.210.0.3'), a);
  found['muteToHost'] = await blocked('http://10.210.0.1:9/', a);
  const programs = { ip: findProgram('ip') ?? '', nft };
  await runSystemCommand(programs.ip, ['address', 'add', '192.0.2.53/32', 'dev', 'lo']);
  found['muteToNames'] = await connect('10.211.0.53', a, 53);
  found['muteToOtherNames'] = await connect('192.0.2.53', a, 53);
  // Remove this node's network while other nodes of the cluster remain on the machine.
  await removeNodeNetwork(programs, 'lab00001', { podUids: [], podCidrs: ['10.210.0.0/24'] });
  found['muteWithoutItsNode'] = await ask(direct('10.210.0.3'), a);
  await dataplane.applyPolicies([]);
  found['muteNoMore'] = await ask(direct('10.210.0.3'), a);
  return found;
}

/** Returns which Pod answers one UDP socket before and after its endpoint is replaced. */
async function udpReplaced(service: DataplaneServicePort, first: string, second: string): Promise<string[]> {
  const udp = { ...service, id: 'default/udp:dns', protocol: 'UDP' as const };
  const client = createSocket(service.family === 6 ? 'udp6' : 'udp4');
  const askOnce = async (): Promise<string> => {
    client.send('?', 80, service.clusterIps[0]);
    const answer = await Promise.race([once(client, 'message'), sleep(10_000, ['nobody'], { ref: false })]);
    return String(answer[0]);
  };
  await dataplane.applyServices([{ ...udp, endpoints: [{ ip: first, port: 8080 }] }]);
  const answers = [await askOnce(), await askOnce()];
  await dataplane.applyServices([{ ...udp, endpoints: [{ ip: second, port: 8080 }] }]);
  answers.push(await askOnce());
  client.close();
  return answers;
}

/** Probes the same network with IPv6, which is enabled while the Pods are running. */
async function secondFamily(
  service: DataplaneServicePort,
  many: Many,
  a: number,
  b: number,
): Promise<Record<string, unknown>> {
  const ipv6 = {
    podCidr: 'fd00:1::/120',
    nodeIp: 'fd00:1::1',
    clusterPodCidr: 'fd00:1::/112',
    serviceCidr: 'fd00:2::/112',
  };
  await dataplane.prepareNode({ ...network, ipv6 });
  const pod = (podUid: string, at: number, pid: number): Promise<void> =>
    dataplane.attachPod({ podUid, ip: `10.210.0.${at}`, ip6: `fd00:1::${at}`, netnsPath: `/proc/${pid}/ns/net` });
  await Promise.all([pod('pod-a', 2, a), pod('pod-b', 3, b)]);
  const endpoints = [{ ip: 'fd00:1::3', port: 8080 }];
  await dataplane.applyServices([service, { ...service, family: 6, clusterIps: ['fd00:2::9'], endpoints }]);
  const found: Record<string, unknown> = {
    podToPod: await ask('http://[fd00:1::3]:8080/', a),
    podToService: await ask('http://[fd00:2::9]/', a),
    podToItselfByService: await ask('http://[fd00:2::9]/', b),
    hostToService: await ask('http://[fd00:2::9]/'),
    nodePort: await ask('http://[fd00:1::1]:30080/', a),
    nodePortOfLoopback: await ask('http://[::1]:30080/', undefined, 1, 2000),
    nobody: await ask('http://[fd00:2::a]/'),
  };
  const six = { ...service, family: 6 as const, clusterIps: ['fd00:2::9'] };
  found['affinity'] = await affinity(
    { ...six, endpoints: [2, 3].map((i) => ({ ip: `fd00:1::${i}`, port: 8080 })) },
    many,
    a,
    'fd00:1::',
  );
  found['udpReplaced'] = await udpReplaced(six, 'fd00:1::2', 'fd00:1::3');
  // Probe the link-local address that the host's end of each veth assigns to itself.
  found['linkLocal'] = await connect('fe80::ecee:eeff:feee:eeee%eth0', a);
  await dataplane.applyPolicies([{ ip: 'fd00:1::3', ingress: [] }]);
  found['closed'] = await ask('http://[fd00:1::3]:8080/', a, 1, 700);
  found['closedInIpv4'] = await ask('http://10.210.0.3:8080/', a);
  await dataplane.prepareNode(network);
  await dataplane.attachPod({ podUid: 'pod-a', ip: '10.210.0.2', netnsPath: `/proc/${a}/ns/net` });
  await dataplane.applyServices([service]);
  await dataplane.applyPolicies([]);
  const ip = findProgram('ip') ?? '';
  const ofPod = [`--net=/proc/${a}/ns/net`, ip, '-6', 'address', 'show', 'dev', 'eth0'];
  found['switchedOff'] = [
    await runSystemCommand(nft, ['list', 'tables', 'ip6']),
    await runSystemCommand(ip, ['-6', 'route', 'show', 'root', 'fd00::/8']),
    await runSystemCommand(findProgram('nsenter') ?? '', ofPod),
  ].join('');
  return found;
}

/**
 * Sends alternately from a Pod's own address and a spoofed one, as a Pod with NET_RAW can. Returns the source addresses
 * that arrive.
 */
async function heard(from: number, by: number): Promise<string> {
  const inside = (pid: number, ...command: string[]): Promise<string> =>
    runSystemCommand(findProgram('nsenter') ?? '', [`--net=/proc/${pid}/ns/net`, ...command]);
  await inside(from, findProgram('ip') ?? '', 'address', 'add', '10.210.0.77/32', 'dev', 'eth0');
  const send = `const s=['10.210.0.77','10.210.0.2'].map((address)=>require('node:dgram').createSocket('udp4').bind({address,port:9}));
    setInterval(()=>s.forEach((one)=>one.send('?',99,'10.210.0.3')),20)`;
  const sender = spawn(findProgram('nsenter') ?? '', [`--net=/proc/${from}/ns/net`, process.execPath, '-e', send]);
  children.push(sender);
  const listen = `const all=[];require('node:dgram').createSocket('udp4',(_,{address})=>{
    all.push(address);if(all.length===10){console.log([...new Set(all)].join());process.exit()}}).bind(99)`;
  const told = await inside(by, process.execPath, '-e', listen);
  sender.kill('SIGKILL');
  return told.trim();
}

/**
 * Returns which backend a Pod reaches at a Service whose address another cluster on this host also uses, and at a node
 * port of that cluster. Then returns which backend the host reaches once that cluster is gone.
 */
async function besideAnother(service: DataplaneServicePort, many: Many, pid: number): Promise<string[]> {
  const other = (await createDataplane({ log: quiet })).dataplane;
  const pods = { podCidr: '10.212.0.0/24', nodeIp: '10.212.0.1', clusterPodCidr: '10.212.0.0/16' };
  await other.prepareNode({ ...network, ...pods, clusterId: 'lab00003' });
  await other.acquire();
  await dataplane.applyServices([{ ...service, endpoints: [{ ip: '10.210.0.2', port: 8080 }] }]);
  const open = { id: 'default/open:http', clusterIps: ['10.211.0.11'], nodePort: 30099 };
  await other.applyServices([
    { ...service, endpoints: [{ ip: '10.210.0.3', port: 8080 }] },
    { ...service, ...open, endpoints: [{ ip: '10.210.0.2', port: 8080 }] },
  ]);
  const met = [...(await many('http://10.211.0.9/', pid)), await ask('http://10.210.0.1:30099/', pid)];
  await other.removeAll();
  await other.release();
  // Removing the other cluster's bridge also removed its route to the shared range, which the host used for both
  // clusters.
  await dataplane.applyServices([service]);
  return [...met, ...(await many('http://10.211.0.9/'))];
}

const seen: Record<string, unknown> = {};
const nft = findProgram('nft') ?? '';
// A firewall that drops forwarded packets, as Docker and ufw leave it.
const FIREWALL = 'table ip filter { chain FORWARD { type filter hook forward priority 0; policy drop; }; }\n';
await runSystemCommand(nft, ['-f', '-'], FIREWALL);
const choice = await createDataplane({ log: quiet });
seen['mode'] = choice.mode;
seen['reason'] = choice.reason;
const { dataplane } = choice;
try {
  await dataplane.prepareNode(network);
  await dataplane.acquire();
  const a = await startPod('a');
  const b = await startPod('b');
  await dataplane.attachPod({ podUid: 'pod-a', ip: '10.210.0.2', netnsPath: `/proc/${a}/ns/net` });
  await dataplane.attachPod({ podUid: 'pod-b', ip: '10.210.0.3', netnsPath: `/proc/${b}/ns/net` });
  // Simulate a node restart after a VPN client in the Pod has taken over the default route.
  const inB = (...what: string[]): Promise<string> =>
    runSystemCommand(findProgram('nsenter') ?? '', [
      `--net=/proc/${b}/ns/net`,
      findProgram('ip') ?? '',
      'route',
      ...what,
    ]);
  await inB('replace', 'default', 'dev', 'lo');
  await dataplane.attachPod({ podUid: 'pod-b', ip: '10.210.0.3', netnsPath: `/proc/${b}/ns/net` });
  seen['ownRoute'] = (await inB('show', 'default')).trim();
  await inB('replace', 'default', 'via', '169.254.1.1', 'dev', 'eth0');
  const links = (await runSystemCommand(findProgram('ip') ?? '', ['-6', '-o', 'address', 'show'])).match(/ kt\w{12} /g);
  seen['linksWithIpv6'] = links ?? [];
  seen['hostToPod'] = await ask('http://10.210.0.2:8080/');
  seen['podToPod'] = await ask('http://10.210.0.3:8080/', a);
  const service = {
    id: 'default/web:http',
    protocol: 'TCP' as const,
    clusterIps: ['10.211.0.9'],
    port: 80,
    nodePort: 30080,
    sessionAffinity: false,
    endpoints: [
      { ip: '10.210.0.2', port: 8080 },
      { ip: '10.210.0.3', port: 8080 },
    ],
  };
  const empty = { ...service, id: 'default/empty:http', clusterIps: ['10.211.0.10'], nodePort: 30081, endpoints: [] };
  await dataplane.applyServices([service, empty]);
  seen['heardFromPod'] = await heard(a, b);
  const many = async (url: string, pid?: number): Promise<string[]> => {
    // Endpoints are chosen at random. The chance that 32 requests miss one of two endpoints is 2^-31.
    const answers = (await ask(url, pid, 32)).split('\n').map((line) => line.split(' ')[0] ?? '');
    return [...new Set(answers)].toSorted();
  };
  seen['hostToService'] = await many('http://10.211.0.9/');
  seen['podToServiceWithHairpin'] = await many('http://10.211.0.9/', a);
  // The machine drops what is routed with a small mark, such as the number of an endpoint.
  const byMark = (verb: string) =>
    runSystemCommand(findProgram('ip') ?? '', ['rule', verb, 'fwmark', '1', 'blackhole']);
  await byMark('add');
  const marked = (await ask('http://10.211.0.9/', a, 32, 900)).split('\n');
  seen['besideRoutingByMark'] = marked.filter((line) => line === 'TIMEOUT').length < 4 ? 'unaffected' : marked;
  await byMark('del');
  seen['nodePort'] = await many('http://10.210.0.1:30080/');
  seen['nodePortOfLoopback'] = await many('http://127.0.0.1:30080/');
  seen['noEndpoints'] = await ask('http://10.211.0.10/');
  const second = [{ ...service, endpoints: [{ ip: '10.210.0.3', port: 8080 }] }];
  await dataplane.applyServices(second);
  seen['afterRemoval'] = await many('http://10.211.0.9/');
  await runSystemCommand(nft, ['delete', 'table', 'ip', 'kontiki-lab00001']);
  await dataplane.applyServices(second);
  seen['afterFlush'] = await ask('http://10.211.0.9/', a, 1, 2000);
  seen['stray'] = await stray(service, a, b);
  await dataplane.claimAddress('10.211.0.53');
  seen['withoutNames'] = await askNobody('10.211.0.53', a);
  seen['affinity'] = await affinity(service, many, a);
  const chains = (await runSystemCommand(nft, ['list', 'chains', 'ip'])).matchAll(/chain (n?[hr]\d\S*)/g);
  seen['chains'] = [...new Set([...chains].map(([, name = '']) => name))].toSorted((x, y) => (x < y ? -1 : 1));
  seen['udpReplaced'] = await udpReplaced(service, '10.210.0.2', '10.210.0.3');
  seen['networkPolicies'] = await networkPolicies(service, a, b);
  seen['policies'] = await policies(service, many, a, b);
  seen['besideAnother'] = await besideAnother(service, many, b);
  seen['secondFamily'] = await secondFamily(service, many, a, b);
  await dataplane.detachPod('pod-b');
  seen['detached'] = (await runSystemCommand(findProgram('ip') ?? '', ['route', 'show', '10.210.0.3/32'])).trim();
  await dataplane.removeAll();
  // A late update, caused by the other nodes' exit, must not recreate any rules.
  await dataplane.applyServices([service]);
  const left = (await runSystemCommand(nft, ['list', 'ruleset'])).replaceAll(/\s+/g, ' ').trim();
  // iptables 1.8.7 creates all built-in chains of a table with its first rule.
  seen['left'] = left.replaceAll(/ chain (IN|OUT)PUT \{ type filter hook \w+ priority filter; policy accept; \}/g, '');
} catch (error) {
  seen['error'] = error instanceof Error ? error.message : String(error);
} finally {
  for (const child of children) child.kill('SIGKILL');
  await dataplane.release();
}
console.log(JSON.stringify(seen));
