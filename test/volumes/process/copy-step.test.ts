/** Tests of the step in which a copy writes, syncs and stores its progress, with a disk whose calls the test finishes. */
import test from 'ava';
import type { SystemError, VolumeDisk, VolumeFileCall } from '#src/base/ports/volume-disk.ts';
import { CopyStep } from '#src/volumes/process/copies/copy-step.ts';
import { VolumeCopyProtocol } from '#src/volumes/replication/copy.ts';
import type { MessageToVolumeCopy } from '#src/volumes/replication/messages.ts';

test('a failed part of a step is not repeated, the later parts go on, and the progress is not stored', (t) => {
  const started: { names: unknown[]; done: (error: SystemError | null, finished: number) => void }[] = [];
  const disk: Pick<VolumeDisk, 'write'> = { write: (names, done) => void started.push({ names: [...names], done }) };
  const callOf = (name: string): VolumeFileCall => name as never;
  const outcomes: string[] = [];
  const step = new CopyStep(disk);
  for (const name of ['a', 'b', 'c'])
    step.add([callOf(`${name}1`), callOf(`${name}2`)], (error) => outcomes.push(`${name} ${error?.message ?? 'ok'}`));
  step.begin(callOf('progress'), (report, hasLast) => {
    report();
    outcomes.push(`progress ${hasLast}`);
  });
  started[0]!.done(new Error('EIO'), 3);
  started[1]!.done(null, 2);
  t.deepEqual(
    started.map(({ names }) => names.join()),
    ['a1,a2,b1,b2,c1,c2,progress', 'c1,c2'],
  );
  t.deepEqual(outcomes, ['a ok', 'b EIO', 'progress false', 'c ok']);
});

/** Returns a copy that has a session, and whose only region has the current mark. */
function connectedCopy() {
  const head = { generation: 1, syncedMark: 1, bootId: 'boot', writers: [] };
  const copy = new VolumeCopyProtocol({
    stored: { head, marks: Float64Array.of(2) },
    regions: 1,
    bootId: 'boot',
    nowMs: 0,
  });
  /** Returns the ids of the disk operations that the message starts. */
  const send = (message: object): number[] => {
    copy.receive('w', { generation: 1, session: 1, ...message } as MessageToVolumeCopy, 0);
    return copy.take().work.map(({ id }) => id);
  };
  copy.finished(send({ type: 'hello' })[0]!, {}, 0);
  copy.take();
  const write = (id: number): number =>
    send({ type: 'write', id, mark: 2, at: id, length: 1, data: Uint8Array.of(1), mayWait: true })[0]!;
  return { copy, send, write };
}

test('a sync joins the writes of a step only if its flush waits for no other write', (t) => {
  const { copy, send, write } = connectedCopy();
  const writes = [write(1), write(2)];
  t.deepEqual(send({ type: 'flush', id: 3 }), []);
  write(4);
  send({ type: 'flush', id: 5 });
  t.is(copy.syncAfter(writes.slice(1)), undefined);
  const ids = [...writes, copy.syncAfter(writes)!];
  const progress = copy.progressAfter(ids);
  t.like(progress, { acknowledged: 3, flushId: 3 });
  for (const id of ids) copy.finished(id, {}, 0);
  const out = copy.take();
  t.deepEqual(out.progress, progress);
  t.deepEqual(
    out.messages.map(({ message }) => 'id' in message && message.id),
    [1, 2, 3],
  );
});

test('a handshake waits for a step that stores the progress, and reports what that step has stored', (t) => {
  const { copy, send } = connectedCopy();
  const [sync] = send({ type: 'flush', id: 7 });
  t.like(copy.progressAfter([sync!]), { acknowledged: 1, flushId: 7 });
  t.deepEqual(send({ type: 'hello', session: 2, wantsProof: true }), []);
  copy.finished(sync!, {}, 0);
  copy.finished(copy.take().work[0]!.id, {}, 0);
  t.like(copy.take().messages, [{ message: { type: 'welcome', acknowledged: 1, flushId: 7 } }]);
});

test('the response to a write may wait, unless a heartbeat has followed the write', (t) => {
  const { copy, send, write } = connectedCopy();
  const before = write(1);
  send({ type: 'beat', sentMs: 0 });
  for (const id of [before, write(2)]) copy.finished(id, {}, 0);
  t.deepEqual(
    copy.take().messages.map(({ message }) => 'mayWait' in message),
    [false, true],
  );
});
