/**
 * The pipe between a node and a folder's process for the bytes of puts and reads, each in a frame that has the call's id.
 * Node's own channel would leave two dead copies of all data on each side, which nearly doubles the node's work.
 */
import type { Socket } from 'node:net';
import { byteFrameHead, createByteFrameParser } from '#src/drivers/byte-frames.ts';

export const FOLDER_DATA_FD = 4;

/**
 * The version of the calls and frames. The child starts from the program's files, which an update in place may have
 * replaced under a running node. Raise it with any change that the other side would misread.
 */
export const FOLDER_PROTOCOL = 1;

/** Sends the bytes of a call. They must stay as they are until `sent`, or until the other side has answered. */
export type SendFolderData = (id: number, bytes: Uint8Array, sent?: () => void) => void;

/** Serves one end of the pipe. `received` owns the bytes that it gets. */
export function serveFolderData(pipe: Socket, received: (id: number, bytes: Uint8Array) => void): SendFolderData {
  const parse = createByteFrameParser(pipe);
  pipe.on('data', (chunk: Buffer) => {
    for (const { tag, bytes } of parse(chunk)) received(tag, new Uint8Array(bytes.buffer));
  });
  // The other side has gone, which its exit or `disconnect` reports.
  pipe.on('error', () => undefined);
  return (id, bytes, sent) => {
    pipe.write(byteFrameHead(id, bytes.length));
    pipe.write(bytes, sent);
  };
}
