/**
 * A fake image registry at localhost:5000 of an isolated machine. A scene controls `localhost:5000/$NS/REPOSITORY:TAG`
 * by writing the file `REPOSITORY-TAG` in its folder: `box-1` or `box-2` serves that image, and `down` responds with
 * status 503. Without the file, the image does not exist. The same registry on port 5001 requires the login ann:secret.
 */
import { hash } from 'node:crypto';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';

const MANIFEST = 'application/vnd.docker.distribution.manifest.v2+json';
const PUBLIC_PORT = 5000;
const PRIVATE_PORT = 5001;
const LOGIN = `Basic ${btoa('ann:secret')}`;
const digestOf = (bytes: Buffer): string => `sha256:${hash('sha256', bytes)}`;

/**
 * Starts the registry. `images` is the unpacked archive of images.sh, and `folders` is the parent of the scenes'
 * folders.
 */
export function startRegistry(images: string, folders: string): void {
  const blobs = new Map<string, Buffer>();
  const keep = (bytes: Buffer, mediaType: string) => {
    blobs.set(digestOf(bytes), bytes);
    return { mediaType, size: bytes.length, digest: digestOf(bytes) };
  };
  let layers: Map<string, object> | undefined;

  function manifestOf(image: string, repository: string): Buffer {
    layers ??= new Map(
      globSync(join(images, '*.tar')).map((file) => {
        const tar = readFileSync(file);
        return [digestOf(tar), keep(gzipSync(tar, { level: 1 }), 'application/vnd.docker.image.rootfs.diff.tar.gzip')];
      }),
    );
    const config = JSON.parse(readFileSync(join(images, `${image}.json`), 'utf8')) as {
      rootfs: { diff_ids: string[] };
    };
    // Give the image a unique id, so that it is on the node only if this scene pulled it.
    const own = Buffer.from(JSON.stringify({ ...config, author: repository }));
    const manifest = {
      schemaVersion: 2,
      mediaType: MANIFEST,
      config: keep(own, 'application/vnd.docker.container.image.v1+json'),
      layers: config.rootfs.diff_ids.map((id) => layers?.get(id)),
    };
    const bytes = Buffer.from(JSON.stringify(manifest));
    keep(bytes, MANIFEST);
    return bytes;
  }

  function find(namespace: string, repository: string, reference: string): Buffer | number {
    if (reference.startsWith('sha256:')) return blobs.get(reference) ?? 404;
    const file = join(folders, namespace, `${repository}-${reference}`);
    if (!existsSync(file)) return 404;
    const image = readFileSync(file, 'utf8').trim();
    return image === 'down' ? 503 : manifestOf(image, `${namespace}/${repository}`);
  }

  const answer: RequestListener = ({ url = '', headers, socket }, response) => {
    const [, namespace = '', repository = '', kind, reference = ''] =
      /^\/v2\/([\w-]+)\/(\w+)\/(manifests|blobs)\/([\w:]+)/.exec(url) ?? [];
    const isRefused = socket.localPort === PRIVATE_PORT && headers.authorization !== LOGIN;
    const found = isRefused
      ? 401
      : kind === undefined
        ? url === '/v2/'
          ? 200
          : 404
        : find(namespace, repository, reference);
    if (typeof found === 'number')
      response.writeHead(found, isRefused ? { 'www-authenticate': 'Basic realm="stories"' } : {}).end();
    else {
      const type = kind === 'manifests' ? MANIFEST : 'application/octet-stream';
      response.writeHead(200, {
        'content-type': type,
        'content-length': found.length,
        'docker-content-digest': digestOf(found),
      });
      response.end(found);
    }
  };
  for (const port of [PUBLIC_PORT, PRIVATE_PORT]) createServer(answer).listen(port, '127.0.0.1');
}
