/**
 * Counts what a Pod's requests cost two real volume processes: their system calls that read or write, and the bytes that
 * these write, as /proc/PID/io reports them. That includes FUSE and the link. A round trip to another thread shows as one
 * write and one read of an eventfd. process/costs.test.ts counts the syncs, and the costs of snapshots.
 */
import { constants, readFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { hasCachedReadsIn } from '#test/support/cached-reads.ts';
import { inWorld, real } from './one-world.ts';

const KIB = 1024;
const MIB = KIB * KIB;
const DEADLINE_MS = 60_000;

interface Costs {
  reads: number;
  writes: number;
  writtenKib: number;
}

function costsSoFar(pid: number): Costs {
  const text = readFileSync(`/proc/${pid}/io`, 'utf8');
  const field = (name: string): number => Number(new RegExp(`^${name}: (\\d+)`, 'm').exec(text)![1]);
  return { reads: field('syscr'), writes: field('syscw'), writtenKib: field('wchar') / KIB };
}

/**
 * Repeats a request until it has kept within the limits of each process, and returns the counts that never did. Heartbeats,
 * new marks and the timers of a busy machine add to single requests, and never take anything away.
 */
async function excessOf(request: () => Promise<unknown>, limits: Map<number, Partial<Costs>>): Promise<object> {
  const left = [...limits].flatMap(([pid, costs], node) =>
    Object.entries(costs).map(([name, limit]) => ({ node, pid, name: name as keyof Costs, limit, lowest: Infinity })),
  );
  const isExceeded = ({ lowest, limit }: (typeof left)[number]): boolean => lowest > limit;
  for (const endMs = performance.now() + DEADLINE_MS; left.some(isExceeded) && performance.now() < endMs;) {
    const before = left.map(({ pid, name }) => costsSoFar(pid)[name]);
    await request();
    for (const [index, one] of left.entries())
      one.lowest = Math.min(one.lowest, Math.round(costsSoFar(one.pid)[one.name] - before[index]!));
  }
  return left.filter(isExceeded);
}

real('the system calls, thread hops and written bytes of each kind of request do not rise', async (t) => {
  await inWorld(t, ['n1', 'n2'], async (node, other) => {
    await node.call('Controller/CreateVolume', { name: 'pvc-a', capacityRange: { requiredBytes: 64 * MIB } });
    const path = await node.publish('pvc-a', { block: {} });
    const device = await open(path, constants.O_RDWR | constants.O_DIRECT);
    // O_DIRECT needs aligned memory, and a resizable buffer begins at a page.
    const memory = Buffer.from(new ArrayBuffer(256 * KIB, { maxByteLength: MIB })).fill('costs');
    const commit = (bytes: number) => async (): Promise<void> => {
      await device.write(memory, 0, bytes, 0);
      await device.datasync();
    };
    const limits = (writer: Partial<Costs>, copy: Partial<Costs>): Map<number, Partial<Costs>> =>
      new Map([
        [node.pid, writer],
        [other.pid, copy],
      ]);
    try {
      // Each copy writes the block, both halves of its checksum and the progress, in one hop. The writer also has two
      // FUSE requests, and one packet in each direction.
      const small = limits({ reads: 4, writes: 8, writtenKib: 9 }, { reads: 2, writes: 6, writtenKib: 4 });
      t.deepEqual(await excessOf(commit(4 * KIB), small), [], '4 KiB written and synced');
      const large = limits({ writtenKib: 515 }, { writtenKib: 259 });
      t.deepEqual(await excessOf(commit(256 * KIB), large), [], '256 KiB written and synced');
      // The request, the block and the response. A hop adds one call of each kind.
      const hops = hasCachedReadsIn(node.directory) ? 0 : 1;
      const read = limits({ reads: 2 + hops, writes: 1 + hops, writtenKib: 4 }, { reads: 0, writes: 0 });
      t.deepEqual(await excessOf(() => device.read(memory, 0, 4 * KIB, 0), read), [], '4 KiB read');
    } finally {
      await device.close();
      await node.withdraw('pvc-a');
    }
  });
});
