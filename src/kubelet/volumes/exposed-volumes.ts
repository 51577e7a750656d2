/**
 * Exposes volumes to backup agents such as Velero's node-agent, which expect the volumes of other Pods in the kubelet's
 * folder, at `pods/UID/volumes/PLUGIN/NAME`. Once such an agent is being prepared on this node, emptyDir and claim
 * volumes are also mounted there. CSI volumes are always mounted there.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { claimNameOf, LOCAL_PATH_DRIVER } from '#src/api/volume-binding.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createPerKeyTaskQueue } from '#src/base/in-sequence.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { PluginFolder } from '#src/base/ports/plugins.ts';
import { createPodResourceSweeper } from '../devices.ts';
import type { VolumeClaimLookup } from './claims.ts';
import { HOST_PATHS_INCOMPLETE_PROBLEM } from './node-host-folders.ts';

const FOLDERS = /^\/var\/lib\/kubelet(\/pods)?\/?$/;

interface Note {
  shownPodUid: string;
  /** The mount point, relative to the kubelet's folder. */
  target: string;
}

export interface BackupAgentVolumeMounts {
  /**
   * Mounts a Pod's volumes in the kubelet's folder. `paths` has each volume's path on this host. Resolves immediately
   * unless the Pod is a backup agent, which might not see mounts that are added after it starts. A failure is reported
   * but does not stop the Pod.
   */
  show(pod: Pod, paths: ReadonlyMap<string, string>): Promise<void>;
  hide(podUid: string): Promise<void>;
  /** Unmounts the volumes of Pods that no longer exist. */
  sweep(podUids: ReadonlySet<string>): void;
}

/**
 * Returns true if the Pod mounts the kubelet's folder, as backup agents do. Volume drivers mount it too, but with
 * Bidirectional propagation, so they are excluded.
 */
export const isBackupAgent = ({ spec }: Pod): boolean =>
  (spec?.volumes ?? []).some(
    ({ name, hostPath }) =>
      FOLDERS.test(hostPath?.path ?? '') &&
      !(spec?.containers ?? []).some(({ volumeMounts = [] }) =>
        volumeMounts.some((mount) => mount.name === name && mount.mountPropagation === 'Bidirectional'),
      ),
  );

export function createBackupAgentVolumeMounts(options: {
  folder: PluginFolder | undefined;
  log: Log;
  pods: () => Pod[];
  references: (namespace: string) => VolumeClaimLookup;
}): BackupAgentVolumeMounts {
  const { folder, log, pods, references } = options;
  const inSequence = createPerKeyTaskQueue();
  /**
   * The Pods whose volumes are mounted, keyed by uid, so that their volumes can be exposed to an agent that starts
   * later.
   */
  const present = new Map<string, { pod: Pod; paths: ReadonlyMap<string, string> }>();
  let notes: Map<string, Note> | undefined;
  let hasReported = false;

  const known = async (): Promise<Map<string, Note>> => {
    const found = notes ?? ((await folder?.notes()) as object[] | undefined) ?? [];
    // A concurrent call may have loaded the mount records meanwhile.
    notes ??= new Map(
      (found as object[]).filter((note): note is Note => 'shownPodUid' in note).map((note) => [note.target, note]),
    );
    return notes;
  };
  const nameOf = ({ target }: Note): string => `shown.${target}`;

  const showEach = async (pod: Pod, paths: ReadonlyMap<string, string>): Promise<void> => {
    const { uid = '', namespace = '' } = pod.metadata;
    const all = await known();
    for (const volume of pod.spec?.volumes ?? []) {
      const source = paths.get(volume.name);
      const place = source === undefined ? undefined : await kubeletPathOf(pod, volume, references(namespace));
      const note: Note = { shownPodUid: uid, target: `pods/${uid}/volumes/${place}` };
      if (source === undefined || place === undefined || all.has(note.target)) continue;
      // An emptyDir is already stored at the target, unless an earlier release created it.
      if (source === folder?.hostPath(note.target)) continue;
      await folder?.save(nameOf(note), note);
      all.set(note.target, note);
      try {
        await folder?.mount?.(source, note.target);
      } catch (error) {
        await hideOne(note, all);
        throw error;
      }
    }
  };
  const tryToShow = async (uid: string): Promise<void> => {
    try {
      await inSequence(uid, async () => {
        const here = present.get(uid);
        if (here !== undefined) await showEach(here.pod, here.paths);
      });
    } catch (error) {
      if (!hasReported)
        log.warn(
          'failed to expose Pod volumes at the host path that backup agents read',
          { error: errorMessageOf(error) },
          HOST_PATHS_INCOMPLETE_PROBLEM,
        );
      hasReported = true;
    }
  };
  const hideOne = async (note: Note, all: Map<string, Note>): Promise<void> => {
    await folder?.unmount?.(note.target);
    all.delete(note.target);
    await folder?.forget(nameOf(note));
  };
  const hide = async (podUid: string): Promise<void> => {
    const all = await known();
    await inSequence(podUid, async () => {
      for (const note of all.values()) if (note.shownPodUid === podUid) await hideOne(note, all);
    });
  };
  const sweep = createPodResourceSweeper({
    log,
    failure: 'failed to unmount a volume that was exposed to backup agents',
    takeBack: hide,
  });

  return {
    async show(pod, paths) {
      if (folder?.mount === undefined) return;
      const { uid = '' } = pod.metadata;
      const isNew = !present.has(uid);
      present.set(uid, { pod, paths });
      if (isNew && isBackupAgent(pod)) await Promise.all([...present.keys()].map(tryToShow));
      else if (pods().some(isBackupAgent)) void tryToShow(uid);
    },
    // If unmounting fails, the sweep retries it, so the Pod does not have to wait.
    async hide(podUid) {
      present.delete(podUid);
      await hide(podUid).catch(() => undefined);
    },
    sweep(podUids) {
      known()
        .then((all) => sweep(new Set([...all.values()].map((one) => one.shownPodUid)).difference(podUids)))
        .catch((error: unknown) =>
          log.warn('failed to list the Pod volumes that are exposed to backup agents', {
            error: errorMessageOf(error),
          }),
        );
    },
  };
}

/**
 * Returns the path that Kubernetes' kubelet would give the volume; undefined if it has none, or its driver already
 * mounts it there.
 */
async function kubeletPathOf(pod: Pod, volume: Volume, references: VolumeClaimLookup): Promise<string | undefined> {
  if (volume.emptyDir) return `kubernetes.io~empty-dir/${volume.name}`;
  const claimName = claimNameOf(pod, volume);
  const name = claimName === undefined ? undefined : (await references.claim(claimName))?.spec?.volumeName;
  const spec = name === undefined ? undefined : (await references.volume(name))?.spec;
  if (spec?.csi?.driver === LOCAL_PATH_DRIVER) return `kubernetes.io~csi/${name}/mount`;
  return spec?.local === undefined || spec.volumeMode === 'Block' ? undefined : `kubernetes.io~local-volume/${name}`;
}
