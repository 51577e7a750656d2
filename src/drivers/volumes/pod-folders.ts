/**
 * The folder that each Pod has on its node, with or without volumes, and the per-Pod state file that the kubelet keeps
 * in it.
 */
import { existsSync, mkdirSync, readdirSync, renameSync, rmdirSync, writeFileSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';

/** The name of the kubelet's per-Pod state file. No volume can have this name. */
const NOTE = '.note';

export interface PodFolders {
  make(pod: { podUid: string; isStatic: boolean }): void;
  saveNote(podUid: string, text: string): void;
  readNotes(): Promise<Map<string, string>>;
  /** Removes the folder in `pods` once the Pod's volumes are gone. */
  remove(podUid: string): void;
}

const hashOf = (podUid: string): string => podUid.replaceAll('-', '');

/**
 * Creates the manager of the per-Pod folders. `directory` holds the volumes of Pods. `pods` is the folder that Pods see
 * at /var/lib/kubelet/pods, if the node has one.
 */
export function createPodFolders(directory: string, pods: string | undefined): PodFolders {
  return {
    make({ podUid, isStatic }) {
      // This folder is created first, because a later process uses it to find the Pods whose folders must be removed.
      mkdirSync(join(directory, podUid), { recursive: true, mode: 0o755 });
      if (pods === undefined) return;
      mkdirSync(join(pods, podUid, 'volumes'), { recursive: true });
      if (isStatic) mkdirSync(join(pods, hashOf(podUid)), { recursive: true });
    },
    saveNote(podUid, text) {
      if (!existsSync(join(directory, podUid))) return;
      const file = join(directory, podUid, NOTE);
      writeFileSync(`${file}.new`, text);
      renameSync(`${file}.new`, file);
    },
    async readNotes() {
      const notes = new Map<string, string>();
      for (const podUid of await readdir(directory).catch(() => [])) {
        const text = await readFile(join(directory, podUid, NOTE), 'utf8').catch(() => undefined); // Most Pods have no state file.
        if (text !== undefined) notes.set(podUid, text);
      }
      return notes;
    },
    remove(podUid) {
      if (pods === undefined) return;
      const volumes = join(pods, podUid, 'volumes');
      const plugins = existsSync(volumes) ? readdirSync(volumes).map((name) => join(volumes, name)) : [];
      for (const folder of [...plugins, volumes, join(pods, podUid), join(pods, hashOf(podUid))]) {
        try {
          rmdirSync(folder);
        } catch {
          // The folder does not exist, or holds a volume that a driver has mounted, whose data must stay.
        }
      }
    },
  };
}
