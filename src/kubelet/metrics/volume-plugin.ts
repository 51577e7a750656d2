/** Maps a volume to the name of its Kubernetes volume plugin, as used in metrics. Pure. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Volume } from '#src/api/objects/volume.ts';

const PLUGINS = {
  configMap: 'configmap',
  secret: 'secret',
  downwardAPI: 'downward-api',
  projected: 'projected',
  emptyDir: 'empty-dir',
  hostPath: 'host-path',
  image: 'image',
  csi: 'csi',
} as const satisfies Partial<Record<keyof Volume, string>>;

/** The plugin name used for a claim's volume, whose real plugin only its PersistentVolume identifies. */
const CLAIM = 'persistent-claim';

export function pluginOfVolume(volume: Volume | undefined): string {
  const found = Object.entries(PLUGINS).find(([kind]) => volume?.[kind as keyof typeof PLUGINS] !== undefined);
  return `kubernetes.io/${found?.[1] ?? CLAIM}`;
}

export const pluginOfPodVolume = (pod: Pod | undefined, name: string): string =>
  pluginOfVolume(pod?.spec?.volumes?.find((volume) => volume.name === name));
