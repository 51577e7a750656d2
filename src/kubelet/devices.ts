/**
 * Devices allocated to a Pod's ResourceClaims (KEP-4381). The driver on this node prepares them before the Pod's
 * containers start, and is called again when the Pod no longer needs them. Containers get them by their Container
 * Device Interface (CDI) names.
 */
import { isApiError } from '#src/api/api-error.ts';
import { deviceClaimsOf } from '#src/api/device-claims.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { ResourceClaim } from '#src/api/objects/devices.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { RESOURCE_CLAIMS } from '#src/api/resources.ts';
import { createPerKeyTaskQueue } from '#src/base/in-sequence.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { PluginInfo, Plugins } from '#src/base/ports/plugins.ts';
import type { Client } from '#src/client/client.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { DevicePlugins } from './device-plugins/device-plugins.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NOT_RELEASED: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'Volumes or devices of deleted Pods are not released.',
  afterMs: 30_000,
  expiresMs: 120_000,
};

const VERSION = 'v1.DRAPlugin';
const SERVICE = 'k8s.io.kubelet.pkg.apis.dra.v1.DRAPlugin';
/** The timeout for one driver call, the same as in Kubernetes. */
const CALL_MS = 45_000;

/** The devices of each claim, keyed by the claim's name in the Pod. */
export type DraDevicesByClaim = ReadonlyMap<
  string,
  readonly { requests: readonly string[]; cdiIds: readonly string[] }[]
>;

export const NO_DRA_DEVICES: DraDevicesByClaim = new Map();

export interface DraDeviceDrivers {
  register(plugin: PluginInfo): Promise<void>;
  gone(plugin: PluginInfo): void;
  /** Prepares the devices of a Pod's claims. Idempotent. @throws KUBELET_DEVICES. */
  prepare(pod: Pod): Promise<DraDevicesByClaim>;
  /** Releases the devices of a Pod that has terminated. */
  unprepare(podUid: string): Promise<void>;
  /** Releases the devices of all Pods that are not in this confirmed list. */
  sweep(podUids: ReadonlySet<string>): void;
}

/** The record of a claim that a driver has prepared for a Pod, kept in a file for the next process of this node. */
interface Note {
  podUid: string;
  driver: string;
  claim: { namespace: string; uid: string; name: string };
}

interface Prepared {
  claims: Record<string, { devices: { requestNames: string[]; cdiDeviceIds: string[] }[]; error: string }>;
}

export function createDraDeviceDrivers(options: {
  /** The plug-ins of this machine; if absent, no driver can register here. */
  plugins: Plugins | undefined;
  client: Client;
  log: Log;
  nodeName: string;
  /** The device plug-ins, which register in the same way and whose devices are released at the same time. */
  devicePlugins?: Pick<DevicePlugins, 'register' | 'gone' | 'release' | 'sweep'> | undefined;
}): DraDeviceDrivers {
  const { plugins, client, log, nodeName, devicePlugins } = options;
  const drivers = new Map<string, PluginInfo>();
  /**
   * Calls for one ResourceClaim run in sequence. Otherwise the last Pod to leave could unprepare the claim while a new
   * Pod prepares it, or two Pods that leave together could both fail to be treated as the last.
   */
  const inSequence = createPerKeyTaskQueue();

  const pluginOf = (driver: string): { plugin: PluginInfo; plugins: Plugins } => {
    const plugin = drivers.get(driver);
    if (plugins !== undefined && plugin !== undefined) return { plugin, plugins };
    const why = `DRA driver ${driver} is not registered on ${nodeName}: the Pod waits until the driver of the device runs there`;
    throw new KontikiError('KUBELET_DEVICES', why, 'later');
  };
  const call = async (driver: string, method: string, claim: Note['claim']): Promise<Prepared['claims'][string]> => {
    const found = pluginOf(driver);
    const request = { claims: [claim] };
    const answer = (await found.plugins.call(found.plugin, `${SERVICE}/${method}`, request, CALL_MS)) as Prepared;
    const own = answer.claims[claim.uid] ?? { devices: [], error: `the driver ${driver} said nothing of the claim` };
    if (own.error) throw new KontikiError('KUBELET_DEVICES', `claim ${claim.name}: ${own.error}`, 'later');
    return own;
  };
  const idOf = ({ podUid, driver, claim }: Note): string => `devices.${podUid}.${claim.uid}.${driver}`;

  const notesOf = async (): Promise<Note[]> =>
    ((await plugins?.folder.notes()) ?? []).filter((note) => 'claim' in (note as object)) as Note[];

  const unprepare = async (podUid: string): Promise<void> => {
    for (const note of (await notesOf()).filter((one) => one.podUid === podUid))
      await inSequence(note.claim.uid, async () => {
        // Another Pod may share the claim.
        const isShared = (await notesOf()).some((one) => one.podUid !== podUid && one.claim.uid === note.claim.uid);
        if (!isShared) await call(note.driver, 'NodeUnprepareResources', note.claim);
        await plugins?.folder.forget(idOf(note));
      });
  };

  const sweep = createPodResourceSweeper({
    log,
    failure: 'failed to release the devices of a Pod',
    takeBack: unprepare,
  });

  return {
    async register(plugin) {
      if (plugin.type === 'DevicePlugin') return await devicePlugins?.register(plugin);
      if (!plugin.versions.includes(VERSION))
        throw new KontikiError(
          'KUBELET_PLUGIN',
          `${VERSION} is spoken here, not ${plugin.versions.join(', ')}`,
          'never',
        );
      drivers.set(plugin.name, plugin);
      await Promise.resolve();
    },
    gone(plugin) {
      const { name, endpoint } = plugin;
      if (plugin.type === 'DevicePlugin') devicePlugins?.gone(plugin);
      // A new instance of the driver may have registered in the meantime, as in a rolling update.
      if (drivers.get(name)?.endpoint === endpoint) drivers.delete(name);
    },
    async prepare(pod) {
      if ((pod.spec?.resourceClaims ?? []).length === 0) return NO_DRA_DEVICES;
      const prepared = new Map<string, { requests: readonly string[]; cdiIds: readonly string[] }[]>();
      for (const { name, claim: key } of deviceClaimsOf(pod)) {
        const { metadata, status } = await reservedClaim(client, pod, key);
        const claim = { namespace: metadata.namespace ?? '', uid: metadata.uid ?? '', name: metadata.name ?? '' };
        const names = new Set((status?.allocation?.devices?.results ?? []).map(({ driver }) => driver));
        const devices = [];
        for (const driver of names) {
          const note = { podUid: pod.metadata.uid ?? '', driver, claim };
          const own = await inSequence(claim.uid, async () => {
            // The claim is recorded as prepared only if its driver is registered, since only the driver can unprepare
            // it.
            await pluginOf(driver).plugins.folder.save(idOf(note), note);
            return await call(driver, 'NodePrepareResources', claim);
          });
          devices.push(...own.devices.map((one) => ({ requests: one.requestNames, cdiIds: one.cdiDeviceIds })));
        }
        prepared.set(name, devices);
      }
      return prepared;
    },
    async unprepare(podUid) {
      await devicePlugins?.release(podUid);
      await unprepare(podUid);
    },
    sweep(podUids) {
      devicePlugins?.sweep(podUids);
      notesOf()
        .then((notes) => {
          sweep(new Set(notes.map(({ podUid }) => podUid)).difference(podUids));
        })
        .catch((error: unknown) =>
          log.warn('failed to read the saved list of devices in use', { error: errorMessageOf(error) }, NOT_RELEASED),
        );
    },
  };
}

/** The CDI names of the devices that a container requested. */
export function cdiDevicesOfContainer({ resources }: Container, devices: DraDevicesByClaim): string[] {
  const ids = (resources?.claims ?? []).flatMap(({ name, request = '' }) =>
    (devices.get(name) ?? [])
      // A subrequest such as `gpu/large` belongs to the request `gpu`.
      .filter(({ requests }) => {
        const bases = requests.map((one) => one.split('/')[0]);
        return request === '' || requests.length === 0 || bases.includes(request);
      })
      .flatMap(({ cdiIds }) => cdiIds),
  );
  return [...new Set(ids)];
}

async function reservedClaim(client: Client, pod: Pod, key: string | undefined): Promise<ResourceClaim> {
  const refuse = (why: string): never => {
    throw new KontikiError('KUBELET_DEVICES', why, 'later');
  };
  const { namespace = '', uid = '' } = pod.metadata;
  if (key === undefined) return refuse('failed to create a claim from its template; retrying');
  const name = key.slice(namespace.length + 1);
  let claim: ResourceClaim;
  try {
    claim = await client.get<ResourceClaim>(RESOURCE_CLAIMS, name, { namespace });
  } catch (error) {
    if (isApiError(error, 'NotFound')) return refuse(`resourceclaim "${name}" not found`);
    throw error;
  }
  const { allocation, reservedFor = [] } = claim.status ?? {};
  if (allocation === undefined) return refuse(`resourceclaim "${name}" has no devices yet`);
  if (!reservedFor.some((one) => one.uid === uid))
    return refuse(`resourceclaim "${name}" is not reserved for this pod`);
  return claim;
}

/** Receives the uids of all Pods whose resources still have to be released. */
export type PodResourceSweeper = (podUids: ReadonlySet<string>) => void;

/**
 * Releases the resources of deleted Pods, one attempt at a time per Pod. Each failure reason is reported once, however
 * often it recurs.
 */
export function createPodResourceSweeper(options: {
  log: Log;
  /** The log message for a failure, such as `a volume stays mounted`. */
  failure: string;
  takeBack: (podUid: string) => Promise<void>;
}): PodResourceSweeper {
  const { log, failure, takeBack } = options;
  const running = new Set<string>();
  const reported = new Map<string, string>();
  return (podUids) => {
    for (const podUid of reported.keys()) if (!podUids.has(podUid)) reported.delete(podUid);
    for (const podUid of podUids) {
      if (running.has(podUid)) continue;
      running.add(podUid);
      takeBack(podUid)
        .catch((error: unknown) => {
          const why = errorMessageOf(error);
          if (reported.get(podUid) !== why) log.warn(`${failure}; retrying`, { pod: podUid, error: why });
          reported.set(podUid, why);
          log.problems.failed(NOT_RELEASED, `${failure}: ${why}`, podUid);
        })
        .finally(() => running.delete(podUid));
    }
  };
}
