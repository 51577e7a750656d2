/** Asks a real kernel whether a neighbour has an address, in network namespaces that end with the test's processes. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { canMakeNetns, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const ASK = `import('#src/drivers/dataplane/arp.ts').then(async (arp) => console.log(await arp.isAnsweredByNeighbour('192.0.2.100', 'eth0')))`;
/** This machine has two ports, and the address. The switch is a namespace of its own, and so can be a neighbour too. */
const SCRIPT = `
  mount -t tmpfs none /run; ip netns add switch; ip -n switch link add name hub up type bridge
  for port in eth0 eth1; do
    ip link add name $port up type veth peer name to-$port netns switch; ip -n switch link set to-$port master hub up
  done
  ip link set lo up; ip address add 192.0.2.100/24 dev eth0
  "$0" -e "$1"
  ip -n switch address add 192.0.2.100/24 dev hub; ip -n switch link set lo up
  "$0" -e "$1"`;

needs('root, and the right to make namespaces', canMakeNetns())(
  "a neighbour's answer for an address counts, and that of the machine's own second port does not",
  async (t) => {
    const command = ['--net', '--mount', 'sh', '-ec', SCRIPT, process.execPath, ASK];
    const { stdout } = await promisify(execFile)('unshare', command, { cwd: PROJECT });
    t.is(stdout, 'false\ntrue\n');
  },
);
