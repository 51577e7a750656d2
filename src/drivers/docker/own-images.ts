/** The images that the node builds if the engine lacks them: kontiki/pause for sandboxes, and kontiki/demo. */
import { Readable } from 'node:stream';
import type { Log } from '#src/base/ports/log.ts';
import type { EnsuredImage } from '#src/base/ports/runtime.ts';
import {
  demoImageInstructions,
  demoImageTarEntries,
  demoImageVersion,
  imageNameInContainerEngine,
} from '../engines/demo-image.ts';
import { DEMO_IMAGE } from '#src/base/demo-image.ts';
import { buildPauseImage } from '../engines/pause-image.ts';
import { streamTarArchive } from '../engines/tar.ts';
import { awaitDockerStream, callDockerEngine, type DockerEngine, dockerErrorMessage } from './engine.ts';
import { DOCKER_LOCK_HOLD_MS_MAX, runOnceWithDockerLock } from './engine-lock.ts';
import { drainProgressStream } from './pull.ts';

const BUILD_LOCK = 'kontiki-demo-build';
/** Demo images of other versions, older than this and without a container, are removed. */
const OLD_MS = 24 * 60 * 60_000;

interface SandboxImage {
  image: string;
  /** The command for sandboxes, if the image's default command is not suitable. */
  command?: string[];
}

export interface BuiltInImages {
  /** Ensures that the sandbox image is present, and returns it. */
  pause(): Promise<SandboxImage>;
  /** Ensures that the demo image is present, and returns it. */
  demo(): Promise<EnsuredImage>;
}

/** Creates the builder of the pause and demo images. `look` finds an image in the engine. */
export function createBuiltInImages(
  engine: DockerEngine,
  log: Log,
  look: (image: string) => Promise<EnsuredImage | undefined>,
): BuiltInImages {
  const { calls, streams } = engine;
  /**
   * The check in progress. Its result is not cached, because `docker image prune -a` removes the image whenever no
   * sandbox runs.
   */
  let checking: Promise<SandboxImage> | undefined;
  let engineArchitecture: string | undefined;

  const architecture = async (): Promise<string> =>
    (engineArchitecture ??= (await callDockerEngine(engine, 'version', calls.version())).Arch);

  async function loadedPause(): Promise<string> {
    const { reference, archive } = await buildPauseImage(
      undefined,
      (await architecture()) === 'arm64' ? 'arm64' : 'amd64',
    );
    if (await look(reference)) return reference;
    log.debug('loading the sandbox image', { image: reference });
    const loading = streams.loadImage(Readable.from([archive]));
    await drainProgressStream(await awaitDockerStream(engine, 'load', loading), reference);
    return reference;
  }

  async function loadPause(): Promise<SandboxImage> {
    if (!['amd64', 'arm64'].includes(await architecture())) {
      // There is no pause program for other architectures yet. A sleeping Node.js process does the same job with more
      // memory.
      await demo();
      const sleep = 'process.on("SIGTERM",()=>process.exit(0));setInterval(()=>{},1e9)';
      return { image: imageNameInContainerEngine(DEMO_IMAGE), command: ['node', '-e', sleep] };
    }
    return { image: await loadedPause() };
  }

  const demo = (): Promise<EnsuredImage> =>
    runOnceWithDockerLock(engine, log, {
      name: BUILD_LOCK,
      image: loadedPause,
      done: () => look(DEMO_IMAGE),
      async work() {
        const begun = Date.now();
        const content = Readable.from(streamTarArchive(demoImageTarEntries()), { objectMode: false });
        // The tag is part of the name, because Podman ignores a separate tag parameter.
        const repo = `${DEMO_IMAGE}:${demoImageVersion()}`;
        const importing = streams.importImage(content, { repo, changes: demoImageInstructions() });
        // The import takes a second on most machines; the engine does not respond until it has received everything.
        await drainProgressStream(
          await awaitDockerStream(engine, 'import', importing, DOCKER_LOCK_HOLD_MS_MAX),
          DEMO_IMAGE,
        );
        log.info('built the image kontiki/demo', { tookMs: Date.now() - begun });
        await removeOldDemos(engine, log);
      },
    });

  return {
    demo,
    pause: () => (checking ??= loadPause().finally(() => (checking = undefined))),
  };
}

/** Removes unused demo images of other versions. Recent images are kept, since they may be about to be used. */
async function removeOldDemos(engine: DockerEngine, log: Log): Promise<void> {
  const { calls } = engine;
  const images = await callDockerEngine(engine, 'images', calls.listImages({ filters: { label: ['kontiki.demo'] } }));
  for (const { Id, Created, Labels } of images) {
    if (Labels?.['kontiki.demo'] === demoImageVersion() || Created * 1000 > Date.now() - OLD_MS) continue;
    await calls
      .getImage(Id)
      .remove()
      .catch((error: unknown) =>
        log.debug('failed to remove an outdated kontiki/demo image from Docker', {
          image: Id,
          error: dockerErrorMessage(error),
        }),
      );
  }
}
