/**
 * Backup agents (Velero's node-agent) look for the volumes of other Pods in the folder of the kubelet, as
 * `pods/UID/volumes/PLUGIN/NAME`. From the moment that such an agent is prepared on this node, emptyDirs and volumes of claims are
 * mounted there, too. The volumes of CSI drivers always are.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { claimNameOf, LOCAL_PATH } from '#src/api/volume-binding.ts';
import { messageOf } from '#src/base/fault.ts';
import { createSequences } from '#src/base/in-sequence.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { PluginFolder } from '#src/base/ports/plugins.ts';
import { createSweeper } from '../devices.ts';
import type { ClaimReferences } from './claims.ts';
import { NOT_SHOWN } from './own-folders.ts';

const FOLDERS = /^\/var\/lib\/kubelet(\/pods)?\/?$/;

interface Note {
  shownPodUid: string;
  /** The mount point, below the folder. */
  target: string;
}

export interface ShownVolumes {
  /**
   * `paths`: the path of each volume on this host. Resolves at once, except for a backup agent: what is mounted after its
   * start, it may not see. A failure is reported, and is no reason to end the Pod.
   */
  show(pod: Pod, paths: ReadonlyMap<string, string>): Promise<void>;
  hide(podUid: string): Promise<void>;
  /** Unmount the volumes of Pods that are gone. */
  sweep(podUids: ReadonlySet<string>): void;
}

/** A driver of volumes mounts these folders, too, and shares what it mounts there with the host. */
export const isAgent = ({ spec }: Pod): boolean =>
  (spec?.volumes ?? []).some(
    ({ name, hostPath }) =>
      FOLDERS.test(hostPath?.path ?? '') &&
      !(spec?.containers ?? []).some(({ volumeMounts = [] }) =>
        volumeMounts.some((mount) => mount.name === name && mount.mountPropagation === 'Bidirectional'),
      ),
  );

export function createShownVolumes(options: {
  folder: PluginFolder | undefined;
  log: Log;
  pods: () => Pod[];
  references: (namespace: string) => ClaimReferences;
}): ShownVolumes {
  const { folder, log, pods, references } = options;
  const inSequence = createSequences();
  /** The Pods whose volumes are mounted, by uid: an agent that comes later wants to see them, too. */
  const present = new Map<string, { pod: Pod; paths: ReadonlyMap<string, string> }>();
  let notes: Map<string, Note> | undefined;
  let hasReported = false;

  const known = async (): Promise<Map<string, Note>> => {
    const found = notes ?? ((await folder?.notes()) as object[] | undefined) ?? [];
    // Another call may have read the notes meanwhile.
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
      const place = source === undefined ? undefined : await placeOf(pod, volume, references(namespace));
      const note: Note = { shownPodUid: uid, target: `pods/${uid}/volumes/${place}` };
      if (source === undefined || place === undefined || all.has(note.target)) continue;
      // An emptyDir is located there unless it is of an earlier release.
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
        log.warn('backup agents do not find the volumes of Pods', { error: messageOf(error) }, NOT_SHOWN);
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
  const sweep = createSweeper({ log, failure: 'a volume stays mounted for backup agents', takeBack: hide });

  return {
    async show(pod, paths) {
      if (folder?.mount === undefined) return;
      const { uid = '' } = pod.metadata;
      const isNew = !present.has(uid);
      present.set(uid, { pod, paths });
      if (isNew && isAgent(pod)) await Promise.all([...present.keys()].map(tryToShow));
      else if (pods().some(isAgent)) void tryToShow(uid);
    },
    // If this fails, the sweep hides the volumes: the Pod need not wait for it.
    async hide(podUid) {
      present.delete(podUid);
      await hide(podUid).catch(() => undefined);
    },
    sweep(podUids) {
      known()
        .then((all) => sweep(new Set([...all.values()].map((one) => one.shownPodUid)).difference(podUids)))
        .catch((error: unknown) => log.warn('volumes that are shown are not known', { error: messageOf(error) }));
    },
  };
}

/** The path that Kubernetes' kubelet gives the volume; undefined if it has none, or its driver has mounted it there. */
async function placeOf(pod: Pod, volume: Volume, references: ClaimReferences): Promise<string | undefined> {
  if (volume.emptyDir) return `kubernetes.io~empty-dir/${volume.name}`;
  const claimName = claimNameOf(pod, volume);
  const name = claimName === undefined ? undefined : (await references.claim(claimName))?.spec?.volumeName;
  const spec = name === undefined ? undefined : (await references.volume(name))?.spec;
  if (spec?.csi?.driver === LOCAL_PATH) return `kubernetes.io~csi/${name}/mount`;
  return spec?.local === undefined || spec.volumeMode === 'Block' ? undefined : `kubernetes.io~local-volume/${name}`;
}
