/**
 * An image registry with authentication, in its own network namespace, in which a test also starts its engines. It
 * implements as much of the distribution API as pulls need: with Basic auth on port 5000 and Bearer tokens on port
 * 5001.
 */
import { spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { gzipSync } from 'node:zlib';
import { buildTarArchive } from '#src/drivers/engines/tar.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { isPrivilegedRoot } from './privileges.ts';

export const BASIC = '127.0.0.1:5000';
export const BEARER = '127.0.0.1:5001';
/** The users who may pull `private/…` with the password `secret`. Anyone may pull `public/…` at BEARER. */
export const USERS = ['ann', 'bob'];

export const canStartRegistry = (): boolean =>
  isPrivilegedRoot && ['ip', 'unshare', 'nsenter'].every((name) => findProgram(name) !== undefined);

export interface Registry {
  /** Wraps a command so that it runs in the registry's network namespace. */
  beside: (program: string, args: readonly string[]) => [string, string[]];
  /**
   * Returns the manifest requests since the last call, each with its user: `ann private/app`, `- public/app` or
   * `refused private/app`.
   */
  asked(): Promise<string[]>;
  stop(): Promise<void>;
}

export async function startRegistry(): Promise<Registry> {
  const script = 'ip link set lo up && exec "$@"';
  const args = ['--net', 'sh', '-c', script, 'sh', process.execPath, import.meta.filename, 'serve'];
  const child = spawn('unshare', args, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  const ended = once(child, 'exit');
  await Promise.race([once(child, 'message'), ended]);
  return {
    beside: (program, rest) => ['nsenter', [`--net=/proc/${child.pid}/ns/net`, program, ...rest]],
    async asked() {
      const answer = once(child, 'message');
      child.send('asked');
      return ((await answer) as [string[]])[0];
    },
    async stop() {
      child.disconnect();
      await ended;
    },
  };
}

interface Blob {
  type: string;
  bytes: Buffer;
}

/** Builds the one image that all repositories serve under every tag except `absent`. */
async function contentOf(): Promise<{ manifest: string; blobs: Map<string, Blob> }> {
  const blobs = new Map<string, Blob>();
  const add = (type: string, bytes: Buffer): { mediaType: string; size: number; digest: string } => {
    const digest = `sha256:${hash('sha256', bytes)}`;
    blobs.set(digest, { type, bytes });
    return { mediaType: type, size: bytes.length, digest };
  };
  const layer = await buildTarArchive([{ path: 'hello', type: 'file', content: Buffer.from('world'), mode: 0o644 }]);
  const config = {
    architecture: process.arch === 'arm64' ? 'arm64' : 'amd64',
    os: 'linux',
    config: { Entrypoint: ['/hello'] },
    rootfs: { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] },
  };
  const type = 'application/vnd.docker.distribution.manifest.v2+json';
  const manifest = {
    schemaVersion: 2,
    mediaType: type,
    config: add('application/vnd.docker.container.image.v1+json', Buffer.from(JSON.stringify(config))),
    layers: [add('application/vnd.docker.image.rootfs.diff.tar.gzip', gzipSync(layer))],
  };
  return { manifest: add(type, Buffer.from(JSON.stringify(manifest))).digest, blobs };
}

const userOf = (authorization = ''): string | undefined => {
  const [scheme, value = ''] = authorization.split(' ');
  if (scheme === 'Bearer') return value.replace(/^token-of-/, '');
  const [name = '', password] = Buffer.from(value, 'base64').toString().split(':');
  return password === 'secret' && USERS.includes(name) ? name : undefined;
};

async function serve(): Promise<void> {
  const { manifest, blobs } = await contentOf();
  let asked: string[] = [];

  function answer(request: IncomingMessage, response: ServerResponse, isBearer: boolean): void {
    const { pathname } = new URL(request.url ?? '/', 'http://registry');
    const user = userOf(request.headers.authorization);
    if (pathname === '/token') {
      // Like most registries, reject OAuth POST requests. The client then retries with the older GET flow.
      if (request.method !== 'GET') {
        response.writeHead(404).end();
        return;
      }
      // A client without credentials also gets a token, which is anonymous.
      const refused = request.headers.authorization !== undefined && user === undefined;
      response.writeHead(refused ? 401 : 200, { 'content-type': 'application/json' });
      response.end(JSON.stringify({ token: `token-of-${user ?? 'nobody'}` }));
      return;
    }
    const [, repository = '', kind = '', reference = ''] = /^\/v2\/(.+)\/(manifests|blobs)\/(.+)$/.exec(pathname) ?? [];
    const mayHave = repository.startsWith('public/') || USERS.includes(user ?? '');
    if (kind === 'manifests') asked.push(`${mayHave ? (user ?? '-') : 'refused'} ${repository}`);
    if (!mayHave) {
      const how = isBearer ? `Bearer realm="http://${BEARER}/token",service="test"` : 'Basic realm="test"';
      response.writeHead(401, { 'www-authenticate': how, 'content-type': 'application/json' });
      response.end(JSON.stringify({ errors: [{ code: 'UNAUTHORIZED', message: 'authentication required' }] }));
      return;
    }
    if (reference === 'absent') {
      response.writeHead(404, { 'content-type': 'application/json' });
      response.end(JSON.stringify({ errors: [{ code: 'MANIFEST_UNKNOWN', message: 'manifest unknown' }] }));
      return;
    }
    const digest = kind === 'manifests' && !reference.startsWith('sha256:') ? manifest : reference;
    const blob = blobs.get(digest);
    if (repository === '') response.writeHead(200).end('{}');
    else if (blob === undefined) response.writeHead(404).end('{}');
    else {
      response.writeHead(200, {
        'content-type': blob.type,
        'content-length': blob.bytes.length,
        'docker-content-digest': digest,
      });
      response.end(request.method === 'HEAD' ? undefined : blob.bytes);
    }
  }

  for (const isBearer of [false, true]) {
    const [host, port] = (isBearer ? BEARER : BASIC).split(':');
    const server = createServer((request, response) => answer(request, response, isBearer));
    await once(server.listen(Number(port), host), 'listening');
  }
  process.on('message', () => {
    process.send?.(asked);
    asked = [];
  });
  process.on('disconnect', () => process.exit());
  process.send?.('here');
}

if (process.argv[2] === 'serve' && process.argv[1] === import.meta.filename) await serve();
