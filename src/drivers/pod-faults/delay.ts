/**
 * Delays, corrupts or duplicates the packets to a Pod without netem, which many kernels lack.
 *
 * The node has a permanent neighbour entry for each address of a Pod. For the time of the fault those entries name a
 * MAC address that nobody has, so the Pod's kernel ignores what arrives. A process copies these frames from the link,
 * holds them, and sends them again with the right address. All of this happens below routing and netfilter. So
 * Services, NetworkPolicies, connection tracking and the fault `isolate` see each packet once, as they do without a
 * delay. A detour through a TUN device would show it to them twice, and fail the check against spoofed sources.
 * Read next: delay-line.ts (that process).
 */
import { fileURLToPath } from 'node:url';
import { KontikiError } from '#src/base/errors.ts';
import type { AppliedPodFault, PacketDelay, PodFaultOutcome } from '#src/base/ports/pod-fault-tools.ts';
import { runSystemCommand } from '../system/commands.ts';
import { divertThroughProcess } from './fault-process.ts';
import { applyUntilUndone } from './undo-shell.ts';

const DELAY_LINE = fileURLToPath(new URL('./delay-line.ts', import.meta.url));
/** A locally administered address. Those of Pods begin with 0a:58. */
const HELD_MAC = '02:6b:74:64:65:6c';

/** The arguments are ip, the link, its index, the Pod's MAC address, the held one, and the Pod's IP addresses. */
const SCRIPTS = {
  apply: `ip=$1 link=$2 held=$5
for address in $6; do "$ip" neighbour replace "$address" lladdr "$held" dev "$link" nud permanent; done`,
  // A Pod that has lost power has a new link of the same name, whose entries are not ours.
  undo: `case $("$1" -oneline link show dev "$2" 2>/dev/null) in "$3":*) ;; *) exit 0 ;; esac
for address in $6; do "$1" neighbour replace "$address" lladdr "$4" dev "$2" nud permanent || failed=1; done
exit \${failed:-0}`,
};

/** @throws POD_FAULT_REFUSED; from its end, POD_FAULT_NOT_UNDONE. */
export async function delayPacketsOnLink(ip: string, device: string, delay: PacketDelay): Promise<AppliedPodFault> {
  const listed = await runSystemCommand(ip, ['-json', 'neighbour', 'show', 'dev', device, 'nud', 'permanent']);
  const neighbours = JSON.parse(listed) as { dst: string; lladdr: string }[];
  const podMac = neighbours[0]?.lladdr;
  if (podMac === undefined) throw new KontikiError('POD_FAULT_REFUSED', 'its link is not set up yet', 'never');
  const [index = ''] = (await runSystemCommand(ip, ['-oneline', 'link', 'show', 'dev', device])).split(':');
  const addresses = neighbours.map(({ dst }) => dst).join(' ');
  const end = await divertThroughProcess<unknown, PodFaultOutcome>({
    script: DELAY_LINE,
    order: { ...delay, linkIndex: Number(index), heldMac: HELD_MAC, podMac },
    does: 'delays its packets',
    divert: () => applyUntilUndone(SCRIPTS, [ip, device, index, podMac, HELD_MAC, addresses]),
  });
  return { end };
}
