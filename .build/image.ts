/**
 * Builds the container image of a release as a file for `docker load`: an OCI image layout that also has Docker's
 * `manifest.json`. No container engine or registry is needed. The program's system dependencies (C libraries, a shell,
 * nft and others) are copied from the build machine, so an image can be built only for that machine's architecture.
 */
import { createHash } from 'node:crypto';
import {
  createWriteStream,
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import { Readable, Transform } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { libraryPathInImage, sharedLibrariesOf, shellTarEntries } from '../src/drivers/engines/demo-image.ts';
import { withParentFolders } from '../src/drivers/engines/parent-folders.ts';
import { type TarEntry, streamTarArchive } from '../src/drivers/engines/tar.ts';
import { findProgram } from '../src/drivers/system/commands.ts';
import { DEBIAN_LAUNCHER_SCRIPT } from './debian.ts';
import { formatNotices, NOTICES_FILE, readNotices } from './notices.ts';
import { compressionOptions } from './packing.ts';
import { COMMON_LICENCES_FOLDER, noticesOfSystemFiles } from './system-notices.ts';

const NAMES = { x64: 'amd64', arm64: 'arm64' };
/** System tools for Pod networking and Pod processes. Tools that the build machine lacks are left out of the image. */
const TOOLS = [
  'ip',
  'ss',
  'nft',
  'nsenter',
  'conntrack',
  'unshare',
  'setpriv',
  'mount',
  'umount',
  'script',
  'wg',
  'ping',
];
const DATA = '/var/lib/kontiki';
/**
 * The default settings in the image. The node listens on all addresses of the container and advertises 127.0.0.1, which
 * is also correct on the host with `docker run -p 127.0.0.1:6443:6443`.
 */
const SETTINGS = `name: n1
api: { host: 0.0.0.0, port: 6443 }
peer: { host: 0.0.0.0, port: 7443, advertise: '127.0.0.1:7443' }
`;
const TYPES = {
  index: 'application/vnd.oci.image.index.v1+json',
  manifest: 'application/vnd.oci.image.manifest.v1+json',
  config: 'application/vnd.oci.image.config.v1+json',
  layer: 'application/vnd.oci.image.layer.v1.tar',
};

export const canMakeImage = (architecture: string): boolean =>
  process.platform === 'linux' && process.arch === architecture;

/** Returns the programs that an image built on this machine would lack. */
export const missingImageTools = (): string[] =>
  ['busybox', ...TOOLS].filter((name) => findProgram(name) === undefined);

export async function buildContainerImage(options: {
  architecture: keyof typeof NAMES;
  folder: string;
  version: string;
  commit: string;
  target: string;
  isQuick: boolean;
}): Promise<string> {
  const { architecture, folder, version, commit, target, isQuick } = options;
  const work = join(target, `.image-${architecture}`);
  rmSync(work, { recursive: true, force: true });
  mkdirSync(work, { recursive: true });
  const blobs: TarEntry[] = [];
  const keep = (content: string): Blob => {
    const bytes = Buffer.from(content);
    const digest = createHash('sha256').update(bytes).digest('hex');
    blobs.push({ path: `blobs/sha256/${digest}`, type: 'file', content: bytes, mode: 0o644 });
    return { digest: `sha256:${digest}`, size: bytes.length };
  };

  const layer = await writeLayer(join(work, 'layer'), entriesOf(folder), isQuick);
  const layerPath = `blobs/sha256/${layer.digest.slice('sha256:'.length)}`;
  blobs.push({ path: layerPath, type: 'copy', source: join(work, 'layer'), mode: 0o644 });
  const config = keep(JSON.stringify(configOf({ architecture, version, commit, diffId: layer.diffId })));
  const manifest = keep(
    JSON.stringify({
      schemaVersion: 2,
      mediaType: TYPES.manifest,
      config: { mediaType: TYPES.config, ...config },
      layers: [{ mediaType: `${TYPES.layer}${isQuick ? '' : '+gzip'}`, digest: layer.digest, size: layer.size }],
    }),
  );
  const names = [`kontiki:${version}`, 'kontiki:latest'];
  const index = {
    schemaVersion: 2,
    mediaType: TYPES.index,
    manifests: names.map((name) => ({
      mediaType: TYPES.manifest,
      ...manifest,
      platform: { architecture: NAMES[architecture], os: 'linux' },
      annotations: {
        'io.containerd.image.name': `docker.io/library/${name}`,
        'org.opencontainers.image.ref.name': name.split(':')[1],
      },
    })),
  };
  const forDocker = [{ Config: `blobs/${config.digest.replace(':', '/')}`, RepoTags: names, Layers: [layerPath] }];
  const text = (path: string, value: unknown): TarEntry => ({
    path,
    type: 'file',
    content: Buffer.from(JSON.stringify(value)),
    mode: 0o644,
  });
  const file = join(target, `kontiki-image-${architecture}.tar`);
  const all: TarEntry[] = [
    { path: 'blobs', type: 'directory' },
    { path: 'blobs/sha256', type: 'directory' },
    ...blobs,
    text('oci-layout', { imageLayoutVersion: '1.0.0' }),
    text('index.json', index),
    text('manifest.json', forDocker),
  ];
  await pipeline(Readable.from(streamTarArchive(all)), createWriteStream(`${file}.part`));
  renameSync(`${file}.part`, file);
  rmSync(work, { recursive: true });
  return file;
}

interface Blob {
  /** The digest in the form `sha256:…`. */
  digest: string;
  size: number;
}

/** Writes one image layer. The returned `diffId` is the digest of the layer before compression. */
async function writeLayer(path: string, entries: TarEntry[], isQuick: boolean): Promise<Blob & { diffId: string }> {
  const plain = createHash('sha256');
  const packed = createHash('sha256');
  const noting = (hash: typeof plain): Transform =>
    new Transform({
      transform(chunk: Buffer, _encoding, done) {
        hash.update(chunk);
        done(null, chunk);
      },
    });
  const digestOf = (hash: typeof plain): string => `sha256:${hash.digest('hex')}`;
  const layer = Readable.from(streamTarArchive(entries));
  if (isQuick) await pipeline(layer, noting(plain), createWriteStream(path));
  else
    await pipeline(
      layer,
      noting(plain),
      createGzip(compressionOptions(isQuick)),
      noting(packed),
      createWriteStream(path),
    );
  const diffId = digestOf(plain);
  return { digest: isQuick ? diffId : digestOf(packed), diffId, size: statSync(path).size };
}

function entriesOf(folder: string): TarEntry[] {
  const shell = shellTarEntries();
  const tools = TOOLS.flatMap((name) => findProgram(name) ?? []);
  const node = join(folder, 'bin/node');
  const libraries = new Set([...[node, ...tools].flatMap(sharedLibrariesOf), ...shell.libraries]);
  const text = (path: string, content: string, mode = 0o644): TarEntry => ({
    path,
    type: 'file',
    content: Buffer.from(content),
    mode,
  });
  const files: TarEntry[] = [
    ...shell.entries,
    // The tools go into /usr/bin, because the shell's minimal utilities are in /bin.
    ...tools.map((path): TarEntry => ({ path: `usr/bin/${basename(path)}`, type: 'copy', source: realpathSync(path) })),
    ...[...libraries]
      .filter((path) => existsSync(path))
      .map((path): TarEntry => ({ path: libraryPathInImage(path), type: 'copy', source: realpathSync(path) })),
    ...filesBelow(folder, 'usr/lib/kontiki'),
    text('usr/bin/kontiki', DEBIAN_LAUNCHER_SCRIPT, 0o755),
    text('etc/kontiki/node.yaml', SETTINGS),
    text('etc/passwd', 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/sh\n'),
    text('etc/group', 'root:x:0:\nnogroup:x:65534:\n'),
    // CLI commands look for a cluster at this path by default, so they need no --data.
    { path: 'root/.kontiki', type: 'link', target: DATA },
  ];
  if (![...libraries].some((path) => path.includes('libatomic')))
    for (const name of existsSync(join(folder, 'lib')) ? readdirSync(join(folder, 'lib')) : [])
      files.push({ path: `usr/lib/${name}`, type: 'copy', source: join(folder, 'lib', name) });
  files.push(...noticeEntriesOf(files, folder));
  const directories = ['proc', 'sys', 'dev', 'run', 'var/log', DATA.slice(1)];
  return withParentFolders([
    ...directories.map((path): TarEntry => ({ path, type: 'directory' })),
    { path: 'tmp', type: 'directory', mode: 0o1777 },
    ...files,
  ]);
}

/** Returns the notices of the release in `folder`, and of all `files` that come from elsewhere on this machine. */
function noticeEntriesOf(files: readonly TarEntry[], folder: string): TarEntry[] {
  const copied = files.flatMap((entry) =>
    entry.type === 'copy' && !entry.source.startsWith(`${folder}/`) ? entry.source : [],
  );
  const { notices, unknown } = noticesOfSystemFiles(copied);
  if (unknown.length > 0)
    console.error(
      `the image lacks the licences of ${unknown.join(', ')}; to pass it on, build it from Debian's packages`,
    );
  const content = Buffer.from(formatNotices([...readNotices(join(folder, 'app', NOTICES_FILE)), ...notices]));
  const licences = globSync(`${COMMON_LICENCES_FOLDER}/*`).toSorted();
  return [
    { path: `usr/share/doc/kontiki/${NOTICES_FILE}`, type: 'file', content, mode: 0o644 },
    ...licences.map((path): TarEntry => ({
      path: path.slice(1),
      type: 'copy',
      source: realpathSync(path),
      mode: 0o644,
    })),
  ];
}

const filesBelow = (folder: string, place: string): TarEntry[] =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .toSorted()
    .map((source) => ({
      path: place + source.slice(folder.length),
      type: 'copy',
      source,
      mode: statSync(source).mode & 0o777,
    }));

function configOf(of: { architecture: keyof typeof NAMES; version: string; commit: string; diffId: string }): unknown {
  const { architecture, version, commit, diffId } = of;
  return {
    architecture: NAMES[architecture],
    os: 'linux',
    created: new Date(0).toISOString(),
    config: {
      Entrypoint: ['/usr/bin/kontiki'],
      Cmd: ['server', '--data', DATA, '--config', '/etc/kontiki/node.yaml'],
      Env: ['PATH=/usr/sbin:/usr/bin:/sbin:/bin', 'HOME=/root'],
      WorkingDir: '/root',
      Volumes: { [DATA]: {} },
      ExposedPorts: { '6443/tcp': {}, '7443/tcp': {} },
      StopSignal: 'SIGTERM',
      Labels: {
        'org.opencontainers.image.title': 'Kontiki',
        'org.opencontainers.image.description': 'A Kubernetes-compatible cluster in one program',
        'org.opencontainers.image.version': version,
        'org.opencontainers.image.revision': commit,
        'org.opencontainers.image.licenses': 'Apache-2.0',
      },
    },
    rootfs: { type: 'layers', diff_ids: [diffId] },
    history: [{ created: new Date(0).toISOString(), created_by: 'npm run build' }],
  };
}
