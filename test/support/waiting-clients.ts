/**
 * Run it in a network namespace of its own. A Pod and the machine connect to two servers of the real data plane, directly
 * and through Services, and only wait. Prints which connections have ended after each kind of reset.
 */
import { execFileSync, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';
import { createRoutedDataplane, findNetworkTools } from '#src/drivers/dataplane/routed.ts';
import { memoryLog } from '#test/support/memory-log.ts';

/** An echo server. It takes `NAME HOST` to connect, and an empty line to list the connections that have ended. */
const PEER = `
  const net = require('net'), ended = [];
  net.createServer((socket) => socket.on('error', () => {}).pipe(socket)).listen(80, () => console.log());
  require('readline').createInterface(process.stdin).on('close', () => process.exit()).on('line', (line) => {
    if (line === '') return setImmediate(() => console.log(ended.splice(0).sort().join()));
    const [name, host] = line.split(' ');
    net.connect(80, host).on('error', () => ended.push(name)).once('data', () => console.log()).write('?');
  });`;

execFileSync('ip', ['link', 'set', 'lo', 'up']);
const dataplane = createRoutedDataplane({ tools: findNetworkTools().tools!, log: memoryLog() });
await dataplane.prepareNode({
  clusterId: randomUUID(),
  podCidr: '10.1.0.0/24',
  nodeIp: '10.1.0.1',
  clusterPodCidr: '10.1.0.0/16',
  serviceCidr: '10.96.0.0/16',
});
await dataplane.acquire();

async function startPeer(ip?: string) {
  const args = [...(ip === undefined ? [] : ['--net']), process.execPath, '-e', PEER];
  const child = spawn('unshare', args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  await lines.next();
  const podUid = randomUUID();
  if (ip !== undefined) await dataplane.attachPod({ podUid, ip, netnsPath: `/proc/${child.pid}/ns/net` });
  async function ask(line = ''): Promise<string> {
    child.stdin.write(`${line}\n`);
    return String((await lines.next()).value);
  }
  return { podUid, ask };
}

const [machine, client, lost, well] = await Promise.all([
  startPeer(),
  startPeer('10.1.0.5'),
  startPeer('10.1.2.5'),
  startPeer('10.1.20.5'),
]);
const service = (clusterIp: string, ip: string) => ({
  id: `default/${clusterIp}:80`,
  protocol: 'TCP' as const,
  clusterIps: [clusterIp],
  port: 80,
  sessionAffinity: false,
  endpoints: [{ ip, port: 80 }],
});
await dataplane.applyServices([service('10.96.0.20', '10.1.2.5')]);
for (const peer of [machine, client])
  for (const line of ['lost 10.1.2.5', 'lost-service 10.96.0.20']) await peer.ask(line);
await dataplane.applyServices([service('10.96.0.20', '10.1.20.5')]);
for (const peer of [machine, client])
  for (const line of ['well 10.1.20.5', 'well-service 10.96.0.20']) await peer.ask(line);
// The lost Pod stays connected here, so that it shows the reset which the server's socket sends as it is destroyed.
await lost.ask('inbound 10.1.0.5');

await dataplane.resets?.withRange('10.1.2.0/24');
const withRange = [await machine.ask(), await client.ask(), await lost.ask()];
await dataplane.resets?.ofPod(well.podUid);
console.log(JSON.stringify({ withRange, ofPod: [await machine.ask(), await client.ask()] }));
await dataplane.removeAll();
await dataplane.release();
process.exit();
