/** Finds and stops all processes of containers. An engine's own signal would reach only the first process of each. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { Fault } from '#src/base/fault.ts';
import { type ForeignFunction, loadFfi } from '../system/ffi.ts';
import { rethrowIfOutOfDescriptors } from '../system/json-files.ts';
import { signalUnlessGone } from '../system/process-identity.ts';

/** A process may fork between the listing and its signal, so the listing is repeated until it finds no new process. */
const LISTINGS_MAX = 20;
const SIGSTOP = 19n;
/** The number of tgkill(2), for which glibc has a function only since 2.30. */
const TGKILL = process.arch === 'x64' ? 234n : 131n;

export interface ProcessRoots {
  /** These processes, and the groups that they lead. */
  leaders: number[];
  /** The members of these containers' cgroups. */
  containerIds: string[];
  /** The other processes in the network namespaces of these. */
  networkHolders: number[];
}

/** Lists the processes that `roots` names, and their descendants. Parents come first. */
export function listProcessTrees({ leaders, containerIds, networkHolders }: ProcessRoots): number[] {
  const all = readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? (readProcess(Number(name)) ?? []) : []));
  const ids = new Set(containerIds);
  // A holder that has only just started is still in the machine's own namespace.
  const networks = new Set(networkHolders.map(networkOf)).difference(new Set([undefined, networkOf(process.pid)]));
  const members = all.filter(
    ({ pid, group }) =>
      leaders.includes(pid) ||
      leaders.includes(group) ||
      (ids.size > 0 && containerIdsOf(pid).some((id) => ids.has(id))) ||
      (networks.size > 0 && networks.has(networkOf(pid)) && !networkHolders.includes(pid)),
  );
  const pids = new Set(members.map(({ pid }) => pid));
  const children = Map.groupBy(all, ({ parent }) => parent);
  const found = new Set(members.flatMap(({ pid, parent }) => (pids.has(parent) ? [] : [pid])));
  // The iteration of a Set includes the members that it adds.
  for (const pid of found) for (const child of children.get(pid) ?? []) found.add(child.pid);
  return [...found];
}

/** Stops the processes that `list` returns, and adds each to `stopped`. Faults: POD_FAULT_REFUSED. */
export function stopProcesses(list: () => number[], stopped: Set<number>): void {
  for (let listing = 1; ; listing += 1) {
    const found = list().filter((pid) => !stopped.has(pid));
    if (found.length === 0) return;
    if (listing > LISTINGS_MAX) throw new Fault('POD_FAULT_REFUSED', 'new processes keep appearing', 'never');
    for (const pid of found) {
      signalUnlessGone(pid, 'SIGSTOP');
      stopped.add(pid);
      stopThreads(pid);
    }
  }
}

let syscall: ForeignFunction | undefined;

/**
 * The kernel gives a process's signal to its main thread, and stops the others only when that one takes it. A main thread
 * that waits for a disk takes no signal, so the other threads would run on for as long as a volume does not answer.
 */
function stopThreads(pid: number): void {
  const about = { syscall: { arguments: ['int64', 'int64', 'int64', 'int64'], return: 'int64' } };
  const threads = unlessGone(() => readdirSync(`/proc/${pid}/task`)) ?? [];
  if (threads.length < 2) return;
  syscall ??= loadFfi().dlopen(null, about).functions['syscall']!;
  for (const thread of threads) syscall(TGKILL, BigInt(pid), BigInt(thread), SIGSTOP);
}

const networkOf = (pid: number): string | undefined => unlessGone(() => readlinkSync(`/proc/${pid}/ns/net`));

/** The path of a container's cgroup has its full id, with every cgroup driver and version. */
const containerIdsOf = (pid: number): string[] =>
  unlessGone(() => readFileSync(`/proc/${pid}/cgroup`, 'utf8'))?.match(/[0-9a-f]{64}/g) ?? [];

function readProcess(pid: number): { pid: number; parent: number; group: number } | undefined {
  const stat = unlessGone(() => readFileSync(`/proc/${pid}/stat`, 'utf8'));
  if (stat === undefined) return undefined;
  const [, parent, group] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return { pid, parent: Number(parent), group: Number(group) };
}

function unlessGone<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    rethrowIfOutOfDescriptors(error);
    return undefined; // The process has exited.
  }
}
