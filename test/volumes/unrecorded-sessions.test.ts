/** Tests that a shared volume's file server tells its volume process when it cannot record its sessions. */
import test from 'ava';
import { FILE_SERVER_FRAME_SESSIONS } from '#src/volumes/shared/home-channel.ts';
import { runSharedVolumeFileServer } from '#src/volumes/shared/home-server.ts';
import type { FileServerFiles } from '#src/volumes/shared/ports.ts';
import { byHand } from '../support/hand-clock.ts';

test('a failure to record the sessions is reported once, and so is its end', (t) => {
  const { clock, move } = byHand();
  let failure: string | undefined = 'the volume is full';
  const files: Partial<FileServerFiles> = { hasSessions: false, noteSessions: () => failure };
  const reports: string[] = [];
  const write = (_head: Uint8Array, frame: Uint8Array): void => {
    if (frame[0] === FILE_SERVER_FRAME_SESSIONS) reports.push(Buffer.from(frame).toString('utf8', 1));
  };
  runSharedVolumeFileServer(
    { path: '', mounted: 'm', hasGrace: false, node: 'a', isUsedHere: false },
    { clock, files: files as FileServerFiles, pipe: { write, read: () => undefined } },
  );
  move(5000);
  failure = undefined;
  move(5000);
  t.deepEqual(reports, ['the volume is full', '']);
});
