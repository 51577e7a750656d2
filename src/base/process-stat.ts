/** Reads /proc/PID/stat (proc(5)). */

/**
 * Returns a process's start time, which tells it from a later process with the same pid; undefined if it has exited.
 * The state is that of the main thread. The process keeps its files, locks and ports until its last thread has exited.
 */
export function startTimeInStat(stat: string): string | undefined {
  // The command, in parentheses, may contain spaces. The fields after it begin with number 3.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const isZombie = fields[0] === 'Z' || fields[0] === 'X';
  const threads = Number(fields[17]);
  return isZombie && threads <= 1 ? undefined : fields[19];
}
