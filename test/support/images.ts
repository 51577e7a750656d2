/** Builds images with their own entry point, user or stop signal from kontiki/demo, within a second. */
import type { ContainerCreateOptions } from 'dockerode';
import type { Engine } from '#src/drivers/docker/engine.ts';
import { createImages } from '#src/drivers/docker/images.ts';
import { referenceOf } from '#src/drivers/engines/demo-image.ts';
import { memoryLog } from './memory-log.ts';

/** Builds an image that has the container settings in `settings`. The image includes a shell and node. */
export async function makeImage(engine: Engine, name: string, settings: ContainerCreateOptions): Promise<void> {
  await createImages(engine, memoryLog()).ensure('kontiki/demo', 'IfNotPresent');
  const container = await engine.calls.createContainer({ ...settings, Image: referenceOf('kontiki/demo') });
  const [repo, tag] = name.split(':');
  try {
    await container.commit({ repo, tag });
  } finally {
    await container.remove({ force: true });
  }
}
