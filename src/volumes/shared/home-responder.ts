/**
 * Sends a file server's responses. It keeps those that a retry needs, and grants the leases that let a machine cache them.
 * Pure.
 */
import { assert } from '#src/base/errors.ts';
import type { FileLeaseTable } from './leases.ts';
import { filesFoundInResponse, fuseResponseForRetry, isNonIdempotentFuseOp } from './operations.ts';
import type { FileServerFiles } from './ports.ts';
import {
  batchSharedVolumeFrames,
  decodeInodeNumbers,
  encodeFuseResponse,
  encodeInodeNumbers,
  encodeSharedVolumeFrame,
  FUSE_ATTR_BYTES,
  FUSE_ENTRY_BYTES,
  FUSE_OP,
  type FuseRequest,
  NAME_CHANGING_OPCODES,
  OPEN_FLAG,
  SHARED_VOLUME_FRAME,
  WRITE_DELEGATION_FLAG_OFFSET,
} from './protocol.ts';
import type { SharedVolumeClientSession } from './session.ts';

/** The response to an executed request. */
export interface RequestOutcome {
  answer: Buffer;
  changed: readonly bigint[];
  /** True if the files may have changed again or may still change, so that the response must not be cached. */
  isOutdated: boolean;
}

const EMPTY = Buffer.alloc(0);
const NO_ATTRIBUTES = Buffer.alloc(FUSE_ATTR_BYTES);

interface Parts {
  files: Pick<FileServerFiles, 'attributes'>;
  sessions: ReadonlyMap<string, SharedVolumeClientSession>;
  leases: FileLeaseTable;
  send(client: string, frame: Buffer): void;
}

export class FileServerResponder {
  readonly #parts: Parts;
  /** The responses to one machine, batched while a batch of its frames is read. */
  #answers: { client: string; frames: Buffer[] } | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  send(client: string, bytes: Buffer): void {
    if (this.#answers?.client === client) this.#answers.frames.push(bytes);
    else this.#parts.send(client, bytes);
  }

  /** Runs `work`, and sends what it has for this machine as one frame. */
  batch(client: string, work: () => void): void {
    const frames: Buffer[] = [];
    this.#answers = { client, frames };
    work();
    this.#answers = undefined;
    if (frames.length > 0) this.#parts.send(client, batchSharedVolumeFrames(frames));
  }

  /** Sends a response. `isKnown` means that it may be cached until it is recalled. */
  answer(
    session: SharedVolumeClientSession,
    { operation, unique }: FuseRequest,
    errno: number,
    body?: Buffer,
    isKnown = false,
  ): void {
    assert(
      this.#parts.sessions.get(session.client) === session,
      'a response is for a mount of % that has ended',
      session.client,
    );
    const answer = encodeFuseResponse(unique, errno, body);
    if (session.running.size > 0) session.running.delete(unique);
    if (isNonIdempotentFuseOp(operation))
      session.keepAnswer(unique, operation, fuseResponseForRetry(operation, answer));
    this.send(
      session.client,
      encodeSharedVolumeFrame(isKnown ? SHARED_VOLUME_FRAME.KNOWN : SHARED_VOLUME_FRAME.ANSWER, answer),
    );
    if (isKnown) this.#parts.leases.shrink();
  }

  /**
   * Responds, and grants leases to a machine that caches responses. Its kernel requests a folder's attributes after
   * each change there, so they are included.
   */
  answerAndLease(
    session: SharedVolumeClientSession,
    request: FuseRequest,
    { answer, changed, isOutdated }: RequestOutcome,
  ): void {
    if (!session.remembers) return this.answer(session, request, 0, answer);
    const { client } = session;
    const { operation, node, body } = request;
    const { files, leases } = this.#parts;
    const grant = (nodes: readonly bigint[]): boolean => !isOutdated && leases.grant(client, nodes);
    const attributes = (): Buffer => (isOutdated ? NO_ATTRIBUTES : files.attributes(node));
    const folder = NAME_CHANGING_OPCODES.has(operation) ? attributes() : EMPTY;
    switch (operation) {
      case FUSE_OP.GETATTR:
      case FUSE_OP.SETATTR:
        this.answer(session, request, 0, answer, grant([node]));
        return;
      case FUSE_OP.WRITE:
        this.answer(session, request, 0, Buffer.concat([answer, attributes()]), grant([node]));
        return;
      case FUSE_OP.OPEN:
      case FUSE_OP.CREATE: {
        const file = operation === FUSE_OP.OPEN ? node : answer.readBigUInt64LE(0);
        const knowsFile = grant([file]);
        const isKnown = knowsFile && (operation === FUSE_OP.OPEN || grant([node]));
        const isWritten = (body.readUInt32LE(0) & OPEN_FLAG.ACCMODE) !== 0;
        if (knowsFile && isWritten && leases.leaveAlone(client, file))
          answer.writeUInt32LE(1, (operation === FUSE_OP.OPEN ? 0 : FUSE_ENTRY_BYTES) + WRITE_DELEGATION_FLAG_OFFSET);
        this.answer(session, request, 0, Buffer.concat([answer, folder]), isKnown);
        return;
      }
      case FUSE_OP.BRING:
        this.answer(session, request, 0, answer, grant(decodeInodeNumbers(body)));
        return;
      case FUSE_OP.UNLINK:
      case FUSE_OP.RMDIR:
      case FUSE_OP.RENAME:
      case FUSE_OP.RENAME2:
        // The response includes the files that had the affected names, because the machine may not know them.
        this.answer(session, request, 0, Buffer.concat([folder, encodeInodeNumbers(changed.slice(1))]), grant([node]));
        return;
      default: {
        const found = filesFoundInResponse(operation, answer);
        const isKnown = found.length > 0 && grant([node, ...found]);
        this.answer(session, request, 0, Buffer.concat([answer, folder]), isKnown);
      }
    }
  }
}
