/**
 * Leads a Pod's HTTP requests or DNS lookups through a proxy. The proxy and its rules are in the Pod's own network
 * namespace, so Services and NetworkPolicies see the same packets as without the fault.
 * Read next: interceptor.ts (that process), http-proxy.ts, dns-proxy.ts.
 */
import { randomBytes } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import type { AppliedPodFault, Interception, PodFaultOutcome } from '#src/base/ports/pod-fault-tools.ts';
import { divertThroughProcess } from './fault-process.ts';
import { chooseListeningPort } from './pod-sockets.ts';
import { applyUntilUndone } from './undo-shell.ts';

const INTERCEPTOR = fileURLToPath(new URL('./interceptor.ts', import.meta.url));

/** The arguments are nsenter, nft, the namespace and two inputs of nft. The namespace may outlive its path, so it is kept open. */
const SCRIPTS = {
  apply: 'exec 4<"$3"; printf %s "$4" | "$1" --net=/proc/self/fd/4 "$2" -f -',
  undo: '[ -e /proc/self/fd/4 ] || exec 4<"$3"; printf %s "$5" | "$1" --net=/proc/self/fd/4 "$2" -f -',
};

export interface FaultProxy {
  /** The nftables rules that redirect traffic to it. */
  rules: string[];
  /** Finishes what is under way. */
  close(): Promise<PodFaultOutcome>;
}

/** @throws POD_FAULT_REFUSED; from its end, POD_FAULT_NOT_UNDONE. */
export async function interceptInPod(
  { nsenter, nft }: Record<'nsenter' | 'nft', string>,
  pid: number,
  given: Interception,
): Promise<AppliedPodFault> {
  const fault = given.protocol === 'http' ? { ...given, port: chooseListeningPort(pid, given.port) } : given;
  const namespace = `/proc/${pid}/ns/net`;
  const table = `inet kontiki-fault-${randomBytes(4).toString('hex')}`;
  const change = (lines: string[], undo: string) =>
    applyUntilUndone(SCRIPTS, [nsenter, nft, namespace, `${lines.join('\n')}\n`, `${undo}\n`]);
  // The table outlasts the redirection. The kernel translates addresses only while a NAT chain exists and a rule uses
  // connection tracking, and the answers that the proxy still owes at the end need that.
  const removeTable = await change(
    [
      `add table ${table}`,
      `add chain ${table} detour`,
      `add chain ${table} entry { type nat hook ${fault.protocol === 'http' ? 'prerouting' : 'output'} priority -110; }`,
      `add rule ${table} entry ct state new jump detour`,
    ],
    `delete table ${table}`,
  );
  const end = await divertThroughProcess<string[], PodFaultOutcome>({
    script: INTERCEPTOR,
    order: { pid, fault },
    through: [nsenter, `--net=${namespace}`, '--'],
    does: `intercepts its ${fault.protocol.toUpperCase()}`,
    divert: (rules) =>
      change(
        rules.map((rule) => `add rule ${table} detour ${rule}`),
        `flush chain ${table} detour`,
      ),
  }).catch(async (error: unknown) => {
    await removeTable();
    throw error;
  });
  return {
    async end() {
      try {
        return await end();
      } finally {
        await removeTable();
      }
    },
  };
}
