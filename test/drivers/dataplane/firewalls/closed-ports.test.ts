/**
 * The node's reading of rules that were recorded on Debian 13, without their chains for forwarding and output.
 * ufw.txt: limit 22/tcp; allow from 10.64.0.0/16; allow from 192.0.2.7; deny 8080; allow 8443,9000:9100 from 198.51.100.0/24.
 * firewalld.txt: 10.64.0.0/16 is in the zone trusted, and the device vpn0 in the zone home.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { ServedPort } from '#src/base/ports/dataplane.ts';
import { type FirewallVerdict, judgeFirewalls } from '#src/drivers/dataplane/firewall.ts';
import { listServedPorts } from '#src/node/network/firewall-probe.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';

const recorded = (name: string): string => readFileSync(new URL(name, import.meta.url), 'utf8');
const UFW = recorded('ufw.txt');
const FIREWALLD = recorded('firewalld.txt');
const UFW_CHAINS = `table ip filter {\n\tchain INPUT {\n\t\ttype filter hook input priority filter; policy drop;\n\t}\n\tchain ufw-user-input {\n\t}\n}`;

const ingress = (...ports: number[]): ServedPort[] => ports.map((port) => ({ port, use: 'Ingress', isNeeded: true }));
const api = (isNeeded: boolean): ServedPort => ({ port: 6443, use: 'API', isNeeded });

function judge(rules: string, served: ServedPort[], { device = 'eth0' } = {}): Promise<FirewallVerdict> {
  const chains = rules.startsWith('table') ? rules : UFW_CHAINS;
  return judgeFirewalls(
    { clusterId: 'c', clusterPodCidr: '10.64.0.0/16', hostIp: '192.0.2.15' },
    (what) => Promise.resolve(what === 'chains' ? chains : rules),
    { served, device, iptablesRules: () => Promise.resolve(rules) },
  );
}

test('ufw: a port is open with a rule that names it, and a trusted machine opens only the ports of the cluster', async (t) => {
  t.like(await judge(UFW, [...ingress(22, 80, 8443, 9050, 9101), api(true)]), {
    closedPorts: [80, 9101],
    blocks: ['ufw closes TCP 80, 9101 (Ingress): ufw allow 80,9101/tcp'],
  });
  const untrusting = UFW.replace(/.*192\.0\.2\.7.*\n/, '');
  t.like(await judge(untrusting, [api(true)]), { closedPorts: [6443] }, 'the rule for Pods opens it for nobody else');
  t.like(await judge(UFW.replace('-P INPUT DROP', '-P INPUT ACCEPT'), ingress(80, 8080)), { closedPorts: [8080] });
});

test('ufw: the command for a port that a rule denies comes before that rule', async (t) => {
  t.deepEqual((await judge(UFW, ingress(80, 8080))).blocks, [
    'ufw closes TCP 80, 8080 (Ingress): ufw allow 80/tcp && ufw prepend allow proto tcp to 192.0.2.15 port 8080',
  ]);
});

test('firewalld: the zone of the device decides, and the command names it', async (t) => {
  t.deepEqual((await judge(FIREWALLD, ingress(22, 80))).blocks, [
    'firewalld closes TCP 80 (Ingress): firewall-cmd --permanent --add-port=80/tcp && firewall-cmd --reload',
  ]);
  t.regex(
    (await judge(FIREWALLD, ingress(80), { device: 'vpn0' })).blocks.join(),
    / --zone=home --add-port=80\/tcp && /,
  );
});

test('a closed port that nothing needs is no problem, but the first command for a firewall includes it', async (t) => {
  const { blocks, notes } = await judge(FIREWALLD, [api(false)]);
  t.deepEqual(blocks, []);
  t.regex(notes.join(), /^firewalld closes TCP 6443 \(API\), which this cluster does not need yet; .*--add-port=6443/);
  t.regex(
    (await judge(FIREWALLD.replaceAll(/.*10\.64\..*\n/g, ''), [api(false)])).blocks.join('\n'),
    /^firewalld keeps Pods .*: firewall-cmd --permanent --zone=trusted --add-source=10.64.0.0\/16 && firewall-cmd --permanent --add-port=6443\/tcp && firewall-cmd --reload$/,
  );
});

test('the ports of Ingresses are needed once the proxy runs, and those of the cluster with a second machine', (t) => {
  const settings = { name: 'a', api: { host: '192.0.2.1', port: 6443 }, peer: { port: 7443 }, hostShare: { count: 1 } };
  const nodeOf = (name: string, address: string, annotations = {}): Node => ({
    metadata: { name, annotations },
    status: { addresses: [{ type: 'InternalIP', address }] },
  });
  const portsOf = (nodes: Node[], more = {}): string =>
    listServedPorts({ ...settings, ...more } as NodeConfig, nodes, true)
      .map(({ port, isNeeded }) => (isNeeded ? port : `(${port})`))
      .join(' ');
  t.is(portsOf([nodeOf('a', '192.0.2.1')]), '(80) (443) (6443) (7443) (7444)');
  const serving = nodeOf('a', '192.0.2.1', { 'kontiki/ingress-ports': '80,443', 'kontiki/gateway-ports': '443,8443' });
  t.is(portsOf([serving, nodeOf('b', '192.0.2.2')]), '80 443 8443 6443 7443 7444');
  t.is(portsOf([serving], { api: { host: '127.0.0.1', port: 6443 } }), '');
});

test("a rule that names the Pods' range lets them pass only if it accepts them, and no earlier rule refuses them", async (t) => {
  const accept = '-A ufw-user-input -s 10.64.0.0/16 -j ACCEPT';
  for (const rules of [
    UFW.replace(accept, accept.replace('ACCEPT', 'DROP')),
    UFW.replace(accept, `-A ufw-user-input -s 10.0.0.0/8 -j DROP\n${accept}`),
    FIREWALLD.replace('10.64.0.0/16 jump filter_IN_trusted', '10.64.0.0/16 drop'),
  ])
    t.regex((await judge(rules, [api(false)])).blocks.join(), /^(ufw|firewalld) keeps Pods from/);
});
