/**
 * Tests two machines in one subnet, started with `up --host` and `join`, in networks more restrictive than a plain
 * switch.
 */
import { execFileSync } from 'node:child_process';
import test, { type ExecutionContext } from 'ava';
import { findProgram } from '#src/drivers/system/commands.ts';
import { canMakeFullLab, createLabWithoutTurn, eventually, FULL_LAB, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { takeTurn } from '#test/support/turn.ts';

/** The programs are not looked up through PATH, where an npm package has a program called nft. */
const [IP, NFT] = ['ip', 'nft'].map((name) => findProgram(name) ?? name) as [string, string];
const canRun = canMakeFullLab();
const withMachines = needs(FULL_LAB, canRun);
const turn = canRun ? takeTurn() : undefined;
test.after.always(async () => await (await turn)?.release());

/** Rules that drop packets with foreign addresses, as EC2's source/destination check does. */
const CLOUD = `table netdev cloud { chain in { type filter hook ingress device eth0 priority 0;
  ip saddr != 192.0.2.0/24 drop; ip daddr != 192.0.2.0/24 drop; }; }`;

async function must(lab: Lab, program: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await lab.exec(program, ...args);
  if (code !== 0) throw new Error(`${program} ${args.join(' ')}: ${stderr}`);
  return stdout;
}

/** Creates two machines: `a` at 192.0.2.1, and `b` at 192.0.2.2. */
async function twoMachines(t: ExecutionContext): Promise<[a: Lab, b: Lab]> {
  t.timeout(1_800_000);
  await turn;
  const labs: Lab[] = [];
  for (let i = 0; i < 2; i += 1) {
    const lab = await createLabWithoutTurn({ runtime: 'process' });
    t.teardown(() => lab.close());
    labs.push(lab);
  }
  const [a, b] = labs as [Lab, Lab];
  execFileSync(IP, ['-n', a.id, 'link', 'add', 'eth0', 'type', 'veth', 'peer', 'name', 'eth0', 'netns', b.id]);
  for (const [at, { id }] of labs.entries()) {
    execFileSync(IP, ['-n', id, 'address', 'add', `192.0.2.${at + 1}/24`, 'dev', 'eth0']);
    execFileSync(IP, ['-n', id, 'link', 'set', 'eth0', 'up']);
  }
  return [a, b];
}

/** Starts both machines, and returns what `kontiki up` and `kontiki join` printed. */
async function startBoth(t: ExecutionContext, [a, b]: [Lab, Lab], flags: { up?: string[]; join?: string[] } = {}) {
  const up = await a.kontiki('up', '--host', '192.0.2.1', '--name', 'a', '--runtime', 'process', ...(flags.up ?? []));
  t.is(up.code, 0, up.stderr);
  const target = /kontiki1\.\S+/.exec(up.stdout)?.[0] ?? '';
  const join = await b.kontiki('join', target, '--name', 'b', '--runtime', 'process', ...(flags.join ?? []));
  t.is(join.code, 0, join.stderr);
  return { up: up.stdout, join: join.stdout };
}

/** Starts a Pod that is named after its node, and returns the Pod's IP. */
async function podOn(a: Lab, nodeName: string): Promise<string> {
  await a.kubectl('run', nodeName, '--image=kontiki/demo', `--overrides=${JSON.stringify({ spec: { nodeName } })}`);
  await a.kubectl('wait', '--for=condition=Ready', `pod/${nodeName}`, '--timeout=300s');
  return (await a.kubectl('get', 'pod', nodeName, '-o', 'jsonpath={.status.podIP}')).stdout;
}

const CURL = ['curl', '-fsS', '--noproxy', '*', '-m', '3'] as const;

withMachines('in a cloud network that drops Pod packets, the nodes switch to the tunnel and report it', async (t) => {
  const [a, b] = await twoMachines(t);
  for (const lab of [a, b]) await must(lab, NFT, CLOUD);
  const { join } = await startBoth(t, [a, b], { join: ['--agent'] });
  t.regex(join, /✔ self-test +a container reached the Service kubernetes\.default by name/);
  t.regex(join.trim().split('\n').at(-1) ?? '', /✔ self-test +packets of 1450 bytes .* of a .* through the tunnel/);
  const [ip] = await Promise.all([podOn(a, 'a'), podOn(a, 'b')]);
  await eventually('the Pod of b reaches that of a', 10_000, async () =>
    (await a.kubectl('exec', 'b', '--', ...CURL, `http://${ip}:8080`)).stdout.includes('hello from a'),
  );
  t.regex((await a.kontiki('status')).stdout, /^a, b use the tunnel/m);
  t.regex((await a.kontiki('net', 'why', 'b', 'a:8080')).stdout, /through the tunnel.*\npasses/);

  // Drop only large tunnel packets, and only in one direction.
  const drop = 'udp dport 4789 meta length > 1000 drop';
  await must(a, NFT, `table ip wall { chain in { type filter hook input priority 0; ${drop}; }; }`);
  const cause = /small packets get to the Pod network of \w and back, but none of 1450 bytes/;
  await eventually('doctor names the loss', 20_000, async () => cause.test((await a.kontiki('doctor')).stdout));
  t.regex((await a.kontiki('net', 'why', 'b', 'a:8080')).stdout, /^does not pass: the self-test/m);
  await must(a, NFT, 'delete table ip wall');
  await eventually('the routes of the trial are gone', 20_000, async () => {
    const routes = await must(a, IP, 'route', 'show', 'proto', '75');
    return /^\S+\/24 via \S+ dev kv\S+ [^\n]*\n$/.test(routes);
  });
});

/**
 * What firewalld forwards once the node's advice is followed: traffic from the Pod range, and connections that this
 * machine has translated (DNAT).
 */
const FIREWALLD = `table inet firewalld { chain filter_FORWARD { type filter hook forward priority 10;
  ct state established,related accept; ct status dnat accept; ip saddr 10.200.0.0/16 accept; reject with icmpx admin-prohibited; }; }`;

withMachines('with VPN routes and firewalld, a node port reaches a Pod on the other machine', async (t) => {
  const [a, b] = await twoMachines(t);
  for (const range of ['0.0.0.0/1', '128.0.0.0/1', '10.0.0.0/8'])
    await must(a, IP, 'route', 'add', range, 'via', '192.0.2.254');
  await must(a, NFT, FIREWALLD);
  const { join } = await startBoth(t, [a, b], { up: ['--pod-range', '10.200.0.0/16'] });
  t.regex(join, /✔ self-test +packets of 1500 bytes reach the Pod network of a and come back +\d/);
  t.regex(await podOn(a, 'a'), /^10\.200\.0\./);
  await a.kubectl('expose', 'pod', 'a', '--type=NodePort', '--port=8080');
  const service = await a.kubectl('get', 'service', 'a', '-o', 'jsonpath={.spec.clusterIP} {.spec.ports[0].nodePort}');
  const [clusterIp, nodePort] = service.stdout.split(' ');
  t.regex(clusterIp ?? '', /^172\./);
  for (const client of [a, b])
    await eventually('the node port of b answers', 10_000, async () =>
      (await must(client, ...CURL, `http://192.0.2.2:${nodePort}`)).includes('hello from a'),
    );
  t.notRegex((await a.kontiki('status')).stdout, /PROBLEM|tunnel/);
});
