/**
 * Measures what the background comparison of volume copies costs PostgreSQL, by alternating runs with and without a
 * comparison pass on the same volume.
 */
import { FIRST_COPY_VERIFY_DELAY_MS } from '#src/volumes/replication/verification.ts';
import { until, type VolumeWorld } from '../volumes/process-world.ts';
import { startDatabase } from './database.ts';
import { cpuSeconds, median, row, titles } from './load.ts';

const ID = 'pvc-compared';
const LOAD = { clients: 4, seconds: 10 };
const PORT = 5440;

interface Turn {
  rate: number;
  /** The CPU time of both volume processes per transaction. */
  processorMicroseconds: number;
}

export async function comparisonRows(world: VolumeWorld, rounds: number): Promise<void> {
  const node = world.nodes[0]!;
  await node.call('Controller/CreateVolume', { name: ID, capacityRange: { requiredBytes: 2 ** 30 } });
  await (await startDatabase(await node.publish(ID), PORT)).stop();
  await node.withdraw(ID);
  const idle: Turn[] = [];
  const comparing: Turn[] = [];
  for (let round = 0; round < rounds; round += 1)
    for (const isComparing of round % 2 === 0 ? [false, true] : [true, false])
      (isComparing ? comparing : idle).push(await measureTurn(world, isComparing));
  titles(['median, and of the ratios in each round', 'no comparison', 'comparison', 'ratio (least to most)']);
  for (const [title, key] of [
    [`pgbench, clients: ${LOAD.clients}, transactions a second`, 'rate'],
    ['µs of the volume processes for a transaction', 'processorMicroseconds'],
  ] as const) {
    const ratios = comparing.map((turn, round) => turn[key] / idle[round]![key]);
    const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
    const medians = [idle, comparing].map((turns) => median(turns.map((turn) => turn[key])).toFixed(0));
    row([title, ...medians, `${median(ratios).toFixed(3)} (${range})`]);
  }
}

/**
 * Measures one run. Each new writer starts a comparison pass after FIRST_COPY_VERIFY_DELAY_MS, unless it has just
 * finished a requested pass. A run without a comparison therefore requests a pass first, and waits for it to end.
 */
async function measureTurn(world: VolumeWorld, isComparing: boolean): Promise<Turn> {
  const node = world.nodes[0]!;
  const place = await node.publish(ID);
  if (!isComparing) {
    const record = world.records.get(ID)!;
    const verifyRequest = (record.verifyRequest ?? 0) + 1;
    world.answer({ change: { id: ID, revision: record.revision, to: { ...record, verifyRequest } } });
    await until('the requested pass', () => world.records.get(ID)!.verified?.request === verifyRequest);
  }
  const database = await startDatabase(place, PORT);
  try {
    await database.rate({ ...LOAD, seconds: FIRST_COPY_VERIFY_DELAY_MS / 1000 });
    const used = (): number => world.nodes.reduce((sum, { pid }) => sum + cpuSeconds(pid), 0);
    const before = used();
    const rate = await database.rate(LOAD);
    return { rate, processorMicroseconds: ((used() - before) * 1e6) / (rate * LOAD.seconds) };
  } finally {
    await database.stop();
    await node.withdraw(ID);
  }
}
