/**
 * Tests of the faults that experiments inject into real processes: a fault lasts as long as its lease, and a node
 * without a lease is unaffected.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { withFaultyDisk } from '#src/drivers/experiment/faulty-disk.ts';
import {
  FAULT_LEASES_FILE,
  type InjectedFaultLease,
  InjectedFaultLeases,
  TRIGGERED_FAULTS_FILE,
} from '#src/drivers/experiment/leases.ts';
import { withFaultyLinks } from '#src/drivers/experiment/links.ts';
import type { Transport, TransportLink } from '#src/base/ports/transport.ts';
import { isKontikiError } from '#src/base/errors.ts';

const DEADLINE_MS = 20_000;

async function until(holds: () => boolean): Promise<void> {
  const endMs = performance.now() + DEADLINE_MS;
  while (!holds() && performance.now() < endMs) await new Promise((resolve) => void setTimeout(resolve, 10));
}

function room(t: { teardown: (act: () => void) => void }) {
  const data = mkdtempSync(join(tmpdir(), 'kt-door-'));
  t.teardown(() => rmSync(data, { recursive: true, force: true }));
  const leases = new InjectedFaultLeases(data);
  const give = (lease: Omit<InjectedFaultLease, 'untilMs'>, lastsMs: number): void =>
    writeFileSync(join(data, FAULT_LEASES_FILE), JSON.stringify([{ ...lease, untilMs: Date.now() + lastsMs }]));
  return { data, leases, give };
}

test('a full-disk fault fails writes while its lease lasts, and ends by itself when the lease expires', async (t) => {
  const { data, leases, give } = room(t);
  const disk = withFaultyDisk(createDisk(data), leases);
  const file = await disk.open('log', { create: true });
  await file.write(0, [new Uint8Array(8)]);
  give({ kind: 'full-disk' }, 1500);
  await until(() => leases.find('full-disk') !== undefined);
  const error = await t.throwsAsync(file.write(8, [new Uint8Array(8)]));
  t.true(isKontikiError(error, 'DISK_FULL'));
  await until(() => leases.find('full-disk') === undefined);
  await file.write(8, [new Uint8Array(8)]);
  await file.sync();
  t.is(await file.size(), 16);
  await file.close();
});

test('frames sent over a cut link arrive in order once the cut ends', async (t) => {
  const { leases, give } = room(t);
  const arrived: number[] = [];
  const link = {
    peer: { commonName: 'n2', organizations: [], address: '' },
    send: (frame: Uint8Array) => void arrived.push(frame[0] ?? 0),
    bufferedBytes: () => 0,
    close: () => undefined,
  } as unknown as TransportLink;
  const network = withFaultyLinks({ connect: () => Promise.resolve(link) } as unknown as Transport, leases);
  const options = { address: 'x', kind: 'peer', frameBytesMax: 1, timeoutMs: 1 } as unknown as Parameters<
    Transport['connect']
  >[0];
  const faulty = await network.connect(options);
  faulty.send(new Uint8Array([1]));
  give({ kind: 'mute', to: 'n2' }, 1500);
  await until(() => leases.find('mute', 'n2') !== undefined);
  const frame = new Uint8Array([2]);
  faulty.send(frame);
  // The sender may reuse the buffer after send returns.
  frame[0] = 9;
  t.deepEqual(arrived, [1]);
  t.is(leases.find('mute', 'n3'), undefined);
  t.true(isKontikiError(await t.throwsAsync(network.connect(options)), 'NETWORK_UNREACHABLE'));
  faulty.send(new Uint8Array([3]));
  await until(() => arrived.length === 3);
  t.deepEqual(arrived, [1, 2, 3]);
});

test('a node records each injected fault that affected it exactly once', async (t) => {
  const { data, leases, give } = room(t);
  give({ kind: 'full-disk', id: 7 }, 60_000);
  await until(() => leases.find('full-disk') !== undefined);
  leases.find('full-disk');
  t.is(leases.find('slow-disk'), undefined);
  t.is(readFileSync(join(data, TRIGGERED_FAULTS_FILE), 'utf8'), '7\n');
});
