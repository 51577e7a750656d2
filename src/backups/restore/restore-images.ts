/** Adds loaded images to the restore of a namespace. */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Client } from '#src/client/client.ts';
import { findLoadedImageForPod, type LoadedImage, readLoadedImages } from '#src/client/loaded-images.ts';
import type { BackupImageReader } from '../image-backups.ts';
import type { NamespaceBackup } from './namespace-backup.ts';
import type { PreparedRestore } from './restore.ts';

/**
 * Extends the restore of a namespace by the loaded images that its objects name and that it lacks now, as after its
 * deletion. They are loaded for that namespace only. An image of its own is never replaced, and one for all namespaces
 * does not stand in for the one that it had.
 */
export async function withNamespaceImages(
  restore: PreparedRestore,
  {
    client,
    backup,
    openImages,
  }: { client: Client; backup: NamespaceBackup; openImages: () => Promise<BackupImageReader> },
): Promise<PreparedRestore> {
  const { images = [], name: from, objects } = backup;
  if (images.length === 0) return restore;
  const { to } = restore.plan;
  const present = await readLoadedImages(client);
  const text = JSON.stringify(objects.map(({ object }) => object));
  const named = new Set([...text.matchAll(/"(?:image|reference)":"([^"\\]+)"/g)].map(([, image = '']) => image));
  const needed = new Set<LoadedImage>();
  const differing: string[] = [];
  for (const image of named) {
    const then = findLoadedImageForPod(images, { image, namespace: from });
    const now = findLoadedImageForPod(present, { image, namespace: to });
    if (then === undefined || now?.digest === then.digest) continue;
    if (now === undefined || (now.namespace === undefined && then.namespace !== undefined)) needed.add(then);
    else differing.push(`the image ${then.name} was loaded again since the backup; the Pods run the present one`);
  }
  const noted = { ...restore.plan, notes: [...restore.plan.notes, ...differing] };
  if (needed.size === 0) return { ...restore, plan: noted };
  const reader = await openImages();
  const lost = (image: LoadedImage): string => `the loaded image ${image.name} is NOT IN THE BACKUP; load it again`;
  const notes = [...needed].map((image) =>
    reader.digests.has(image.digest) ? `the image ${image.name} is loaded from the backup` : lost(image),
  );
  return {
    plan: { ...noted, hasWork: true, notes: [...noted.notes, ...notes] },
    async run(say, wait) {
      const troubles: string[] = [];
      // The images come first, because a Pod would otherwise pull a stranger's image of the same name.
      for (const image of needed)
        await reader.load(image, to).then(
          () => say(`has loaded the image ${image.name}`),
          (error: unknown) => troubles.push(`the image ${image.name}: ${errorMessageOf(error)}`),
        );
      return [...troubles, ...(await restore.run(say, wait))];
    },
  };
}
