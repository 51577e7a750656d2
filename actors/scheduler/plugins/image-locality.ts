/**
 * Prefers nodes that already have the Pod's images. Large images count more, and images that few nodes have count less.
 */
import { NODE_SCORE_MAX, type SchedulerPlugin } from '../framework.ts';
import type { NodeInfo } from '../node-info.ts';

const MEGABYTE = 1024 * 1024;
const SMALL_BYTES = 23 * MEGABYTE;
const LARGE_BYTES_PER_IMAGE = 1_000 * MEGABYTE;

export const imageLocalityPlugin: SchedulerPlugin = {
  name: 'ImageLocality',
  score({ pod: { spec } }, snapshot) {
    const containers = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])];
    const volumes = (spec?.volumes ?? []).flatMap(({ image }) => image ?? []);
    const images = [...containers.map(({ image = '' }) => image), ...volumes.map(({ reference = '' }) => reference)];
    // Weight each image by the share of nodes that have it, so that an image on a single node does not attract all Pods
    // there.
    const shares = images
      .map((image) => [normalized(image), snapshot.nodesWithImage(normalized(image))] as const)
      .filter(([, nodes]) => nodes > 0)
      .map(([name, nodes]) => [name, nodes / snapshot.nodes.length] as const);
    if (shares.length === 0) return undefined;
    const most = LARGE_BYTES_PER_IMAGE * images.length;
    return {
      score(node) {
        let bytes = 0;
        for (const [name, share] of shares) bytes += Math.floor(sizeOn(node, name) * share);
        const counted = Math.min(Math.max(bytes, SMALL_BYTES), most);
        return Math.floor((NODE_SCORE_MAX * (counted - SMALL_BYTES)) / (most - SMALL_BYTES));
      },
    };
  },
};

/** Adds the default tag: `nginx` becomes `nginx:latest`. */
function normalized(image: string): string {
  return image.lastIndexOf(':') <= image.lastIndexOf('/') ? `${image}:latest` : image;
}

function sizeOn({ node }: NodeInfo, name: string): number {
  for (const { names = [], sizeBytes = 0 } of node.status?.images ?? []) if (names.includes(name)) return sizeBytes;
  return 0;
}
