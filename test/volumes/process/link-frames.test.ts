/** Tests of the wire format between volume processes, which must stay readable by earlier releases. */
import test from 'ava';

import {
  decodeMessageFromVolumeCopy,
  decodeMessageToVolumeCopy,
  encodeMessageFromVolumeCopy,
  encodeMessageToVolumeCopy,
} from '#src/volumes/process/links/link-frames.ts';
import type { MessageFromVolumeCopy, MessageToVolumeCopy } from '#src/volumes/replication/messages.ts';

/** Joins the parts of a frame and strips its length prefix. */
const frameOf = (parts: Uint8Array[]): Buffer => Buffer.concat(parts).subarray(4);
const SESSION = { generation: 3, session: 7 };
const WELCOME = {
  type: 'welcome',
  session: 7,
  syncedMark: 5,
  busyMs: 0,
  lost: true,
  marks: Float64Array.of(4, 0),
} as const;
const PROOF = { acknowledged: 9, flushGeneration: 3, flushId: 8, isMoved: true, isRebooted: false };

const TO_COPY: [kind: number, MessageToVolumeCopy][] = [
  [0, { type: 'hello', ...SESSION, wantsProof: true }],
  [5, { type: 'settle', ...SESSION, id: 1, syncedMark: 5, hot: 0 }],
  [8, { type: 'settle', ...SESSION, id: 1, syncedMark: 5, hot: 0, floor: 4 }],
  [9, { type: 'legacyChecksums', ...SESSION, id: 1, at: 0, length: 4096, isQuick: true }],
  [10, { type: 'checksums', ...SESSION, id: 1, at: 0, length: 4096, isQuick: true }],
  [11, { type: 'adopt', ...SESSION, id: 1, at: 0, length: 4096, data: Buffer.of(1) }],
];
for (const [kind, message] of TO_COPY)
  test(`a volume writer's ${message.type} message is encoded as frame kind ${kind} and decoded again`, (t) => {
    const frame = frameOf(encodeMessageToVolumeCopy('pvc-1', message));
    t.is(frame[0], kind);
    t.like(decodeMessageToVolumeCopy(frame), { volume: 'pvc-1', message });
  });

const FROM_COPY: [kind: number, MessageFromVolumeCopy][] = [
  [0, WELCOME],
  [1, { type: 'refused', generation: 3 }],
  [3, { type: 'done', session: 7, id: 1, isUnverified: true }],
  [6, { type: 'refused', ...SESSION }],
  [7, { ...WELCOME, ...PROOF }],
  [8, { ...WELCOME, ...PROOF, floor: 4, hasBlockChecksums: true }],
];
for (const [kind, message] of FROM_COPY)
  test(`a volume copy's ${message.type} message is encoded as frame kind ${kind} and decoded again`, (t) => {
    const frame = frameOf(encodeMessageFromVolumeCopy('pvc-1', message));
    t.is(frame[0], kind);
    t.like(decodeMessageFromVolumeCopy(frame), { volume: 'pvc-1', message });
  });
