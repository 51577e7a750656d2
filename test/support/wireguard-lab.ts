/**
 * Run by wireguard.e2e.test.ts inside a network namespace. It sets up two machines, each with a node's data plane, whose
 * link passes only WireGuard traffic. Prints one JSON line with its observations.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { createDataplane } from '#src/drivers/dataplane/dataplane.ts';
import { findProgram, runSystemCommand } from '#src/drivers/system/commands.ts';
import { wireguardDeviceName } from '#src/drivers/dataplane/devices.ts';
import type { NodeNetwork, PodRoute } from '#src/base/ports/dataplane.ts';
import { memoryLog } from './memory-log.ts';

const ip = findProgram('ip') ?? '';
const nft = findProgram('nft') ?? '';
const ONLY_WIREGUARD = `table inet wall { chain c { type filter hook input priority -200; iifname "eth0" meta l4proto != ipv6-icmp udp dport != { 51820, 51999 } drop; iifname "eth0" meta l4proto tcp drop; }; }\n`;

/**
 * Returns the `unshare` arguments for one machine. Each needs its own /run, because a cluster's WireGuard device has
 * the same name on all machines and its userspace daemon has a socket of that name there. That daemon has no parent,
 * and exits with the first machine's pid namespace.
 */
export const machine = (role: 'first' | 'other'): string[] => {
  const script = 'mount -t tmpfs tmpfs /run && exec "$@"';
  const processes = role === 'first' ? ['--pid', '--fork', '--kill-child', '--mount-proc'] : [];
  return ['--net', '--mount', ...processes, 'sh', '-c', script, 'sh', process.execPath, import.meta.filename, role];
};

const networkOf = (at: number): NodeNetwork => ({
  clusterId: 'lab00002',
  podCidr: `10.210.${at}.0/24`,
  nodeIp: `10.210.${at}.1`,
  hostIp: `192.0.2.${at}`,
  clusterPodCidr: '10.210.0.0/16',
  serviceCidr: '10.211.0.0/16',
  tunnel: 'wireguard',
  // The first machine uses the default port.
  ...(at === 1 ? {} : { wireguardPort: 51_999 }),
  ipv6: {
    podCidr: `fd00:1::${at}00/120`,
    nodeIp: `fd00:1::${at}01`,
    clusterPodCidr: 'fd00:1::/112',
    serviceCidr: 'fd00:2::/112',
  },
});

async function startMachine(at: number) {
  const { dataplane } = await createDataplane({ log: memoryLog() });
  await runSystemCommand(ip, ['link', 'set', 'dev', 'eth0', 'up']);
  await runSystemCommand(ip, ['address', 'add', `192.0.2.${at}/24`, 'dev', 'eth0']);
  await runSystemCommand(nft, ['-f', '-'], ONLY_WIREGUARD);
  // Simulate a machine on which IPv6 is disabled by default.
  await runSystemCommand('/bin/sh', ['-c', 'echo 1 > /proc/sys/net/ipv6/conf/default/disable_ipv6']);
  await dataplane.prepareNode(networkOf(at));
  await dataplane.acquire();
  const { publicKey = '', wireguardPort = 0, limits } = await dataplane.capabilities();
  const routesTo = (other: number, key: string, port = networkOf(other).wireguardPort): PodRoute[] => {
    const { podCidr, ipv6 } = networkOf(other);
    const via = `192.0.2.${other}`;
    return [podCidr, ipv6?.podCidr ?? ''].map((range) => ({
      podCidr: range,
      via,
      ...(key ? { publicKey: key, ...(port === undefined ? {} : { wireguardPort: port }) } : {}),
    }));
  };
  return { dataplane, publicKey, wireguardPort, limits, routesTo };
}

/**
 * Runs the second machine, which serves HTTP at its node's address in the Pod network until the first machine exits.
 */
async function other(): Promise<void> {
  const say = (message: unknown): void => void process.send?.(message);
  say('here');
  await once(process, 'message');
  const { dataplane, publicKey, routesTo } = await startMachine(2);
  createServer((request, response) => response.end(`from ${request.socket.remoteAddress}`)).listen(8080, () =>
    say(publicKey),
  );
  process.on('message', (key) => void dataplane.applyRoutes(routesTo(1, key as string)).then(() => say('routed')));
  await once(process, 'disconnect');
  await dataplane.removeAll();
  process.exit();
}

async function first(): Promise<void> {
  // Exit if the test ends early, which closes standard input.
  process.stdin.resume().on('end', () => process.exit(1));
  const seen: Record<string, unknown> = {};
  const child = spawn('unshare', machine('other'), {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  });
  const told = async (): Promise<string> => String(((await once(child, 'message')) as [unknown])[0]);
  await told();
  await runSystemCommand(ip, [
    'link',
    'add',
    'eth0',
    'type',
    'veth',
    'peer',
    'name',
    'eth0',
    'netns',
    String(child.pid),
  ]);
  const answer = told();
  child.send('joined');
  const { dataplane, publicKey, wireguardPort, limits, routesTo } = await startMachine(1);
  seen['limits'] = limits;
  seen['port'] = wireguardPort;
  const key = await answer;
  const ask = (url: string): Promise<string> =>
    fetch(url, { signal: AbortSignal.timeout(10_000) }).then(
      (response) => response.text(),
      (error: unknown) => `nobody: ${error instanceof Error ? error.name : ''}`,
    );
  await dataplane.applyRoutes(routesTo(2, ''));
  seen['withoutKey'] = (await dataplane.capabilities()).limits;
  const routed = told();
  child.send(publicKey);
  await routed;
  await dataplane.applyRoutes(routesTo(2, key));
  seen['withKey'] = (await dataplane.capabilities()).limits;
  seen['ipv4'] = await ask('http://10.210.2.1:8080/');
  seen['ipv6'] = await ask('http://[fd00:1::201]:8080/');
  // Delete the device externally while neither machine knows the other's key.
  await dataplane.applyRoutes(routesTo(2, ''));
  await runSystemCommand(ip, ['link', 'del', 'dev', wireguardDeviceName('lab00002')]);
  let anew: string | undefined;
  // The userspace daemon behind the device may take a while to exit on a busy machine.
  const endMs = performance.now() + 60_000;
  while (anew === undefined) {
    if (performance.now() > endMs) throw new Error('the deleted device has not come back within a minute');
    await sleep(50);
    await dataplane.applyRoutes(routesTo(2, ''));
    anew = (await dataplane.capabilities()).publicKey;
  }
  const again = told();
  child.send(anew);
  await again;
  await dataplane.applyRoutes(routesTo(2, key));
  seen['madeAnew'] = await ask('http://10.210.2.1:8080/');
  await dataplane.removeAll();
  child.disconnect();
  await once(child, 'exit');
  seen['left'] = (await runSystemCommand(ip, ['-o', 'link'])).match(/ k[twv]\w+/g) ?? [];
  console.log(JSON.stringify(seen));
  process.exit();
}

if (process.argv[2] === 'other') await other();
if (process.argv[2] === 'first') await first();
