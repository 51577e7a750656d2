/**
 * Ends what earlier companions have left running: their children, and a process that has outlived its node. Otherwise an
 * intruder would outlast the upgrade that closes its way in.
 *
 * A confined process can leave neither its user, nor its root directory, nor its mount namespace. The first two tell
 * which node and companion it belongs to, and the third which start of that companion.
 */
import { readdir, readFile, readlink, stat } from 'node:fs/promises';
import { signalUnlessGone } from '../system/process-identity.ts';

/** A process may start others while it is searched for, so the search is repeated. */
const SEARCHES_MAX = 100;

export interface CompanionIdentity {
  userId: number;
  folder: string;
  /** The pids of the companions that run now. They and their children are spared. */
  current: ReadonlySet<number>;
}

/** Kills the leftovers. @throws Error if they keep coming. */
export async function killCompanionLeftovers(companion: CompanionIdentity): Promise<void> {
  for (let search = 0; search < SEARCHES_MAX; search += 1) {
    let hasKilled = false;
    for (const name of await readdir('/proc')) {
      if (!/^\d+$/.test(name) || !(await isLeftover(name, companion))) continue;
      signalUnlessGone(Number(name), 'SIGKILL');
      hasKilled = true;
    }
    if (!hasKilled) return;
  }
  throw new Error(`processes of user ${companion.userId} still run after ${SEARCHES_MAX} attempts to kill them`);
}

/** The result of a read in /proc, or undefined if the process has exited. */
const unlessGone = <T>(read: Promise<T>): Promise<T | undefined> => read.catch(() => undefined);

async function isLeftover(pid: string, { userId, folder, current }: CompanionIdentity): Promise<boolean> {
  const status = await unlessGone(readFile(`/proc/${pid}/status`, 'latin1'));
  if (status?.includes(`\nUid:\t${userId}\t`) !== true) return false;
  const own = await unlessGone(stat(folder));
  // The first thread may have exited, and then only the others have a root directory.
  for (const thread of (await unlessGone(readdir(`/proc/${pid}/task`))) ?? []) {
    const seen = await unlessGone(stat(`/proc/${pid}/task/${thread}/root${folder}`));
    const namespace = await unlessGone(readlink(`/proc/${pid}/task/${thread}/ns/mnt`));
    if (seen === undefined || namespace === undefined) continue;
    if (seen.dev !== own?.dev || seen.ino !== own.ino) return false;
    const spared = await Promise.all([...current].map((one) => unlessGone(readlink(`/proc/${one}/ns/mnt`))));
    return !spared.includes(namespace);
  }
  return false;
}
