/**
 * Reads a Docker or OCI image archive while streaming it to an engine, and decides under which names the engine stores
 * the images. The engine receives the archive's files under numeric names, and at the very end a manifest that is
 * generated here. So it never sees a name or path from the archive, tags nothing before the caller has agreed, and
 * needs no support for OCI archives.
 */
import { hash } from 'node:crypto';
import { posix } from 'node:path';
import { pipeline as connect, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import { extract, pack, type Pack } from 'tar-stream';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { ArchivedImage, ArchivedImageChooser } from '#src/base/ports/runtime.ts';

const GIB = 2 ** 30;
const ARCHIVE_BYTES_MAX = 64 * GIB;
const ENTRIES_MAX = 20_000;
/**
 * The size limits for manifests and configurations, which are kept in memory until the archive ends. Registries allow 4
 * MiB for each.
 */
const DOCUMENT_BYTES_MAX = 4 * 1024 * 1024;
const DOCUMENTS_BYTES_MAX = 32 * 1024 * 1024;
/** The nesting limit for links to links, and for indexes within indexes. */
const DEPTH_MAX = 8;
const ARCHITECTURE = process.arch === 'x64' ? 'amd64' : process.arch;

/** A file of the archive: the name under which the engine receives it, and its content if that may be JSON. */
interface Passed {
  name: string;
  document?: Buffer;
}

interface Found extends ArchivedImage {
  config: string;
  layers: string[];
}

/**
 * Rewrites `archive` to contain only the images and names that `choose` returns, and streams it to `load`.
 * @throws RUNTIME_IMAGE_LOAD, and any thrown by `archive`, `choose` and `load`.
 */
export async function loadSelectedImages<T>(
  archive: AsyncIterable<Uint8Array>,
  { choose, load }: { choose: ArchivedImageChooser; load: (archive: AsyncIterable<Uint8Array>) => Promise<T> },
): Promise<T> {
  const output = pack();
  let failure: Error | undefined;
  let isOver = false;
  const fill = async (): Promise<void> => {
    const found = imagesIn(await passFiles(archive, output));
    if (isOver) return;
    const chosen = await choose(found.map(({ config: _config, layers: _layers, ...image }) => image));
    const manifest = chosen.flatMap(({ digest, names }) => {
      const image = found.find((one) => one.digest === digest);
      return image ? { Config: image.config, RepoTags: names, Layers: image.layers } : [];
    });
    output.entry({ name: 'manifest.json' }, JSON.stringify(manifest));
    output.finalize();
  };
  const filled = fill().catch((error: unknown) => {
    failure = error as Error;
    output.destroy();
  });
  async function* untilFailure(): AsyncGenerator<Uint8Array> {
    try {
      yield* output as AsyncIterable<Uint8Array>;
    } catch {
      // End the stream without an error. The engine then rejects the archive for its missing manifest, and `failure`
      // holds the real cause.
      await filled;
    }
  }
  try {
    return await load(untilFailure());
  } catch (error) {
    throw failure ?? error;
  } finally {
    isOver = true;
    output.destroy();
  }
}

const unreadable = (why: string, cause?: unknown): KontikiError =>
  new KontikiError('RUNTIME_IMAGE_LOAD', `the archive cannot be loaded: ${why}`, 'never', cause);

/** Copies the archive's files to `output`. Returns a function that finds a file by its original path. */
async function passFiles(
  archive: AsyncIterable<Uint8Array>,
  output: Pack,
): Promise<(path: string) => Passed | undefined> {
  const files = new Map<string, Passed>();
  const links = new Map<string, string>();
  const entries = extract();
  const counted = { entries: 0, bytes: 0, documentBytes: 0 };
  // An error in the source stream ends the loop below.
  pipeline(Readable.from(decompressed(archive), { objectMode: false }), entries).catch(() => undefined);
  try {
    for await (const entry of entries) {
      const { type, size, linkname } = entry.header;
      const path = posix.join('/', entry.header.name);
      counted.entries += 1;
      counted.bytes += size;
      if (counted.entries > ENTRIES_MAX) throw unreadable(`it has more than ${ENTRIES_MAX} files`);
      if (counted.bytes > ARCHIVE_BYTES_MAX) throw unreadable(`it is larger than ${ARCHIVE_BYTES_MAX / GIB} GiB`);
      if (type === 'symlink') links.set(path, posix.resolve(posix.dirname(path), linkname ?? ''));
      if (type === 'link') links.set(path, posix.join('/', linkname ?? ''));
      if (type !== 'file') {
        entry.resume();
        continue;
      }
      const name = `${counted.entries}.blob`;
      const kept: Buffer[] = [];
      let isKept: boolean | undefined;
      const watched = async function* (): AsyncGenerator<Buffer> {
        for await (const chunk of entry as AsyncIterable<Buffer>) {
          isKept ??= size <= DOCUMENT_BYTES_MAX && /^\s*[[{]|^\s*$/.test(chunk.toString('latin1', 0, 16));
          if (isKept) kept.push(chunk);
          yield chunk;
        }
      };
      await pipeline(watched, output.entry({ name, size }));
      counted.documentBytes += isKept ? size : 0;
      if (counted.documentBytes > DOCUMENTS_BYTES_MAX)
        throw unreadable(`its manifests have more than ${DOCUMENTS_BYTES_MAX} bytes; load fewer images at once`);
      files.set(path, isKept ? { name, document: Buffer.concat(kept) } : { name });
    }
  } catch (error) {
    if (isKontikiError(error)) throw error;
    const fix = 'it must be a complete tar file as `docker save` writes it, plain or compressed with gzip or zstd';
    throw unreadable(`${errorMessageOf(error).replace(/\. Maybe .*/, '')}; ${fix}`, error);
  } finally {
    entries.destroy();
  }
  if (counted.entries === 0) throw unreadable('it is empty; the command that was to write it may have failed');
  return (given) => {
    let path = posix.join('/', given);
    for (let depth = 0; depth < DEPTH_MAX && links.has(path); depth += 1) path = links.get(path) ?? path;
    return files.get(path);
  };
}

async function* decompressed(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const chunks = archive[Symbol.asyncIterator]();
  let head = Buffer.alloc(0);
  while (head.length < 4) {
    const next = await chunks.next();
    if (next.done) break;
    head = Buffer.concat([head, next.value]);
  }
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield head;
    yield* { [Symbol.asyncIterator]: () => chunks };
  }
  const magic = head.toString('hex', 0, 4);
  const decoder = magic.startsWith('1f8b') ? createGunzip() : magic === '28b52ffd' ? createZstdDecompress() : undefined;
  // A pipeline error is ignored here, because the code that reads from the decoder receives it.
  yield* decoder ? connect(Readable.from(whole()), decoder, () => undefined) : whole();
}

interface DockerImage {
  Config: string;
  RepoTags?: string[] | null;
  Layers: string[];
}

interface Descriptor {
  digest: string;
  annotations?: Record<string, string>;
  platform?: { architecture?: string; os?: string };
}

/** An index or a manifest of the OCI image specification. */
interface OciDocument {
  manifests?: Descriptor[];
  config?: Descriptor;
  layers?: Descriptor[];
}

/**
 * The distinct images of an archive. In an archive with both formats the names come from Docker's manifest, which has
 * them in full, and the platform from the OCI index, which has all of them.
 */
function imagesIn(fileAt: (path: string) => Passed | undefined): Found[] {
  const file = (path: string): Passed => {
    const found = fileAt(path);
    if (found === undefined) throw unreadable(`its file ${path} is missing`);
    return found;
  };
  const json = (path: string): unknown => JSON.parse(file(path).document?.toString() ?? '');
  const blob = ({ digest }: Descriptor): string => `blobs/${digest.replace(':', '/')}`;
  let visited = 0;

  /** Selects the image for this machine's platform from an OCI index. Attestations have the platform `unknown`. */
  function ociImage(descriptor: Descriptor, depth: number): Omit<DockerImage, 'RepoTags'> {
    const { manifests, config, layers = [] } = json(blob(descriptor)) as OciDocument;
    if (config !== undefined) return { Config: blob(config), Layers: layers.map(blob) };
    const [best] = runnable(manifests ?? []).filter((one) => fileAt(blob(one)) !== undefined);
    if (best === undefined || depth >= DEPTH_MAX) throw unreadable(`the index ${descriptor.digest} has no image`);
    return ociImage(best, depth + 1);
  }

  /** Returns the complete images below an OCI descriptor, this machine's platform first. An archive may omit some. */
  function platformsOf(descriptor: Descriptor, depth: number): DockerImage[] {
    if (depth > DEPTH_MAX || fileAt(blob(descriptor))?.document === undefined) return [];
    if (visited++ > ENTRIES_MAX) throw unreadable(`its indexes name more than ${ENTRIES_MAX} manifests`);
    const { manifests = [], config, layers = [] } = json(blob(descriptor)) as OciDocument;
    if (config === undefined) return runnable(manifests).flatMap((one) => platformsOf(one, depth + 1));
    const image = { Config: blob(config), Layers: layers.map(blob) };
    return [image.Config, ...image.Layers].every((path) => fileAt(path) !== undefined) ? [image] : [];
  }

  /** With the containerd image store, `docker save` lists in manifest.json only the platform of the saving machine. */
  function dockerImages(): DockerImage[] {
    const { manifests = [] } = fileAt('index.json') ? (json('index.json') as OciDocument) : {};
    const groups = manifests.map((descriptor) => platformsOf(descriptor, 0));
    const isOwn = ({ Config }: DockerImage): boolean =>
      (json(Config) as { architecture?: unknown }).architecture === ARCHITECTURE;
    return (json('manifest.json') as DockerImage[]).map((listed) => {
      const platforms = groups.find((group) => group.some(({ Config }) => fileAt(Config) === fileAt(listed.Config)));
      return platforms === undefined || isOwn(listed) ? listed : { ...listed, ...platforms.find(isOwn) };
    });
  }

  function ociImages(): DockerImage[] {
    const byName = Map.groupBy(runnable((json('index.json') as OciDocument).manifests ?? []), ociNameOf);
    return [...byName].map(([name, [best]]) => ({ ...ociImage(best!, 0), RepoTags: name === '' ? [] : [name] }));
  }

  try {
    if (!fileAt('manifest.json') && !fileAt('index.json'))
      throw unreadable('it has neither manifest.json nor index.json; write it with `docker save`, not `docker export`');
    const images = new Map<string, Found>();
    for (const { Config, RepoTags, Layers } of fileAt('manifest.json') ? dockerImages() : ociImages()) {
      const { name, document } = file(Config);
      if (document === undefined) throw unreadable(`its file ${Config} is no configuration of an image`);
      const digest = `sha256:${hash('sha256', document)}`;
      const { architecture } = json(Config) as { architecture?: unknown };
      const image = images.getOrInsert(digest, {
        digest,
        names: [],
        ...(typeof architecture === 'string' && { architecture }),
        config: name,
        layers: Layers.map((path) => file(path).name),
      });
      image.names.push(...(RepoTags ?? []).map(String));
    }
    if (images.size === 0) throw unreadable('it has no image');
    return [...images.values()];
  } catch (error) {
    throw isKontikiError(error) ? error : unreadable(`its manifest is malformed: ${errorMessageOf(error)}`, error);
  }
}

function runnable(manifests: Descriptor[]): Descriptor[] {
  const isOwn = ({ platform }: Descriptor): number => Number(platform?.architecture === ARCHITECTURE);
  return manifests.filter(({ platform }) => platform?.os !== 'unknown').toSorted((a, b) => isOwn(b) - isOwn(a));
}

/** The image name of an OCI descriptor. The standard annotation often holds only a tag, which is not a usable name. */
function ociNameOf({ annotations = {} }: Descriptor): string {
  const standard = annotations['org.opencontainers.image.ref.name'] ?? '';
  return annotations['io.containerd.image.name'] ?? (/[:/]/.test(standard) ? standard : '');
}
