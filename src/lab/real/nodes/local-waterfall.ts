/**
 * Collects the timed steps that real nodes have recorded for a waterfall, the latency breakdown of a Pod's start or a
 * rollout.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { STEP_FLUSH_MS, takeRecordedSteps } from '#src/host/step-file.ts';
import type { LabVariant } from '#src/lab/measurement/experiment.ts';
import type { WaterfallMeasures, WaterfallMeter } from '#src/lab/simulated/waterfall-meter.ts';
import type { LocalLabCluster } from './local-cluster.ts';

export async function measureLocalWaterfalls(
  { layout, shape }: LocalLabCluster,
  meter: WaterfallMeter,
  variant: LabVariant,
): Promise<WaterfallMeasures> {
  await sleep(2 * STEP_FLUSH_MS);
  for (const { name } of shape.nodes) for (const step of takeRecordedSteps(layout.data(name))) meter.record(step);
  return meter.measures(variant);
}
