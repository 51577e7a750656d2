/**
 * Builds the image in which the nodes run: a base image with Node.js and the network tools, and a second image that
 * adds this program. Each tag is derived from the contents, so an image is reused until the sources change, and then
 * only the second image is rebuilt.
 */
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { awaitDockerStream, callDockerEngine, callDockerOrDefault } from '#src/drivers/docker/engine.ts';
import { DOCKER_LOCK_HOLD_MS_MAX } from '#src/drivers/docker/engine-lock.ts';
import { drainProgressStream, pullImage } from '#src/drivers/docker/pull.ts';
import { type TarEntry, streamTarArchive } from '#src/drivers/engines/tar.ts';
import { findProgramCommit } from '#src/host/commit.ts';
import { FIXED_NODE_VERSION, lacksSecurityFixes } from '#src/host/node-fixes.ts';
import { currentBundleFolder, fileFingerprint, PROGRAM_ROOT } from '#src/local/bundles.ts';
import { showingProgress } from '../still-working.ts';
import type { InspectedContainerEngine } from './engine.ts';
import { copyFilesToContainer, execAndCaptureOutput, proxyEnvironment } from './exec.ts';
import {
  BASE_IMAGE_LAYOUT,
  hostProgramsForImage,
  missingHostPrograms,
  rootFilesystemEntries,
} from './machine-programs.ts';
import { generatedFileTarEntries, programTarEntries } from './program-files.ts';

/** The Node.js for macOS may be older than that for Linux, on which the nodes run. */
const PUBLIC_BASE = `node:${lacksSecurityFixes(process.versions.node) ? FIXED_NODE_VERSION : process.versions.node}-slim`;
const DEBIAN_PACKAGES = 'iproute2 nftables conntrack iputils-ping e2fsprogs xfsprogs busybox-static procps';
const INSTALL = `apt-get update -qq && apt-get install -y -qq --no-install-recommends ${DEBIAN_PACKAGES} && rm -rf /var/lib/apt/lists`;
/** The image label that identifies the directory of the program that built the image. */
const MADE_BY = 'kontiki.program';

interface Base {
  image: string;
  /** A progress message that is shown while the base image is being built. */
  doing: string;
  make(): Promise<void>;
}

export interface NodeContainerImage {
  name: string;
  /**
   * Builds the image unless the engine already has it. `say` receives a progress message before each slow step.
   * @throws CLI_NO_IMAGE, RUNTIME_*.
   */
  ensure(say: (doing: string) => void): Promise<void>;
}

export function nodeContainerImage(engine: InspectedContainerEngine): NodeContainerImage {
  const base = baseFor(engine);
  const entries = programTarEntries();
  const sources = entries.map((entry) => (entry.type === 'copy' ? fileFingerprint(entry.source) : entry));
  const name = `kontiki/nodes:${tagOf([base.image, findProgramCommit(), currentBundleFolder(), sources])}`;
  const has = async (image: string): Promise<boolean> =>
    (await callDockerOrDefault(engine, image, engine.calls.getImage(image).inspect(), undefined)) !== undefined;
  return {
    name,
    async ensure(say) {
      if (await has(name)) return;
      const hasBase = await has(base.image);
      say(`making ${name} from ${hasBase ? 'this program' : base.doing}`);
      const [built] = await showingProgress(
        'preparing the files of the image',
        Promise.all([generatedFileTarEntries(), hasBase ? undefined : base.make()]),
      );
      const derived = derive(engine, { from: base.image, image: name }, (id) =>
        copyFilesToContainer(engine, id, [...entries, ...built]),
      );
      await showingProgress('the engine stores the image', derived);
      await removeOutdated(engine, [name, base.image]);
    },
  };
}

const tagOf = (contents: unknown): string =>
  createHash('sha256').update(JSON.stringify(contents)).digest('hex').slice(0, 12);

function baseFor(engine: InspectedContainerEngine): Base {
  const missing = missingHostPrograms();
  if (missing.length > 0)
    return publicBase(engine, process.platform === 'linux' ? `lacks ${missing.join(', ')}` : 'is no Linux');
  if (engine.architecture !== process.arch) return publicBase(engine, 'has another processor than the engine');
  const programs = hostProgramsForImage();
  const files = [...programs].map(([path, source]) => [path, fileFingerprint(source)]);
  const image = `kontiki/base:${tagOf([BASE_IMAGE_LAYOUT, files])}`;
  return {
    image,
    doing: "this machine's programs",
    make: () => importImage(engine, image, rootFilesystemEntries(programs)),
  };
}

async function importImage(engine: InspectedContainerEngine, image: string, entries: TarEntry[]): Promise<void> {
  const content = Readable.from(streamTarArchive(entries), { objectMode: false });
  const changes = [`LABEL ${MADE_BY}=${tagOf(PROGRAM_ROOT)}`];
  const importing = engine.streams.importImage(content, { repo: image, changes });
  await drainProgressStream(await awaitDockerStream(engine, 'import', importing, DOCKER_LOCK_HOLD_MS_MAX), image);
}

/**
 * Describes the base image built from the public Node.js image. `why` is the reason for using it, phrased to follow
 * "this machine".
 */
function publicBase(engine: InspectedContainerEngine, why: string): Base {
  const image = `kontiki/base:${tagOf([PUBLIC_BASE, INSTALL])}`;
  async function install(id: string): Promise<void> {
    await callDockerEngine(engine, 'start', engine.calls.getContainer(id).start());
    // Pass the proxy settings only to this command. The container's settings become part of the image, and a proxy
    // address may contain a password.
    const env = [...proxyEnvironment(), 'DEBIAN_FRONTEND=noninteractive'];
    await execAndCaptureOutput(engine, id, { command: ['sh', '-c', INSTALL], env });
  }
  async function make(): Promise<void> {
    try {
      const present = await callDockerOrDefault(
        engine,
        PUBLIC_BASE,
        engine.calls.getImage(PUBLIC_BASE).inspect(),
        undefined,
      );
      if (present === undefined) await pullImage(engine, PUBLIC_BASE, undefined);
      await derive(engine, { from: PUBLIC_BASE, image }, install);
    } catch (error) {
      const message = `this machine ${why}, so the nodes' image is made from ${PUBLIC_BASE} and Debian's packages, which failed: ${errorMessageOf(error)}`;
      const instead =
        process.platform === 'linux'
          ? "; or install the network tools ('apt install iproute2 nftables util-linux'), which needs no image; or start a limited cluster with --nodes-in machine"
          : '';
      throw new KontikiError('CLI_NO_IMAGE', `${message}; check the engine's connection${instead}`, 'later', error);
    }
  }
  return { image, doing: `${PUBLIC_BASE}, which is downloaded once, since this machine ${why}`, make };
}

/** Creates a container from the image `from`, applies `change` to it, and commits the result as `image`. */
async function derive(
  engine: InspectedContainerEngine,
  { from, image }: { from: string; image: string },
  change: (containerId: string) => Promise<void>,
): Promise<void> {
  const { id } = await callDockerEngine(
    engine,
    `a container of ${from}`,
    engine.calls.createContainer({
      Image: from,
      // Use a bounded sleep, so that the container exits by itself if this command is killed.
      Entrypoint: ['sleep', String(DOCKER_LOCK_HOLD_MS_MAX / 1000)],
      Labels: { [MADE_BY]: tagOf(PROGRAM_ROOT) },
    }),
  );
  const container = engine.streams.getContainer(id);
  try {
    await change(id);
    const [repo, tag] = image.split(':');
    await callDockerEngine(engine, `commit ${image}`, container.commit({ repo, tag }));
  } finally {
    await callDockerOrDefault(engine, 'remove', container.remove({ force: true }), undefined);
  }
}

/** Removes the images that were built from earlier versions of this program's sources. */
async function removeOutdated(engine: InspectedContainerEngine, current: readonly string[]): Promise<void> {
  const filters = { label: [`${MADE_BY}=${tagOf(PROGRAM_ROOT)}`] };
  const images = await callDockerEngine(engine, 'images', engine.calls.listImages({ filters }));
  // Compare by suffix, because Podman prefixes each image name with a registry.
  const outdated = images
    .flatMap(({ RepoTags }) => RepoTags ?? [])
    .filter((name) => !current.some((kept) => name.endsWith(kept)));
  for (const name of outdated)
    await engine.calls
      .getImage(name)
      .remove()
      .catch(() => undefined); // Removal fails if another cluster still uses the image.
}
