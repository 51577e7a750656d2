/** Forwards the frames of another cluster's link through a stream, from the node that accepted it to the leader. */
import { errorMessageOf } from '#src/base/errors.ts';
import { encodeLengthPrefixedFrame, LengthPrefixedFrameReader } from '#src/base/length-frames.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import type { LinkKind, TransportLink } from '#src/base/ports/transport.ts';
import { WIRE_FRAME_BYTES_MAX } from '#src/consensus/wire/frames.ts';

/**
 * The limit on bytes buffered for a peer that does not read. The limit is safe because Raft retransmits, and streams
 * have their own flow control.
 */
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
const DRAIN_ABOVE_BYTES = 1024 * 1024;

/** The first message of the stream. */
export interface ForwardedLinkHeader {
  kind: LinkKind;
  serverName: string;
  /** The dialling side's HOST:PORT, as seen by the node that accepted the link. */
  address: string;
}

/** Copies frames in both directions between a link and a stream, until one of them closes. */
export function forwardLinkOverStream(link: TransportLink, stream: ByteStream): void {
  const onward = linkFromStream(stream, link.peer.address);
  link.onFrame((frame) => onward.send(frame));
  onward.onFrame((frame) => link.send(frame));
  link.onClose((reason) => onward.close(reason));
  onward.onClose((reason) => link.close(reason));
}

/** Wraps a byte stream as a link. */
export function linkFromStream(stream: ByteStream, address: string): TransportLink {
  const reader = new LengthPrefixedFrameReader(WIRE_FRAME_BYTES_MAX);
  let handleFrame: ((frame: Uint8Array) => void) | undefined;
  let handleClose: ((reason: string) => void) | undefined;
  let handleDrain: (() => void) | undefined;
  let closedWith: string | undefined;
  let waiting = 0;
  let wasFull = false;
  let writing: Promise<void> = Promise.resolve();

  function end(reason: string): void {
    if (closedWith !== undefined) return;
    closedWith = reason;
    stream.cancel(reason);
    handleClose?.(reason);
  }
  async function read(): Promise<void> {
    try {
      for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read())
        for (const frame of reader.push(chunk)) handleFrame?.(frame);
      end('the other side has ended the link');
    } catch (error) {
      end(errorMessageOf(error));
    }
  }
  async function write(frame: Uint8Array): Promise<void> {
    await stream.write(frame);
    waiting -= frame.length;
    if (!wasFull || waiting > 0) return;
    wasFull = false;
    handleDrain?.();
  }

  return {
    peer: { commonName: '', organizations: [], address },
    send(frame) {
      if (closedWith !== undefined) return;
      const bytes = encodeLengthPrefixedFrame(frame);
      waiting += bytes.length;
      wasFull ||= waiting > DRAIN_ABOVE_BYTES;
      if (waiting > WAITING_BYTES_MAX) end('the other side takes no more');
      else writing = writing.then(() => write(bytes)).catch((error: unknown) => end(errorMessageOf(error)));
    },
    bufferedBytes: () => waiting,
    onFrame(handle) {
      const isFirst = handleFrame === undefined;
      handleFrame = handle;
      if (isFirst) void read();
    },
    onClose(handle) {
      handleClose = handle;
      if (closedWith !== undefined) handle(closedWith);
    },
    onDrain(handle) {
      handleDrain = handle;
    },
    close: end,
  };
}
