/** The volumes of Pods as the kubelet makes them, with each call counted by the plugin that Kubernetes has for it. */
import type { VolumeName, Volumes } from '#src/base/ports/volumes.ts';
import type { KubeletMetrics } from './metrics/kubelet-metrics.ts';

const HOST_PATH = 'kubernetes.io/host-path';

export function countedVolumes(
  volumes: Volumes,
  options: {
    metrics: KubeletMetrics;
    /** The plugin of a Pod's volume (kubelet-metrics.ts). */
    pluginOf: (podUid: string, volume: string) => string;
  },
): Volumes {
  const counted =
    <V extends VolumeName, R>(make: (volume: V) => Promise<R>) =>
    (volume: V): Promise<R> =>
      options.metrics.volume(options.pluginOf(volume.podUid, volume.name), 'volume_mount', () => make(volume));
  return {
    ...volumes,
    write: counted((volume) => volumes.write(volume)),
    makeEmptyDir: counted((volume) => volumes.makeEmptyDir(volume)),
    mountImage: counted((volume) => volumes.mountImage(volume)),
    openHostPath: (volume) => options.metrics.volume(HOST_PATH, 'volume_mount', () => volumes.openHostPath(volume)),
  };
}
