/**
 * Wraps the Runtime port so that each call is counted in the kubelet's metrics, under its Kubernetes operation name.
 */
import type { EnsuredImage, Runtime } from '#src/base/ports/runtime.ts';
import type { KubeletMetrics } from './kubelet-metrics.ts';

/** The Kubernetes operation names for the container and image calls of the CRI. */
const OPERATIONS = {
  info: 'version',
  ping: 'status',
  runSandbox: 'run_podsandbox',
  stopSandbox: 'stop_podsandbox',
  removeSandbox: 'remove_podsandbox',
  listSandboxes: 'list_podsandbox',
  createContainer: 'create_container',
  startContainer: 'start_container',
  resizeContainer: 'update_container',
  signalContainer: 'stop_container',
  removeContainer: 'remove_container',
  listContainers: 'list_containers',
  inspectContainer: 'container_status',
  usage: 'list_container_stats',
  exec: 'exec',
  attach: 'attach',
  dial: 'port_forward',
  ensureImage: 'pull_image',
  listImages: 'list_images',
  removeUnusedImage: 'remove_image',
} as const satisfies Partial<Record<keyof Runtime, string>>;

type Call = (...given: unknown[]) => Promise<unknown>;

export function withRuntimeMetrics(
  runtime: Runtime,
  options: {
    metrics: KubeletMetrics;
    /** Called when this node has pulled, loaded or removed an image. */
    imagesChanged: () => void;
  },
): Runtime {
  const { metrics, imagesChanged } = options;
  return new Proxy(runtime, {
    get(target, name) {
      const call = Reflect.get(target, name, target) as unknown;
      if (typeof call !== 'function' || typeof name !== 'string') return call;
      const type = (OPERATIONS as Record<string, string>)[name];
      return (...given: unknown[]): unknown => {
        const work = (): Promise<unknown> => (call as Call).apply(target, given);
        if (name === 'loadImages' || name === 'removeImage') return work().finally(imagesChanged);
        if (type === undefined) return work();
        const result = metrics.operation(type, work);
        if (name === 'removeUnusedImage') return result.finally(imagesChanged);
        if (name !== 'ensureImage') return result;
        return result.then((image) => {
          if ((image as EnsuredImage).pulled) imagesChanged();
          return image;
        });
      };
    },
  });
}
