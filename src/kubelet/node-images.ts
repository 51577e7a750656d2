/** `status.images` of the Node, by which the scheduler prefers nodes that need not pull. */
import type { ContainerImage } from '#src/api/objects/node.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import { fullName } from './images.ts';

/**
 * Kubernetes' nodeStatusMaxImages, and twice its number of names, since each name appears in two forms. Each copy of the Node
 * has them all.
 */
const IMAGES_MAX = 50;
const NAMES_MAX = 10;
/** Images may also be loaded or removed without this node. */
const FRESH_MS = 60_000;

export interface NodeImageList {
  /** The images, the largest first. While the engine does not answer the last list stays. */
  list(): Promise<ContainerImage[]>;
  /** Called when this node has pulled, loaded or removed an image. */
  changed(): void;
}

/** Names an image as the engine does, and in full: Pods may write it either way. */
function shown({ names, bytes }: { names: string[]; bytes: number }): ContainerImage {
  const all = new Set([...names, ...names.filter((name) => !name.includes('@')).map(fullName)]);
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
        // The Ready condition reports an engine that does not answer.
      }
      return known;
    },
    changed: () => void (readAtMs = -Infinity),
  };
}
