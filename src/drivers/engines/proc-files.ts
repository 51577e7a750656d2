/** Reads the files in /proc of a process that may exit at any moment. */
import { readdirSync, readFileSync } from 'node:fs';
import { rethrowIfOutOfDescriptors } from '../system/json-files.ts';

export const listThreads = (pid: number): string[] => unlessGone(() => readdirSync(`/proc/${pid}/task`)) ?? [];

export function readProcessStat(
  pid: number,
): { pid: number; state: string; parent: number; group: number } | undefined {
  const stat = unlessGone(() => readFileSync(`/proc/${pid}/stat`, 'utf8'));
  if (stat === undefined) return undefined;
  const [state = '', parent, group] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return { pid, state, parent: Number(parent), group: Number(group) };
}

export function unlessGone<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    rethrowIfOutOfDescriptors(error);
    return undefined; // The process has exited.
  }
}
