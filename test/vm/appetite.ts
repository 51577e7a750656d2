/** The stories in which a Pod takes all memory, process ids or processor time of a real server. */
import type { ExecutionContext } from 'ava';
import { type Guest, until } from './guest.ts';
import { claimOf, failureOf, pausesDuring, podOf } from './site.ts';

const PAUSE_SECONDS_MAX = 2;

/** Measures the pauses of the site, the API and synced writes while `act` runs. It returns a line for the log. */
export async function staysUp(
  t: ExecutionContext,
  guest: Guest,
  what: string,
  act: () => Promise<string>,
): Promise<void> {
  let outcome = '';
  const pauses = await pausesDuring(guest, async () => (outcome = await act()));
  const line = `${what}: pauses of ${JSON.stringify(pauses)} s; ${outcome}`;
  t.log(line);
  t.true(Math.max(...Object.values(pauses)) < PAUSE_SECONDS_MAX, line);
}

export const create = (guest: Guest, object: string): Promise<string> =>
  guest.kubectl('create --validate=false -f -', object);

/** Runs a Pod without limits until it is ended. `speed` are the arguments of `load leak`. */
export async function leak(t: ExecutionContext, guest: Guest, speed: string): Promise<void> {
  await guest.kubectl('delete pod leak --ignore-not-found');
  // Cached files count for who has read them first. After this the ledger's program counts for the Pods, as after a reboot.
  await guest.run('echo 1G >/sys/fs/cgroup/system.slice/docker.service/memory.reclaim; true');
  await staysUp(t, guest, `leak ${speed}`, async () => {
    await create(guest, podOf('leak', `exec load leak ${speed}`));
    const reason = await failureOf(guest, 'leak');
    t.regex(reason, /^(Evicted|OOMKilled)/);
    return reason;
  });
}

/** Checks that no Pod but `culprit` has ended or restarted. */
export async function othersAreUnharmed(t: ExecutionContext, guest: Guest, culprit: string): Promise<void> {
  const pods = await guest.kubectl(`get pods --no-headers --field-selector=metadata.name!=${culprit}`);
  for (const line of pods.trim().split('\n')) t.regex(line, / 1\/1 +Running +0 /);
}

/** Starts a Pod that writes to a replicated volume as fast as it can. Returns how many files of 32 MiB it has written. */
export async function startWriter(guest: Guest): Promise<() => Promise<number>> {
  const line = 'while :; do for file in 1 2 3 4 5 6 7 8; do cat /bin/load >/data/$file || exit; echo; done; done';
  const container = { volumeMounts: [{ name: 'data', mountPath: '/data' }] };
  await create(guest, claimOf('bulk'));
  await create(
    guest,
    podOf('writer', line, container, { volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'bulk' } }] }),
  );
  await guest.kubectl('wait --for=condition=Ready pod/writer --timeout=900s');
  const written = async (): Promise<number> => (await guest.kubectl('logs writer')).length;
  await until('the first files', async () => (await written()) > 2);
  return written;
}
