/** Tests that the node address given to a Pod is an address of that node from the Pod's point of view. */
import test from 'ava';
import { parseNodeConfig } from '#src/node/settings/config.ts';
import { resolveNodeAddresses } from '#src/node/network/network-address.ts';

type Given = Parameters<typeof resolveNodeAddresses>;

const podCidr = { podCidr: '10.64.2.0/24' };
const bridge = { engineIp: '172.17.0.1', outsideIp: '198.51.100.7' };

const cases: [
  title: string,
  host: string,
  facts: Partial<Given[0]['host']>,
  network: Given[2],
  want: { node: string; api: string; server: string },
][] = [
  [
    'a local node has the first address of its range',
    '127.0.0.1',
    bridge,
    'netns',
    { node: '10.64.2.1', api: '10.64.2.1:6443', server: '10.64.2.1:6443' },
  ],
  [
    'a name of the loopback is no address either',
    'localhost',
    { ip: '127.0.0.1' },
    'netns',
    { node: '10.64.2.1', api: '10.64.2.1:6443', server: '10.64.2.1:6443' },
  ],
  [
    'a node that others reach is told with that address',
    '192.0.2.1',
    {},
    'netns',
    { node: '192.0.2.1', api: '10.64.2.1:6443', server: '192.0.2.1:6444' },
  ],
  [
    "Pods in the engine's network find the machine at the engine's bridge",
    '127.0.0.1',
    bridge,
    'bridge',
    { node: '172.17.0.1', api: '172.17.0.1:6443', server: '172.17.0.1:6443' },
  ],
  [
    'without such a bridge they find it from outside, where a local API is not opened',
    '127.0.0.1',
    { outsideIp: '198.51.100.7' },
    'bridge',
    { node: '198.51.100.7', api: '10.64.2.1:6443', server: '10.64.2.1:6443' },
  ],
];
for (const [title, host, facts, network, want] of cases)
  test(title, (t) => {
    const config = parseNodeConfig({
      name: 'n1',
      api: { host, port: 6444, sharedPort: 6443 },
      peer: { host, port: 7444 },
    });
    const found = resolveNodeAddresses(
      { config, host: { cpuMillis: 1, memoryBytes: 1, pid: 1, ...facts } },
      podCidr,
      network,
    );
    t.deepEqual({ node: found.node, api: `${found.api.ip}:${found.api.port}`, server: found.server }, want);
  });
