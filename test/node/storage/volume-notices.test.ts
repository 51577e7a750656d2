/** Tests that the leader's findings about replicated volumes are reported on claims, nodes and snapshots. */
import test from 'ava';
import type { Client } from '#src/client/client.ts';
import { createVolumeEventReporter } from '#src/node/storage/volume-notices.ts';
import type { VolumeView } from '#src/volumes/record.ts';
import { byHand } from '../../support/hand-clock.ts';

const VIEW: VolumeView = {
  id: 'pvc-1',
  claim: 'shop/db',
  bytes: 1,
  wanted: 1,
  generation: 1,
  loss: '',
  copies: [{ node: 'n1', state: 'whole', isThere: true }],
  setAside: [{ node: 'n2', name: 'x', writtenAt: '', usedBytes: 0 }],
  lostSnapshots: ['monday'],
};

test('a lost volume snapshot is marked not ready, and Events about set-aside and last remaining volume copies are repeated periodically', async (t) => {
  const { clock, move } = byHand();
  const items = ['monday', 'friday'].map((name) => ({
    metadata: { name },
    spec: { driver: 'replicated.kontiki' },
    status: { snapshotHandle: `pvc-1@${name}`, readyToUse: true },
  }));
  const client = {
    list: () => Promise.resolve({ items }),
    patch: (_kind: unknown, name: string, { body }: { body: { status: object } }) =>
      Promise.resolve(Object.assign(items.find(({ metadata }) => metadata.name === name)!.status, body.status)),
  } as unknown as Client;
  const told: string[] = [];
  const notices = createVolumeEventReporter({
    client,
    clock,
    events: { record: ({ kind }, { reason }) => void told.push(`${kind} ${reason}`) },
    claimOf: () => ({ metadata: { name: 'db' } }),
    nodeOf: (name) => ({ metadata: { name }, spec: { unschedulable: true } }),
  });
  const all = ['PersistentVolumeClaim CopySetAside', 'PersistentVolumeClaim LastCopy', 'Node LastCopy'];
  for (const [afterMs, wanted] of [
    [0, all],
    [10_000, []],
    [600_000, all],
  ] as const) {
    move(afterMs);
    await notices.report([VIEW]);
    t.deepEqual(told.splice(0), [...wanted]);
  }
  t.deepEqual(
    items.map(({ status }) => status.readyToUse),
    [false, true],
  );
});

test('the repair of a damaged copy is an Event of its claim for an hour', async (t) => {
  const { clock, move } = byHand();
  const messages: string[] = [];
  const notices = createVolumeEventReporter({
    client: {} as Client,
    clock,
    events: { record: (_subject, { reason, message }) => void messages.push(`${reason}: ${message}`) },
    claimOf: () => ({ metadata: { name: 'db' } }),
    nodeOf: () => undefined,
  });
  const damage = { damagedBlocks: 0, repairedBlocks: 4, repairedAtMs: [clock.wallMs()] };
  const view = { ...VIEW, setAside: [], lostSnapshots: [], copies: [{ ...VIEW.copies[0]!, damage }] };
  for (const afterMs of [0, 3_600_000]) {
    move(afterMs);
    await notices.report([view]);
  }
  t.deepEqual(messages, [
    'CopyRepaired: damaged blocks of shop/db on n1 were rewritten (4 so far): check the disk of n1',
  ]);
});
