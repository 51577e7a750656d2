/**
 * Reads the supplementary groups that an image's /etc/group gives a user. Kubernetes keeps these groups in addition to
 * `runAsGroup`, but Docker drops them as soon as a group is specified, so the driver reads them and passes them
 * explicitly.
 */
import { hash } from 'node:crypto';
import { posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { extract } from 'tar-stream';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { ContainerSpec } from '#src/base/ports/runtime.ts';
import { imageNameInContainerEngine } from '../engines/demo-image.ts';
import {
  awaitDockerStream,
  callDockerEngine,
  callDockerOrDefault,
  type DockerEngine,
  dockerEngineError,
  withDeadline,
} from './engine.ts';

const FILE_BYTES_MAX = MIB;
const LINKS_MAX = 8;
const READ_MS = 30_000;

type User = NonNullable<ContainerSpec['user']>;

interface AccountFiles {
  passwd: string;
  group: string;
}

/**
 * Returns the supplementary groups of a user in an image.
 * @throws RUNTIME_UNAVAILABLE, or any other fault if the image's files cannot be read.
 */
export type ImageUserGroupLookup = (image: string, user: User) => Promise<number[]>;

/**
 * Creates the reader of images' groups. `directory` is the node's data directory, which distinguishes this node from
 * other nodes on the same engine.
 */
export function createImageUserGroupLookup(engine: DockerEngine, directory: string): ImageUserGroupLookup {
  const known = new BoundedCache<string, AccountFiles>({ bytesMax: 8 * MIB });
  const reading = new Map<string, Promise<AccountFiles>>();

  async function read(imageId: string): Promise<AccountFiles> {
    // The name is fixed, so that the next try removes a container that a crash has left.
    const name = `kontiki_groups_${hash('sha256', `${directory} ${imageId}`).slice(0, 16)}`;
    const remove = () =>
      callDockerOrDefault(
        engine,
        'remove helper',
        engine.calls.getContainer(name).remove({ force: true, v: true }),
        undefined,
      );
    try {
      await remove();
      // This container is never started. It is needed because the engine exposes the files of an image only through a
      // container.
      const body = { name, Image: imageId, Cmd: ['none'], NetworkDisabled: true };
      await callDockerEngine(engine, 'create helper', engine.calls.createContainer(body));
      const passwd = await readFile(engine, name, '/etc/passwd');
      const files = { passwd, group: await readFile(engine, name, '/etc/group') };
      known.set(imageId, files);
      return files;
    } finally {
      await remove().finally(() => reading.delete(imageId));
    }
  }

  return async (image, user) => {
    const { Id: imageId } = await callDockerEngine(
      engine,
      `image ${image}`,
      engine.calls.getImage(imageNameInContainerEngine(image)).inspect(),
    );
    const files = known.get(imageId) ?? (await reading.getOrInsertComputed(imageId, read));
    return groupsOfUser(files, user);
  };
}

/**
 * Returns a user's groups from an image's account files. As in containerd, a uid that is not in /etc/passwd has no
 * groups, and the group with the user's own name is left out.
 */
function groupsOfUser({ passwd, group }: AccountFiles, { uid, name = '' }: User): number[] {
  const rowsOf = (text: string): string[][] => text.split('\n').map((line) => line.trim().split(':'));
  const wanted = String(uid ?? name);
  const login = /^\d+$/.test(wanted) ? rowsOf(passwd).find((row) => row[2] === wanted)?.[0] : wanted;
  if (!login) return [];
  return rowsOf(group).flatMap(([groupName, , gid = '', members = '']) =>
    groupName !== login && /^\d{1,9}$/.test(gid) && members.split(',').includes(login) ? [Number(gid)] : [],
  );
}

/** Returns '' for a file that the image lacks. */
async function readFile(engine: DockerEngine, container: string, path: string, linksLeft = LINKS_MAX): Promise<string> {
  try {
    const archive = await awaitDockerStream(engine, path, engine.streams.getContainer(container).getArchive({ path }));
    const late = (): Error =>
      new KontikiError('RUNTIME_UNAVAILABLE', `${path} was not sent within ${READ_MS} ms`, 'later');
    const { link, text } = await withDeadline(firstEntryOf(archive, path), READ_MS, late);
    if (link === undefined) return text;
    if (linksLeft === 0) throw new KontikiError('RUNTIME_REFUSED', `${path} has more than ${LINKS_MAX} links`, 'never');
    return await readFile(engine, container, posix.resolve(posix.dirname(path), link), linksLeft - 1);
  } catch (error) {
    if (isKontikiError(error, 'RUNTIME_NOT_FOUND')) return '';
    throw dockerEngineError(engine, error, path);
  }
}

async function firstEntryOf(archive: NodeJS.ReadableStream, path: string): Promise<{ text: string; link?: string }> {
  const entries = extract();
  // An error in the archive stream also ends the loop below, so it is ignored here.
  pipeline(archive, entries).catch(() => undefined);
  for await (const entry of entries) {
    const { type, size, linkname } = entry.header;
    if (type === 'symlink') return { text: '', link: linkname ?? '' };
    if (size > FILE_BYTES_MAX)
      throw new KontikiError('RUNTIME_REFUSED', `${path} has more than ${FILE_BYTES_MAX} bytes`, 'never');
    return { text: Buffer.concat(await Array.fromAsync(entry as AsyncIterable<Buffer>)).toString() };
  }
  throw new Error('the archive is empty');
}
