/**
 * Keeps the log file of a confined process in the data directory, where that process cannot create or rename files. It
 * gets the open file from a socket in its own folder. When the file is rotated, here or by logrotate, the socket is
 * replaced, and the process asks again. So whoever reads the log as root never opens a path that the process controls.
 *
 * A second hard link would be simpler, but logrotate skips a file that has one.
 */
import { closeSync, fstatSync, lchownSync, lstatSync, openSync, renameSync, rmSync, statSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { basename, dirname } from 'node:path';
import { ROTATED } from '#src/base/rotate-log.js';
import { sendDescriptors } from '../socket-handover.ts';
import { descriptorPath, O_PATH } from './syscalls.ts';

export interface SharedLog {
  path: string;
  /** The path of the socket, in the process's folder. */
  link: string;
  userId: number;
  bytesMax: number;
}

/** The names of the descriptors that the socket gives to each client, before it closes the connection. */
export const SHARED_LOG_FILES = { current: 'current', rotated: 'rotated' } as const;

interface Offer {
  server: Server;
  file: number;
  socketInode: number;
}

/** The current offer for each log, by its path. */
const offers = new Map<string, Offer>();

/** Rotates the file if it is full, and makes the socket offer the current one. @throws those of the file system. */
export function syncSharedLog(log: SharedLog): void {
  const { path, link, bytesMax } = log;
  const offer = offers.get(path);
  const found = statSync(path, { throwIfNoEntry: false });
  if (found?.isFile() === false) throw new Error(`${path} is no regular file`);
  if (found !== undefined && found.size >= bytesMax) renameSync(path, path + ROTATED);
  else if (offer !== undefined && found?.ino === fstatSync(offer.file).ino) {
    if (lstatSync(link, { throwIfNoEntry: false })?.ino === offer.socketInode) return;
  }
  const next = createOffer(log);
  closeSharedLog(log);
  offers.set(path, next);
  // Release 0.5.0 has left a hard link here.
  rmSync(link + ROTATED, { force: true });
}

/** Ends the offer. A process that has the file goes on writing to it. */
export function closeSharedLog({ path }: SharedLog): void {
  const offer = offers.get(path);
  if (offer === undefined) return;
  offers.delete(path);
  offer.server.close();
  closeSync(offer.file);
}

function createOffer({ path, link, userId }: SharedLog): Offer {
  const file = openSync(path, 'a+', 0o600);
  const server = createServer({ pauseOnConnect: true }, (client) => {
    const files = new Map<string, number>([[SHARED_LOG_FILES.current, file]]);
    // A proxy that starts later searches the rotated file too.
    const rotated = openIfRegular(path + ROTATED);
    if (rotated !== undefined) files.set(SHARED_LOG_FILES.rotated, rotated);
    try {
      sendDescriptors(client, files);
    } catch {
      // This Node build cannot call libc. It confines no process either, and the next one opens the file itself.
    }
    if (rotated !== undefined) closeSync(rotated);
    client.destroy();
  });
  // A failure to listen shows below, as a missing socket. One to accept makes the process ask again.
  server.on('error', () => undefined).unref();
  // The socket is prepared where the process cannot replace it.
  const draft = `${path}.sock`;
  try {
    rmSync(draft, { force: true });
    listenAtLongPath(server, draft);
    lchownSync(draft, userId, userId);
    const socketInode = lstatSync(draft).ino;
    renameSync(draft, link);
    return { server, file, socketInode };
  } catch (error) {
    server.close();
    closeSync(file);
    rmSync(draft, { force: true });
    throw error;
  }
}

/** The address of a socket has room for only 107 bytes. */
function listenAtLongPath(server: Server, path: string): void {
  const folder = openSync(dirname(path), O_PATH);
  server.listen(`${descriptorPath(folder)}/${basename(path)}`);
  closeSync(folder);
}

function openIfRegular(path: string): number | undefined {
  try {
    return statSync(path).isFile() ? openSync(path, 'r') : undefined;
  } catch {
    return undefined; // The log was never rotated, or logrotate has given the file another name.
  }
}
