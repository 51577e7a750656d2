/** A Pod's volumes: written to this host by the runtime, and written again when their sources change. */
import type { Pod } from '#src/api/objects/pod.ts';
import type {
  ConfigMapProjection,
  DownwardAPIVolumeFile,
  KeyToPath,
  SecretProjection,
  Volume,
} from '#src/api/objects/volume.ts';
import { claimNameOf } from '#src/api/volume-binding.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { VolumeFile, Volumes } from '#src/base/ports/volumes.ts';
import { type Client, isUnanswered } from '#src/client/client.ts';
import type { CsiVolume } from '../csi/mount-calls.ts';
import { inlineCsiVolumeOf } from '../csi/volume-source.ts';
import type { CsiVolumes } from '../csi/volumes.ts';
import {
  decodeBase64,
  downwardApiField,
  downwardApiResource,
  type DownwardApiValues,
  findPodContainer,
  type PodReferenceLookup,
} from '../spec/environment.ts';
import { memoryVolumeBytes, requiredVolumeNames } from '../spec/resolve.ts';
import { openClaimVolume, reconcileMountedClaim } from './claims.ts';
import { findLeftoverVolume } from './leftover-volumes.ts';
import type { PerNodeHostPaths } from './node-host-folders.ts';
import type { PodTokens } from './tokens.ts';
import { readTrustBundleFile } from './trust-bundles.ts';

export type VolumeFilesByPath = Record<string, VolumeFile>;

const DEFAULT_MODE = 0o644;
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

type FileAccess = Pick<VolumeFile, 'mode' | 'user'>;

/** The mode and user of a file: its own, or else those of its volume. */
function accessOf(item: { mode?: number | undefined; user?: number | undefined }, defaults: FileAccess): FileAccess {
  const { mode = defaults.mode, user = defaults.user } = item;
  return user === undefined ? { mode } : { mode, user };
}

const defaultAccessOf = (source: { defaultMode?: number; defaultUser?: number }): FileAccess =>
  accessOf({ mode: source.defaultMode, user: source.defaultUser }, { mode: DEFAULT_MODE });

function select(
  data: Record<string, Uint8Array>,
  items: KeyToPath[] | undefined,
  defaults: FileAccess,
  optional: boolean,
  source: string,
): VolumeFilesByPath {
  const files: VolumeFilesByPath = {};
  if (!items) {
    for (const [key, content] of Object.entries(data)) files[key] = { content, ...defaults };
    return files;
  }
  for (const item of items) {
    const content = data[item.key];
    if (content) files[item.path] = { content, ...accessOf(item, defaults) };
    else if (!optional)
      throw new KontikiError('KUBELET_VOLUME', `references non-existent ${source} key: ${item.key}`, 'later');
  }
  return files;
}

async function configMapFiles(
  source: ConfigMapProjection,
  defaults: FileAccess,
  references: PodReferenceLookup,
): Promise<VolumeFilesByPath> {
  const map = await references.configMap(source.name ?? '');
  if (!map) {
    if (source.optional) return {};
    throw new KontikiError('KUBELET_VOLUME', `configmap "${source.name}" not found`, 'later');
  }
  const data: Record<string, Uint8Array> = {};
  for (const [key, value] of Object.entries(map.data ?? {})) data[key] = bytes(value);
  for (const [key, value] of Object.entries(map.binaryData ?? {})) data[key] = decodeBase64(value);
  return select(data, source.items, defaults, source.optional ?? false, 'config');
}

async function secretFiles(
  source: SecretProjection,
  defaults: FileAccess,
  references: PodReferenceLookup,
): Promise<VolumeFilesByPath> {
  const secret = await references.secret(source.name ?? '');
  if (!secret) {
    if (source.optional) return {};
    throw new KontikiError('KUBELET_VOLUME', `secret "${source.name}" not found`, 'later');
  }
  const data = Object.fromEntries(Object.entries(secret.data ?? {}).map(([key, value]) => [key, decodeBase64(value)]));
  return select(data, source.items, defaults, source.optional ?? false, 'secret');
}

function downwardFiles(
  items: DownwardAPIVolumeFile[],
  defaults: FileAccess,
  pod: Pod,
  facts: DownwardApiValues,
): VolumeFilesByPath {
  const files: VolumeFilesByPath = {};
  for (const item of items) {
    let value = '';
    if (item.fieldRef) value = downwardApiField(pod, item.fieldRef.fieldPath, facts);
    else if (item.resourceFieldRef) {
      const container = findPodContainer(pod, item.resourceFieldRef.containerName) ?? pod.spec?.containers[0];
      if (container) value = downwardApiResource(container, item.resourceFieldRef, facts);
    }
    files[item.path] = { content: bytes(value), ...accessOf(item, defaults) };
  }
  return files;
}

/** Returns the files of a volume that is built from API objects; undefined for other kinds of volume. */
async function filesOf(volume: Volume, pod: Pod, from: VolumeSources): Promise<VolumeFilesByPath | undefined> {
  const { facts, references } = from;
  if (volume.configMap) return await configMapFiles(volume.configMap, defaultAccessOf(volume.configMap), references);
  if (volume.secret) {
    const { secretName, items, optional } = volume.secret;
    const source: SecretProjection = {
      ...(secretName === undefined ? {} : { name: secretName }),
      ...(items ? { items } : {}),
      ...(optional === undefined ? {} : { optional }),
    };
    return await secretFiles(source, defaultAccessOf(volume.secret), references);
  }
  if (volume.downwardAPI)
    return downwardFiles(volume.downwardAPI.items ?? [], defaultAccessOf(volume.downwardAPI), pod, facts);
  if (!volume.projected) return undefined;
  const defaults = defaultAccessOf(volume.projected);
  const files: VolumeFilesByPath = {};
  for (const source of volume.projected.sources ?? []) {
    if (source.configMap) Object.assign(files, await configMapFiles(source.configMap, defaults, references));
    if (source.secret) Object.assign(files, await secretFiles(source.secret, defaults, references));
    if (source.downwardAPI) Object.assign(files, downwardFiles(source.downwardAPI.items ?? [], defaults, pod, facts));
    if (source.clusterTrustBundle) {
      const content = bytes(await readTrustBundleFile(from.client, source.clusterTrustBundle));
      files[source.clusterTrustBundle.path] = { content, ...accessOf(source.clusterTrustBundle, defaults) };
    }
    if (source.serviceAccountToken) {
      const content = bytes(await from.tokens.tokenFor(pod, source.serviceAccountToken));
      files[source.serviceAccountToken.path] = {
        content,
        ...accessOf(source.serviceAccountToken, defaults),
        ...ownerOf(pod),
      };
    }
  }
  return files;
}

/**
 * Chooses the owner of a token file. The file is readable by the Pod's user if all containers share one, otherwise by
 * the Pod's fsGroup, and otherwise by everyone.
 */
function ownerOf({ spec }: Pod): { owner?: number } {
  const shared = spec?.securityContext ?? {};
  const containers = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])];
  const [user, ...others] = new Set(
    containers.map(({ securityContext }) => securityContext?.runAsUser ?? shared.runAsUser),
  );
  if (user !== undefined && others.length === 0) return { owner: user };
  return shared.fsGroup === undefined ? {} : { owner: 0 };
}

/** The sources of the files in volumes. */
export interface VolumeSources {
  facts: DownwardApiValues;
  references: PodReferenceLookup;
  tokens: PodTokens;
  client: Client;
  /** The volumes of CSI drivers; absent if there are no drivers here. */
  csi?: CsiVolumes | undefined;
  /** Maps hostPaths to this node's own folders. If absent, the Pod gets each hostPath unchanged. */
  folders?: Pick<PerNodeHostPaths, 'pathOf'>;
  /** Lists the Pods of this node with their mounted paths by volume name; absent if that information is unavailable. */
  neighbours?: () => readonly { pod: Pod; volumePaths: ReadonlyMap<string, string> }[];
  /** Makes an image available on this node for the Pod, according to the pull policy. */
  getImage?: (image: string, policy: 'Always' | 'IfNotPresent' | 'Never') => Promise<{ engineImage?: string }>;
  /**
   * The wall clock. If it is provided and no API server is reachable, a new mount reuses the files that an earlier
   * process wrote.
   */
  nowMs?: () => number;
  /** True if the Pod was already running before this node process started, so its mounts are left unchanged. */
  isRunning?: boolean;
  /** Aborts when the Pod will start no more containers. */
  podEnded?: AbortSignal;
}

export interface MountedVolumes {
  /** Host path by volume name. */
  paths: Map<string, string>;
  /** The files that were written, by volume name: unchanged ones are not written again. */
  written: Map<string, VolumeFilesByPath>;
}

export interface MountResult extends MountedVolumes {
  /** One FailedMount message for each failed volume, worded as in Kubernetes. */
  failures: string[];
}

/**
 * Creates the volumes that are missing and updates those that have changed since `before`. Volumes are handled
 * independently: a volume whose source was deleted keeps its files, and the others are still updated.
 */
export async function mountVolumes(
  volumes: Volumes,
  pod: Pod,
  from: VolumeSources,
  before?: MountedVolumes,
): Promise<MountResult> {
  const result: MountResult = { paths: new Map(before?.paths), written: new Map(before?.written), failures: [] };
  const used = requiredVolumeNames(pod);
  for (const volume of pod.spec?.volumes ?? []) {
    try {
      await mountVolume(volumes, { volume, pod, from, result });
    } catch (error) {
      // A volume that no container uses does not block the Pod. It is still created if possible, for a later ephemeral
      // container.
      if (used.has(volume.name))
        result.failures.push(`MountVolume.SetUp failed for volume "${volume.name}" : ${errorMessageOf(error)}`);
    }
  }
  return result;
}

async function mountVolume(
  volumes: Volumes,
  { volume, pod, from, result }: { volume: Volume; pod: Pod; from: VolumeSources; result: MountResult },
): Promise<void> {
  const { name } = volume;
  const { paths, written } = result;
  const fsGroup = pod.spec?.securityContext?.fsGroup;
  const common = {
    podUid: pod.metadata.uid ?? '',
    name,
    ...(fsGroup === undefined ? {} : { fsGroup }),
    ...(pod.spec?.hostUsers === false ? { userNamespace: true } : {}),
  };
  let files: VolumeFilesByPath | undefined;
  try {
    files = await filesOf(volume, pod, from);
  } catch (error) {
    const isNew = !paths.has(name) && from.nowMs !== undefined;
    const at = { podUid: common.podUid, name };
    const left =
      isNew && isUnanswered(error)
        ? await findLeftoverVolume(volumes, { at, volume, nowMs: from.nowMs!() })
        : undefined;
    if (left === undefined) throw error;
    // The files are not recorded as written, so the next sync that reaches the API server updates them.
    paths.set(name, left);
    return;
  }
  if (files) {
    if (paths.has(name) && isSame(files, written.get(name))) return;
    // As in Kubernetes' kubelet, only ConfigMap volumes are stored on disk.
    const isSecret = volume.configMap === undefined;
    paths.set(name, (await volumes.write({ ...common, files, isSecret })).hostPath);
    written.set(name, files);
    return;
  }
  const claimName = claimNameOf(pod, volume);
  if (paths.has(name)) {
    if (claimName !== undefined)
      await reconcileMountedClaim(claimName, { ...from, pod, nodeName: from.facts.nodeName });
    return;
  }
  const inline = await inlineCsiVolumeOf(volume, pod, from.references);
  if (inline !== undefined) paths.set(name, await publish(from, inline));
  else if (claimName === undefined)
    paths.set(
      name,
      await makeVolume(volumes, volume, { ...common, pod, getImage: from.getImage, folders: from.folders }),
    );
  else {
    const isReadOnly = volume.persistentVolumeClaim?.readOnly === true;
    const place = {
      ...from,
      pod,
      nodeName: from.facts.nodeName,
      isReadOnly,
      mountName: name,
      publish: publish.bind(undefined, from),
    };
    paths.set(name, await openClaimVolume(volumes, claimName, place));
  }
}

async function publish({ csi, isRunning = false, podEnded }: VolumeSources, volume: CsiVolume): Promise<string> {
  if (csi === undefined) throw new KontikiError('KUBELET_VOLUME', 'this node has no drivers of volumes', 'never');
  return await csi.publish(volume, { isRunning, podEnded });
}

/** Creates a volume that is set up once and afterwards changed only by the containers. */
async function makeVolume(
  volumes: Volumes,
  volume: Volume,
  {
    pod,
    folders,
    getImage,
    ...common
  }: {
    pod: Pod;
    podUid: string;
    name: string;
    fsGroup?: number;
    folders: VolumeSources['folders'];
    getImage: VolumeSources['getImage'];
  },
): Promise<string> {
  if (volume.emptyDir) {
    const { medium, sizeLimit } = volume.emptyDir;
    const sizeBytes = medium === 'Memory' ? memoryVolumeBytes(pod, sizeLimit) : undefined;
    const made = await volumes.makeEmptyDir({
      ...common,
      medium: medium === 'Memory' ? 'Memory' : '',
      ...(sizeBytes === undefined ? {} : { sizeBytes }),
    });
    return made.hostPath;
  }
  if (volume.image) {
    const { reference = '', pullPolicy } = volume.image;
    const policy = pullPolicy === 'Always' || pullPolicy === 'Never' ? pullPolicy : 'IfNotPresent';
    const image = (await getImage?.(reference, policy))?.engineImage ?? reference;
    return (await volumes.mountImage({ podUid: common.podUid, name: common.name, image })).hostPath;
  }
  if (volume.nfs) {
    const { server, path, readOnly } = volume.nfs;
    const options = readOnly === true ? ['ro'] : [];
    return (await volumes.mountNfs({ podUid: common.podUid, name: common.name, server, path, options })).hostPath;
  }
  if (!volume.hostPath) throw new KontikiError('KUBELET_VOLUME', 'this kind of volume is not supported here', 'never');
  const { type = '' } = volume.hostPath;
  // Map the path to this node's own folder, so that drivers and log collectors find their node's files at the usual
  // paths.
  const path = folders?.pathOf(volume.hostPath.path) ?? volume.hostPath.path;
  await volumes.openHostPath({ path, type });
  return path;
}

function isSame(files: VolumeFilesByPath, before: VolumeFilesByPath | undefined): boolean {
  const names = Object.keys(files);
  if (before === undefined || names.length !== Object.keys(before).length) return false;
  return names.every((name) => {
    const now = files[name];
    const then = before[name];
    if (now === undefined || then === undefined || now.mode !== then.mode || now.owner !== then.owner) return false;
    return now.content.length === then.content.length && now.content.every((byte, i) => byte === then.content[i]);
  });
}
