import test from 'ava';
import type { DeviceFault } from '#src/base/pod-faults.ts';
import { type FaultyVolume, makeDeviceFaulty } from '#src/volumes/process/devices/faulty-device.ts';
import { byHand } from '#test/support/hand-clock.ts';

const BLOCK = 4096;

/** A device under a fault. `seen` lists what reaches the writer, and what the kernel is told. */
function deviceUnder(kind: DeviceFault['kind'], seed = 1, share = 1) {
  const { clock, move } = byHand();
  const seen: string[] = [];
  const stored = new Map<number, number>();
  const passed = (name: string) => (request: number) => void seen.push(`${name} ${request} passed`);
  const volume: FaultyVolume = {
    requests: { write: passed('write'), read: passed('read'), discard: passed('discard'), flush: passed('flush') },
    file: {
      answer: (request) => void seen.push(`${request} answered`),
      fail: (request) => void seen.push(`${request} failed`),
      free: () => undefined,
    },
    write: (at, data) => Promise.resolve(void stored.set(at / BLOCK, data[0]!)),
    flush: () => Promise.resolve(),
  };
  const healthy = { ...volume.requests };
  const device = makeDeviceFaulty(volume, { id: 'f', kind, volumes: [], forMs: 0, byMs: 100, seed, share }, clock);
  return { requests: volume.requests, healthy, device, seen, stored, move };
}

test('after a power cut no flush or read ever succeeds, and nothing is passed on', async (t) => {
  const { requests, device, seen } = deviceUnder('power');
  requests.write(2, 0, new Uint8Array(BLOCK));
  requests.flush(4);
  requests.read(6, 0, BLOCK);
  t.deepEqual(seen, ['2 answered']);
  await device.end();
  requests.flush(8);
  t.deepEqual(seen, ['2 answered', '4 failed', '6 failed', '8 failed']);
});

test('a power cut keeps whole blocks as its seed decides: all, none or some', async (t) => {
  async function keptWith(seed: number): Promise<string> {
    const { requests, device, stored } = deviceUnder('power', seed);
    const data = Buffer.alloc(8 * BLOCK, 7);
    requests.write(2, BLOCK, data);
    // The kernel's buffer is reused once the write has been answered.
    data.fill(0);
    const { keptBlocks, lostBlocks } = await device.end();
    t.deepEqual([keptBlocks, lostBlocks], [stored.size, 8 - stored.size]);
    t.true([...stored.values()].every((byte) => byte === 7));
    return [...stored.keys()].join('');
  }
  const outcomes = await Promise.all(Array.from({ length: 40 }, (_, seed) => keptWith(seed)));
  t.true(outcomes.includes('') && outcomes.includes('12345678') && new Set(outcomes).size > 10, outcomes.join());
  t.is(await keptWith(5), outcomes[5]!);
});

test('a slow disk passes each request on once, late or at the end of the fault, and is then out of the way', async (t) => {
  const { requests, healthy, device, seen, move } = deviceUnder('slow-disk');
  requests.flush(2);
  move(99);
  requests.read(4, 0, BLOCK);
  t.deepEqual(seen, []);
  move(1);
  t.like(await device.end(), { requests: 2 });
  move(1000);
  t.deepEqual(seen, ['flush 2 passed', 'read 4 passed']);
  t.deepEqual(requests, healthy);
});

test('a disk with errors fails requests without passing them on', async (t) => {
  const { requests, healthy, device, seen } = deviceUnder('disk-errors');
  requests.write(2, 0, new Uint8Array(BLOCK));
  t.like(await device.end(), { requests: 1 });
  t.deepEqual(seen, ['2 failed']);
  t.deepEqual(requests, healthy);
});

test('a disk that fails a share of the requests passes the others on', async (t) => {
  const { requests, device, seen } = deviceUnder('disk-errors', 1, 0.1);
  for (let request = 0; request < 1000; request += 1) requests.flush(request);
  const failed = seen.filter((line) => line.endsWith('failed')).length;
  t.true(seen.length === 1000 && failed > 70 && failed < 130, `${failed} of ${seen.length} failed`);
  t.like(await device.end(), { requests: failed });
});
