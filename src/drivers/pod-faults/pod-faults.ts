/**
 * Injects faults into Pods with signals, nftables, a packet socket and fallocate.
 * Read next: undo-shell.ts (how each fault ends), freeze.ts, drop-rules.ts, delay.ts, intercept.ts, pressure.ts.
 */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { KontikiError } from '#src/base/errors.ts';
import type { PodFaultTools, PodLinkName } from '#src/base/ports/pod-fault-tools.ts';
import { podDeviceName } from '../dataplane/devices.ts';
import { hasNetworkDevice } from '../dataplane/host-network.ts';
import { clusterNftTableName } from '../dataplane/service-nftables.ts';
import { isContainerProcess } from '../engines/container-processes.ts';
import { findProgram } from '../system/commands.ts';
import { delayPacketsOnLink } from './delay.ts';
import { dropRulesTable } from './drop-rules.ts';
import { freezeContainers } from './freeze.ts';
import { withResolvedHosts } from './hosts.ts';
import { interceptInPod } from './intercept.ts';
import { pressOnContainer } from './pressure.ts';
import { applyUntilUndone } from './undo-shell.ts';
import { emptyFolder, findLastFileChange } from './volume-files.ts';

/**
 * Allocates ever smaller pieces until not even a block is left. The file has no name, so the application does not see
 * it, and its space returns when the shell exits, or when the file system recovers from a power cut.
 */
const FILL = `exec 3>"$2"; rm "$2"; at=0; piece=1099511627776
while [ $piece -ge 4096 ]; do
  if "$1" -o $at -l $piece /proc/self/fd/3 2>/dev/null; then at=$((at + piece)); else piece=$((piece / 2)); fi
done`;

export const POD_FAULT_TOOLS: Omit<PodFaultTools, 'helpers'> = {
  freeze: freezeContainers,
  press: pressOnContainer,
  hasLink,
  findLastFileChange,
  emptyFolder,

  countPackets(links) {
    // /sys may belong to another network namespace. What the node's end has sent is the tenth number.
    const lines = readFileSync('/proc/self/net/dev', 'utf8').matchAll(/^ *(\S+):(?: *\d+){9} +(\d+)/gm);
    const sent = new Map(lines.map(([, device, packets]) => [device, Number(packets)]));
    return links.map(({ clusterId, podUid }) => sent.get(podDeviceName(clusterId, podUid)));
  },

  async dropPackets(link, filter) {
    const table = newTableName(link);
    const rules = dropRulesTable(table, requireDevice(link), await withResolvedHosts(filter));
    const undo = await applyUntilUndone(
      { apply: 'printf %s "$3" | "$1" -f -', undo: '"$1" list table inet "$2"; "$1" delete table inet "$2"' },
      [requireProgram('nft'), table, rules],
    );
    const dropsAllLookups = filter.port === 53 && (filter.only ?? filter.hosts ?? filter.loss) === undefined;
    return {
      async end() {
        // The undo fails unless the rules were still there.
        const count = sumOf(await undo(), /counter packets (\d+)/g);
        return { count, madeNoLookup: dropsAllLookups && count === 0 };
      },
    };
  },

  delayPackets: async (link, delay) =>
    await delayPacketsOnLink(requireProgram('ip'), requireDevice(link), await withResolvedHosts(delay)),

  async intercept(link, { id, pid, isIsolated }, fault) {
    // Without these two, the rules could land in the network of the machine, or of another program.
    requireDevice(link);
    if (isIsolated && !isContainerProcess(pid, id)) throw refusal('its container has just exited');
    return await interceptInPod({ nsenter: requireProgram('nsenter'), nft: requireProgram('nft') }, pid, fault);
  },

  async fillFileSystem(path) {
    const undo = await applyUntilUndone({ apply: FILL, undo: 'echo "bytes $at"' }, [
      requireProgram('fallocate'),
      `${path}/.kontiki-fault-${randomName()}`,
    ]);
    return { end: async () => ({ count: sumOf(await undo(), /bytes (\d+)/g) }) };
  },
};

/** Returns the input of nft that drops all packets of those Pods that have a link, and the input that undoes it. */
export function silencingScripts(links: readonly PodLinkName[]): { rules: string; undo: string } {
  const own = links.filter(hasLink);
  if (own[0] === undefined) return { rules: '', undo: '' };
  const table = newTableName(own[0]);
  const rules = own.map((link) => dropRulesTable(table, requireDevice(link), { direction: 'both' })).join('');
  return { rules, undo: `delete table inet ${table}` };
}

function hasLink({ clusterId, podUid }: PodLinkName): boolean {
  return hasNetworkDevice(podDeviceName(clusterId, podUid));
}

const newTableName = ({ clusterId }: PodLinkName): string => `${clusterNftTableName(clusterId)}-fault-${randomName()}`;
const randomName = (): string => randomBytes(4).toString('hex');
const refusal = (message: string): KontikiError => new KontikiError('POD_FAULT_REFUSED', message, 'never');
const sumOf = (text: string, pattern: RegExp): number =>
  [...text.matchAll(pattern)].reduce((sum, [, count]) => sum + Number(count), 0);

function requireProgram(name: string): string {
  const path = findProgram(name);
  if (path === undefined) throw refusal(`the program ${name} is not installed on the node`);
  return path;
}

function requireDevice({ clusterId, podUid }: PodLinkName): string {
  const device = podDeviceName(clusterId, podUid);
  if (hasNetworkDevice(device)) return device;
  throw refusal("it has no link of its own: it uses the host's network, or the node runs without root and Docker");
}
