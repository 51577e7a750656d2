/** Builds `status.images` of the Node, by which the scheduler prefers nodes that do not need to pull. */
import type { ContainerImage } from '#src/api/objects/node.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import { fullImageName } from '#src/base/image-reference.ts';

/**
 * The limits on `status.images`: Kubernetes' nodeStatusMaxImages, and twice Kubernetes' limit on names, since each name
 * appears in two forms. They matter because every copy of the Node contains the whole list.
 */
const IMAGES_MAX = 50;
const NAMES_MAX = 10;
/** How long the list is cached. Images may also be loaded or removed without this node's involvement. */
const FRESH_MS = 60_000;

export interface NodeImageList {
  /** The images, the largest first. While the engine does not respond, the last list is returned. */
  list(): Promise<ContainerImage[]>;
  /** Called when this node has pulled, loaded or removed an image. */
  changed(): void;
}

/** Lists an image under the engine's names and under its full names, since Pods may use either form. */
function shown({ names, bytes }: { names: string[]; bytes: number }): ContainerImage {
  const all = new Set([...names, ...names.filter((name) => !name.includes('@')).map(fullImageName)]);
  return { names: [...all].slice(0, NAMES_MAX), sizeBytes: bytes };
}

export function createNodeImageList(runtime: Pick<Runtime, 'listImages'>, clock: Clock): NodeImageList {
  let known: ContainerImage[] = [];
  let readAtMs = -Infinity;
  return {
    async list() {
      if (clock.monotonicMs() - readAtMs < FRESH_MS) return known;
      const atMs = clock.monotonicMs();
      try {
        const images = (await runtime.listImages()).filter(({ names }) => names.length > 0);
        known = images
          .toSorted((a, b) => b.bytes - a.bytes || (a.id < b.id ? -1 : 1))
          .slice(0, IMAGES_MAX)
          .map(shown);
        readAtMs = atMs;
      } catch {
        // An unresponsive engine is reported by the Ready condition instead.
      }
      return known;
    },
    changed: () => void (readAtMs = -Infinity),
  };
}
