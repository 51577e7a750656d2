/** Tests that the help text of a metric is dropped once the metric no longer exists. */
import test from 'ava';
import { MetricMetadataTable } from '#src/telemetry/process/metadata-table.ts';

const IDLE_MS = 1000;

test("after 50,000 short-lived metrics, a new metric still gets its help text, and Kontiki's own and still reported metrics keep their texts", (t) => {
  const table = new MetricMetadataTable({ monotonicMs: () => 0 }, IDLE_MS);
  table.setOwn('own', { help: 'Ours' });
  table.setReported('steady', { help: 'Scraped' });
  for (let at = 0; at < 50_000; at += 1) {
    table.setReported(`gone_${at}`, { help: 'Gone' });
    if (at % 1000 === 0) table.setReported('steady', { type: 'gauge' });
  }
  table.setReported('new', { help: 'New' });
  const all = table.all();
  t.is(all.get('own')?.help, 'Ours');
  t.deepEqual(all.get('steady'), { type: 'gauge', help: 'Scraped', unit: '' });
  t.is(all.get('new')?.help, 'New');
  t.false(all.has('gone_0'));
});

test("a metric's help text that is no longer reported is evicted as other help texts arrive", (t) => {
  let nowMs = 0;
  const table = new MetricMetadataTable({ monotonicMs: () => nowMs }, IDLE_MS);
  for (const name of ['a', 'b', 'c']) {
    table.setReported(name, { help: name });
    nowMs += IDLE_MS;
  }
  t.deepEqual([...table.all().keys()], ['b', 'c']);
});
