/**
 * A cluster-wide lock that allows only one restore, `--undo` or `--forget` of a namespace at a time. The holder is the
 * operation that created the Lease `restore.NAMESPACE` in kube-system. It renews the Lease regularly and before each
 * write, conditional on the Lease's uid. A waiting operation deletes the Lease once it has seen it unchanged for its
 * whole duration. So no clocks are compared, and a holder that was only slow fails at its next write.
 */
import { isApiError } from '#src/api/api-error.ts';
import { formatMicroTime } from '#src/api/object.ts';
import type { Lease } from '#src/api/objects/namespace.ts';
import { LEASES } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createLoop, pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { found, type Client } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';

const LEASE_MS = 30_000;
const RENEW_MS = 2000;
const POLL_MS = 500;
/** A wait that is long enough to observe one renewal of the restore Lease. */
const QUIET_MS = 2 * RENEW_MS;
/** The Lease annotation that means that the holder has done all its writes and waits for the Pods. */
const WAITING = 'kontiki/restore-waits-for-pods';
/** The Lease annotation that means that the holder has begun to change the namespace. Until then it only fills volumes. */
const CHANGING = 'kontiki/restore-changes-namespace';
/** How long a backup waits for restores. Each of their waits for objects to go takes five minutes at most. */
const BACKUP_WAIT_MS = 15 * 60_000;
const HERE = { namespace: CLUSTER_SETTINGS_NAMESPACE };

interface Request {
  client: Client;
  clock: Clock;
  namespace: string;
  /**
   * True for `--forget`. Unlike a restore or undo, it also waits for a Lease holder that is only waiting for Pods,
   * because the saved state is needed if those Pods do not start.
   */
  isForget: boolean;
  say: (text: string) => void;
  /** Runs after the work. Meanwhile another restore or undo may take the Lease. */
  wait?: (() => Promise<void>) | undefined;
}

const nameOf = (namespace: string): string => `restore.${namespace}`;
/**
 * Returns true if an error means that the Lease is lost. With another uid, a patch fails as Invalid and a deletion as
 * Conflict.
 */
const isLost = (error: unknown): boolean =>
  isApiError(error, 'NotFound') || isApiError(error, 'Conflict') || isApiError(error, 'Invalid');

/** Returns a value that changes every few seconds while a restore of the namespace runs; undefined without a Lease. */
export const readRestoreLeaseVersion = async (client: Client, namespace: string): Promise<string | undefined> =>
  (await found(client.get<Lease>(LEASES, nameOf(namespace), HERE)))?.metadata.resourceVersion;

/**
 * Runs `work` while holding the namespace's restore Lease. `work` must write with the client that it is given, and call
 * `beginChanges` before it changes the namespace.
 * @throws RESTORE_RUNNING, RESTORE_REPLACED.
 */
export async function withRestoreLease<T>(
  request: Request,
  work: (client: Client, beginChanges: () => Promise<void>) => Promise<T>,
): Promise<T> {
  const { client, clock, namespace, wait } = request;
  const name = nameOf(namespace);
  const uid = (await acquire(request)).metadata.uid ?? '';
  async function renew(metadata: object = {}): Promise<void> {
    const body = { metadata: { ...metadata, uid }, spec: { renewTime: formatMicroTime(clock.wallMs()) } };
    await client.patch(LEASES, name, { type: 'merge', body }, HERE).catch((error: unknown) => {
      if (!isLost(error)) throw error;
      const message = `this restore of ${namespace} has lost its Lease ${CLUSTER_SETTINGS_NAMESPACE}/${name}, and another may be running`;
      throw new KontikiError('RESTORE_REPLACED', message, 'later');
    });
  }
  // Ignore renewal errors here; the next write reports a lasting failure.
  const renewals = createLoop({ clock, pauseMs: RENEW_MS, run: () => renew().catch(() => undefined) });
  renewals.start();
  try {
    const holder: Client = {
      ...client,
      create: (...all) => renew().then(() => client.create(...all)),
      update: (...all) => renew().then(() => client.update(...all)),
      patch: (...all) => renew().then(() => client.patch(...all)),
      delete: (...all) => renew().then(() => client.delete(...all)),
      batch: (...all) => renew().then(() => client.batch(...all)),
    };
    const result = await work(holder, () => renew({ annotations: { [CHANGING]: '' } }));
    // Ignore a failure to set the annotation: the work is done, and other restores only have to wait longer.
    if (wait !== undefined) await renew({ annotations: { [WAITING]: '' } }).then(wait, wait);
    return result;
  } finally {
    renewals.stop();
    // Release the Lease. If the deletion fails, the Lease expires by itself.
    await client.delete(LEASES, name, { ...HERE, preconditions: { uid } }).catch(() => undefined);
  }
}

/**
 * Yields the chunks of a backup whose objects are from a moment at which no restore was changing a namespace. In between, a
 * namespace lacks claims and its workloads are stopped. `open` must fix that moment before it yields its first chunk.
 * @throws RESTORE_RUNNING.
 */
export async function* betweenRestores<T>(
  { client, clock }: Pick<Request, 'client' | 'clock'>,
  open: () => AsyncIterable<T>,
): AsyncGenerator<T, void, void> {
  /** When each version of a Lease was first seen. One that stays for the Lease's duration has a dead holder. */
  const seenMs = new Map<string, number>();
  const findChanging = async (): Promise<Lease | undefined> =>
    (await client.list<Lease>(LEASES, HERE)).items.find(({ metadata: { annotations = {}, resourceVersion = '' } }) => {
      if (!(CHANGING in annotations) || WAITING in annotations) return false;
      return clock.monotonicMs() - seenMs.getOrInsert(resourceVersion, clock.monotonicMs()) < LEASE_MS;
    });
  for (const untilMs = clock.monotonicMs() + BACKUP_WAIT_MS; ; await pause(clock, RENEW_MS)) {
    let changing = await findChanging();
    let hasBegun = false;
    for await (const chunk of changing === undefined ? open() : []) {
      // A restore may have begun between the first look and the moment of the backup.
      if (!hasBegun && (changing = await findChanging()) !== undefined) break;
      hasBegun = true;
      yield chunk;
    }
    if (changing === undefined) return;
    if (clock.monotonicMs() < untilMs) continue;
    const namespace = changing.metadata.name?.slice(nameOf('').length);
    throw new KontikiError(
      'RESTORE_RUNNING',
      `a restore has been changing ${namespace} for ${BACKUP_WAIT_MS / 60_000} minutes`,
      'later',
    );
  }
}

async function acquire(request: Request): Promise<Lease> {
  const { client, clock, namespace } = request;
  await awaitFree(request);
  const spec = { leaseDurationSeconds: LEASE_MS / 1000, renewTime: formatMicroTime(clock.wallMs()) };
  const lease = { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata: { name: nameOf(namespace) }, spec };
  return await client.create<Lease>(LEASES, lease, HERE).catch((error: unknown) => {
    throw isApiError(error, 'AlreadyExists') ? running(namespace) : error;
  });
}

/**
 * Deletes the restore Lease if its holder is dead or is only waiting for Pods.
 * @throws RESTORE_RUNNING as soon as a holder renews the Lease.
 */
async function awaitFree({ client, clock, namespace, isForget, say }: Request): Promise<void> {
  const name = nameOf(namespace);
  const getLease = (): Promise<Lease | undefined> => found(client.get<Lease>(LEASES, name, HERE));
  const first = await getLease();
  const sinceMs = clock.monotonicMs();
  let isReported = false;
  for (let lease = first; lease !== undefined; lease = await getLease()) {
    const { uid = '', resourceVersion = '', annotations } = lease.metadata;
    const yields = !isForget && annotations?.[WAITING] !== undefined;
    if (!yields && resourceVersion !== first?.metadata.resourceVersion) throw running(namespace);
    const quietMs = clock.monotonicMs() - sinceMs;
    if (yields || quietMs >= LEASE_MS) {
      const preconditions = yields ? { uid } : { uid, resourceVersion };
      await found(client.delete(LEASES, name, { ...HERE, preconditions })).catch((error: unknown) => {
        throw isLost(error) ? running(namespace) : error;
      });
      return;
    }
    if (!isReported && quietMs >= QUIET_MS) {
      say(`waits ${LEASE_MS / 1000} s for the Lease of an interrupted restore to expire`);
      isReported = true;
    }
    await pause(clock, POLL_MS);
  }
}

const running = (namespace: string): KontikiError =>
  new KontikiError(
    'RESTORE_RUNNING',
    `another restore, --undo or --forget of ${namespace} is running; wait for it to finish`,
    'later',
  );
