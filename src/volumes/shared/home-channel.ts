/** The pipe between the volume process and the process of a shared volume's file server. */
import type { FileServerPipe } from './ports.ts';

/**
 * The kinds of control frames. The first two report that a machine's link has closed, and that the volume is unused.
 */
export const FILE_SERVER_FRAME_LINK_CLOSED = 100;
export const FILE_SERVER_FRAME_IDLE = 101;
export const FILE_SERVER_FRAME_READY = 102;
export const FILE_SERVER_FRAME_FINISH = 103;
export const FILE_SERVER_FRAME_FINISHED = 104;
/** The rest says why the file server cannot record its sessions. It is empty once that works again. */
export const FILE_SERVER_FRAME_SESSIONS = 105;
/**
 * Writes a frame to the pipe: the length of the rest (u32), the length of the machine's name (u16), the name, and the
 * frame.
 */
export function writeFileServerPipeFrame(pipe: FileServerPipe, client: string, bytes: Uint8Array): void {
  const length = Buffer.byteLength(client);
  const head = Buffer.allocUnsafe(6 + length);
  head.writeUInt32LE(2 + length + bytes.length, 0);
  head.writeUInt16LE(length, 4);
  head.write(client, 6);
  pipe.write(head, bytes);
}

export function readFileServerPipeFrames(pipe: FileServerPipe, take: (client: string, frame: Buffer) => void): void {
  let chunks: Buffer[] = [];
  let have = 0;
  let wanted = 4;
  pipe.read((chunk) => {
    chunks.push(chunk);
    have += chunk.length;
    if (have < wanted) return;
    let rest = chunks.length === 1 ? chunk : Buffer.concat(chunks, have);
    for (wanted = 4; rest.length >= 4; rest = rest.subarray(wanted), wanted = 4) {
      wanted = 4 + rest.readUInt32LE(0);
      if (rest.length < wanted) break;
      const client = rest.readUInt16LE(4);
      take(rest.toString('utf8', 6, 6 + client), rest.subarray(6 + client, wanted));
    }
    have = rest.length;
    chunks = have === 0 ? [] : [rest];
  });
}
