/** Finds all processes of containers. An engine's own signal would reach only the first process of each. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { readProcessStat, unlessGone } from './proc-files.ts';

// Earlier releases had it here.
export { stopProcesses } from './freezer.ts';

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
  const all = readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? (readProcessStat(Number(name)) ?? []) : []));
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

const networkOf = (pid: number): string | undefined => unlessGone(() => readlinkSync(`/proc/${pid}/ns/net`));

/** The path of a container's cgroup has its full id, with every cgroup driver and version. */
const containerIdsOf = (pid: number): string[] =>
  unlessGone(() => readFileSync(`/proc/${pid}/cgroup`, 'utf8'))?.match(/[0-9a-f]{64}/g) ?? [];
