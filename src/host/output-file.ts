/**
 * Writes the output files that a user has named, such as reports, backups and kubeconfigs; every command uses it. It
 * checks before the work starts whether the file can be written. A regular file either gets all of its new content or
 * keeps the old, and it keeps its mode and owner. Links stay links. A pipe or a device is written to and never
 * replaced.
 */
import { closeSync, constants, openSync, rmSync, type Stats, writeSync } from 'node:fs';
import { access, chmod, chown, copyFile, lstat, open, readlink, realpath, rename, rm } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { gitExcludeFile } from './git-ignore.ts';

/** The maximum number of symbolic links that are followed, as in Linux. */
const LINKS_MAX = 40;
const OWNERS_MODE = 0o600;
/** A process that was killed by a signal exits with this number plus the signal's number. */
const SIGNALLED = 128;

export type OutputChunkWriter = (chunk: Uint8Array) => void;

export interface OutputFileOptions {
  /** If true, a new file is readable only by its owner, and git ignores it. */
  isSecret?: boolean;
  /** Validates a regular file before it replaces the old one. If this throws, the old file is kept. */
  check?: (path: string) => Promise<void>;
}

interface OutputTarget {
  /** The path after all links are resolved. */
  path: string;
  /** The file's stats; undefined if it does not exist yet. */
  facts: Stats | undefined;
  /** True if a new file is renamed over the old one; false if the existing file is written to. */
  isReplaced: boolean;
}

export class OutputFile {
  readonly #name: string;
  readonly #place: OutputTarget;
  readonly #options: OutputFileOptions;

  /** Do not call this directly; use `prepareOutputFile`. */
  constructor(name: string, place: OutputTarget, options: OutputFileOptions) {
    this.#name = name;
    this.#place = place;
    this.#options = options;
  }

  /** The resolved path: two outputs with the same path would overwrite each other. */
  get path(): string {
    return this.#place.path;
  }

  /** Returns true if the output is a regular file, which can be read back. */
  get isPlain(): boolean {
    return this.#place.isReplaced;
  }

  /** Writes the content. @throws CLI_CANNOT_WRITE, and whatever `content` throws. */
  async write(content: string | Uint8Array | ((write: OutputChunkWriter) => Promise<void>)): Promise<void> {
    const fill =
      typeof content === 'function'
        ? content
        : (write: OutputChunkWriter): void =>
            write(typeof content === 'string' ? new TextEncoder().encode(content) : content);
    if (this.#options.isSecret === true && this.#place.isReplaced) gitExcludeFile(this.#place.path);
    if (this.#place.isReplaced) await this.#replace(fill, typeof content === 'function');
    else {
      const { path, facts } = this.#place;
      // A file that is open elsewhere, such as /dev/stdout, is appended to, because it may already have content.
      const how = facts?.isFile() === true && !isOpenFile(path) ? constants.O_TRUNC : constants.O_APPEND;
      await this.#fill(path, constants.O_WRONLY | how, fill);
    }
  }

  async #replace(fill: (write: OutputChunkWriter) => Promise<void> | void, isSlow: boolean): Promise<void> {
    const { path, facts } = this.#place;
    const aside = asideOf(path);
    const remove = (): void => rmSync(aside, { force: true });
    const interrupt = (_signal: NodeJS.Signals, number: number): never => {
      remove();
      process.exit(SIGNALLED + number);
    };
    if (isSlow) process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
    try {
      remove();
      await this.#fill(aside, constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL, fill);
      await this.#options.check?.(aside);
      await this.#try(async () => {
        if (facts !== undefined) await likeBefore(aside, facts);
        await renameOrCopy(aside, path);
        await syncDirectory(dirname(path));
      });
    } finally {
      remove();
      if (isSlow) process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
    }
  }

  /** Opens and fills a file. A regular file is durable when the promise resolves. */
  async #fill(path: string, how: number, fill: (write: OutputChunkWriter) => Promise<void> | void): Promise<void> {
    const mode = this.#options.isSecret === true || this.#place.facts !== undefined ? OWNERS_MODE : 0o666;
    // The open is asynchronous, because opening a pipe waits for a reader.
    const file = await this.#try(() => open(path, how, mode));
    try {
      await fill((chunk) => {
        try {
          for (let at = 0; at < chunk.length;) at += writeSync(file.fd, chunk, at);
        } catch (error) {
          throw cannotWrite(this.#name, error);
        }
      });
      if ((await file.stat()).isFile()) await this.#try(() => file.sync());
    } finally {
      await file.close();
    }
  }

  async #try<T>(act: () => Promise<T>): Promise<T> {
    try {
      return await act();
    } catch (error) {
      throw cannotWrite(this.#name, error);
    }
  }
}

/**
 * Replaces the file at `path`. A mount point (EBUSY), or another user's file in a sticky directory (EPERM, EACCES),
 * cannot be replaced and is overwritten instead. After any other error the file keeps its old content.
 */
async function renameOrCopy(source: string, path: string): Promise<void> {
  try {
    await rename(source, path);
  } catch (error) {
    if (!['EBUSY', 'EPERM', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
    await copyFile(source, path);
    await using file = await open(path, constants.O_WRONLY);
    await file.sync();
  }
}

/** Tests whether the file can be written, and leaves it unchanged. @throws CLI_CANNOT_WRITE. */
export async function prepareOutputFile(name: string, options: OutputFileOptions = {}): Promise<OutputFile> {
  try {
    return new OutputFile(name, await tried(await placeOf(name)), options);
  } catch (error) {
    throw cannotWrite(name, error);
  }
}

export async function writeOutputFile(
  name: string,
  content: string | Uint8Array,
  options?: OutputFileOptions,
): Promise<void> {
  await (await prepareOutputFile(name, options)).write(content);
}

function cannotWrite(name: string, error: unknown): KontikiError {
  if (error instanceof KontikiError) return error;
  return new KontikiError(
    'CLI_CANNOT_WRITE',
    `${name} cannot be written: ${errorMessageOf(error)}; name another place`,
    'never',
  );
}

/**
 * Returns true if the path refers to a process's open file in /proc. The file's original name may belong to another
 * file by now.
 */
const isOpenFile = (path: string): boolean => path.startsWith('/proc/');

async function placeOf(name: string): Promise<OutputTarget> {
  let path = resolve(name);
  for (let links = 0; links < LINKS_MAX; links += 1) {
    const directory = await realpath(dirname(path));
    path = join(directory, basename(path));
    const facts = await lstat(path).catch(noneIfMissing);
    if (facts?.isSymbolicLink() !== true || isOpenFile(path)) {
      // A file with several hard links is written in place, so that all its names get the new content.
      const isReplaced = !isOpenFile(path) && (facts === undefined || (facts.isFile() && facts.nlink === 1));
      return { path, facts, isReplaced };
    }
    path = resolve(directory, await readlink(path));
  }
  throw new Error(`more than ${LINKS_MAX} links lead to it`);
}

function noneIfMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error;
}

async function tried(place: OutputTarget): Promise<OutputTarget> {
  const { path, facts, isReplaced } = place;
  if (facts?.isDirectory() === true) throw new Error('it is a directory');
  // A pipe is only checked for access, because opening and closing it would signal the end of the data to its reader.
  if (!isReplaced) return (await access(path, constants.W_OK), place);
  if (facts !== undefined) await access(path, constants.W_OK);
  const aside = asideOf(path);
  try {
    await rm(aside, { force: true });
    closeSync(openSync(aside, 'wx', OWNERS_MODE));
    await rm(aside);
    return place;
  } catch (error) {
    if (facts === undefined) throw error;
    // The directory is read-only, but the existing file can be written to.
    return { ...place, isReplaced: false };
  }
}

const asideOf = (path: string): string => `${path}.${process.pid}.part`;

async function likeBefore(path: string, { uid, gid, mode }: Stats): Promise<void> {
  // Only root can change the owner of a file.
  await chown(path, uid, gid).catch(() => undefined);
  await chmod(path, mode & 0o7777);
}

async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r');
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}
