/** The child process that makes a node's calls to one folder of backups (backup-folders.ts). It may hang at any time. */
import { stat } from 'node:fs/promises';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { putBackupFile } from '#src/backups/places/directory-target.ts';
import { PLACE_CALLS_AT_ONCE } from '#src/backups/places/target.ts';
import { assert, errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import { mapAhead } from '#src/base/map-ahead.ts';
import type { DiskFile } from '#src/base/ports/disk.ts';
import { localPathOfEngineHostFile } from '#src/drivers/system/node-container.ts';
import { createBackupDiskInspector, openBackupDirectory } from '../backup-disk.ts';
import { FOLDER_DATA_FD, FOLDER_PROTOCOL, serveFolderData } from './folder-data.ts';
import { followLinks } from './folder-mount.ts';
import { watchListing } from './listing-progress.ts';

/** The least time between two reports that the measuring of files has advanced. */
const REPORT_MS = 1000;

export type FolderMethods = ReturnType<typeof methodsOf>;

export interface FolderCall {
  /** Absent up to 0.9.0, whose version is 1. */
  protocol?: number;
  id: number;
  folder: string;
  method: keyof FolderMethods;
  args: unknown[];
}

export interface FolderAnswer {
  id: number;
  result?: unknown;
  fault?: Pick<KontikiError, 'code' | 'message' | 'retry'>;
}

/** The child also says that the call with an id has advanced, and where the links in the folder's path lead. */
export type FolderMessage = FolderAnswer | { advanced: number } | { leadsTo: string };

interface OpenFiles {
  byNumber: Map<number, DiskFile>;
  lastNumber: number;
}

/** What a method may ask of its own call. */
interface CallContext {
  advanced: () => void;
  /** Waits for the bytes that the parent sends beside the call. */
  takeBytes: () => Promise<Uint8Array>;
}

const send = (message: FolderMessage): void => void process.send?.(message, () => undefined);

/** Answers the parent's calls until it goes away. */
export function serveBackupFolder(): void {
  const files: OpenFiles = { byNumber: new Map(), lastNumber: 0 };
  // A call and its bytes come on different channels, so either may be first.
  const arrivals = new Map<number, PromiseWithResolvers<Uint8Array>>();
  const arrivalOf = (id: number) => arrivals.get(id) ?? arrivals.set(id, Promise.withResolvers()).get(id)!;
  const sendData = serveFolderData(new Socket({ fd: FOLDER_DATA_FD }), (id, bytes) => arrivalOf(id).resolve(bytes));
  const answer = async ({ protocol = 1, id, folder, method, args }: FolderCall): Promise<FolderAnswer> => {
    try {
      if (protocol !== FOLDER_PROTOCOL)
        throw new KontikiError(
          'BACKUP_FOLDER',
          "Kontiki's files have been replaced by another release's; restart this node",
          'later',
        );
      const methods = methodsOf(folder, files, {
        advanced: () => send({ advanced: id }),
        takeBytes: () => arrivalOf(id).promise.finally(() => arrivals.delete(id)),
      });
      return { id, result: await (methods[method] as (...all: unknown[]) => Promise<unknown>)(...args) };
    } catch (error) {
      const { code, retry } = isKontikiError(error) ? error : ({ code: 'BACKUP_FOLDER', retry: 'later' } as const);
      return { id, fault: { code, retry, message: errorMessageOf(error) } };
    }
  };
  const reply = (given: FolderAnswer): void => {
    const { id, result } = given;
    if (result instanceof Uint8Array) sendData(id, result, () => freeBuffer(result));
    else send(given);
  };
  process.on('message', (call: FolderCall) => void answer(call).then(reply));
  process.once('message', ({ folder }: FolderCall) => void reportLinks(folder));
  // An orderly exit would wait for the threads that hang.
  const exit = (): void => void process.kill(process.pid, 'SIGKILL');
  process.on('disconnect', exit);
  if (!process.connected) exit();
}

async function reportLinks(folder: string): Promise<void> {
  for await (const leadsTo of followLinks(folder)) send({ leadsTo });
}

async function measureFiles(root: string, paths: string[], advanced: () => void): Promise<(number | undefined)[]> {
  const sizeOf = async (path: string): Promise<number | undefined> => {
    try {
      return (await stat(join(root, path))).size;
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === 'ENOENT') return undefined;
      const message = `could not measure a file of the backups: ${errorMessageOf(error)}`;
      throw new KontikiError(code === 'EACCES' ? 'DISK_PERMISSION' : 'DISK_IO', message, 'never', error);
    }
  };
  const sizes: (number | undefined)[] = [];
  let reportedMs = performance.now();
  for await (const size of mapAhead(paths, PLACE_CALLS_AT_ONCE, sizeOf)) {
    sizes.push(size);
    if (performance.now() - reportedMs < REPORT_MS) continue;
    reportedMs = performance.now();
    advanced();
  }
  return sizes;
}

function methodsOf(folder: string, files: OpenFiles, { advanced, takeBytes }: CallContext) {
  // Each call opens the folder anew, since a share may be mounted or unmounted at any time.
  const disk = () => openBackupDirectory(folder);
  const root = (): string => localPathOfEngineHostFile(folder);
  const fileOf = (number: number): DiskFile => {
    const file = files.byNumber.get(number);
    assert(file !== undefined, `the file ${number} of ${folder} is open`);
    return file;
  };
  return {
    inspect: (data: string) => createBackupDiskInspector(data)(folder),
    async put(name: string): Promise<void> {
      const bytes = await takeBytes();
      await putBackupFile(disk(), { folder, name }, bytes);
      freeBuffer(bytes);
    },
    exists: (path: string) => disk().exists(path),
    list: (directory: string) => watchListing(join(root(), directory), disk().list(directory), advanced),
    measure: (paths: string[]) => measureFiles(root(), paths, advanced),
    makeDirectory: (directory: string) => disk().makeDirectory(directory),
    rename: (from: string, to: string) => disk().rename(from, to),
    remove: (path: string) => disk().remove(path),
    syncDirectory: (directory: string) => disk().syncDirectory(directory),
    async open(path: string, options: { create?: boolean; readOnly?: boolean }): Promise<number> {
      const file = await disk().open(path, options);
      files.byNumber.set((files.lastNumber += 1), file);
      return files.lastNumber;
    },
    size: (file: number) => fileOf(file).size(),
    write: (file: number, offset: number, chunks: Uint8Array[]) => fileOf(file).write(offset, chunks),
    sync: (file: number) => fileOf(file).sync(),
    truncate: (file: number, size: number) => fileOf(file).truncate(size),
    read: (file: number, offset: number, length: number) => fileOf(file).read(offset, length),
    async close(number: number): Promise<void> {
      const file = fileOf(number);
      files.byNumber.delete(number);
      await file.close();
    },
  };
}
