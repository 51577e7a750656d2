/** Builds images with their own entry point, user or stop signal from kontiki/demo, within a second. */
import type { ContainerCreateOptions } from 'dockerode';
import type { DockerEngine } from '#src/drivers/docker/engine.ts';
import { createDockerImages } from '#src/drivers/docker/images.ts';
import { imageNameInContainerEngine } from '#src/drivers/engines/demo-image.ts';
import { memoryLog } from './memory-log.ts';

/** Builds an image that has the container settings in `settings`. The image includes a shell and node. */
export async function makeImage(engine: DockerEngine, name: string, settings: ContainerCreateOptions): Promise<void> {
  await createDockerImages(engine, memoryLog()).ensure('kontiki/demo', 'IfNotPresent');
  const container = await engine.calls.createContainer({
    ...settings,
    Image: imageNameInContainerEngine('kontiki/demo'),
  });
  const [repo, tag] = name.split(':');
  try {
    await container.commit({ repo, tag });
  } finally {
    await container.remove({ force: true });
  }
}
