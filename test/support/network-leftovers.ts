/**
 * Run by leftovers.e2e.test.ts in its own network namespace. It connects a node's two self-test namespaces, removes the
 * node's network while they still exist, and prints the names of the links before and after as JSON.
 */
import { clusterNetDevicePrefix, podDeviceName } from '#src/drivers/dataplane/devices.ts';
import { removeNodeNetwork } from '#src/drivers/dataplane/leftovers.ts';
import { findNetworkTools } from '#src/drivers/dataplane/routed.ts';
import { createSelfTestNetns, firstAddressOfCidr, lastAddressOfCidr } from '#src/drivers/dataplane/test-namespace.ts';
import { runSystemCommand } from '#src/drivers/system/commands.ts';

const CLUSTER = 'lab00002';
const POD_CIDR = '10.210.0.0/24';
const tools = findNetworkTools().tools!;
const ip = (words: string): Promise<string> => runSystemCommand(tools.ip, words.split(' '));
const links = async (): Promise<string[]> => (await ip('-o link')).match(/(?<= )kt[\da-f]+/g) ?? [];

await ip(`link add ${clusterNetDevicePrefix(CLUSTER)} type bridge`);
for (const addressOf of [firstAddressOfCidr, lastAddressOfCidr])
  await createSelfTestNetns({
    nsenter: tools.nsenter,
    ip: () => addressOf(POD_CIDR),
    async attach({ podUid, netnsPath }) {
      const pid = netnsPath.split('/')[2]!;
      await ip(`link add ${podDeviceName(CLUSTER, podUid)} type veth peer name eth0 netns ${pid}`);
    },
  }).enter();
const before = await links();
await removeNodeNetwork(tools, CLUSTER, { podUids: [], podCidrs: [POD_CIDR] });
console.log(JSON.stringify({ before, after: await links() }));
process.exit();
