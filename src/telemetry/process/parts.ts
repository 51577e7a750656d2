/**
 * The parts of the telemetry process. Each answers questions by their names, which begin with the part's own. A part that cannot open, or
 * fails later, does not stop the others.
 */
import type { PartOptions, Part } from '#src/telemetry/telemetry.ts';
import { createLogs } from '#src/telemetry/logs/logs.ts';
import { createObjects } from '#src/telemetry/objects/objects.ts';
import { createTraces } from '#src/telemetry/traces/traces.ts';
import { packJson } from '../api/pack.ts';
import { createMetricsPart } from './metrics.ts';
import type { ClusterView } from '#src/telemetry/cluster/watch.ts';
import { startCollecting } from './collecting.ts';

export const PARTS: Readonly<Record<string, (options: PartOptions) => Part | Promise<Part>>> = {
  metrics: createMetricsPart,
  logs: createLogs,
  traces: createTraces,
  objects: createObjects,
};

/**
 * The parts of the telemetry process of an agent: they keep and answer what those of a server do, except that servers evaluate PromQL and
 * rules. The code for these would be a large part of the process's memory.
 */
export const AGENT_PARTS: typeof PARTS = { metrics: createAgentMetrics, logs: createLogs, traces: createTraces };

function createAgentMetrics(options: PartOptions): Part {
  const collecting = startCollecting(options);
  return {
    questions: {
      ...collecting.questions,
      'metrics.use': (view) => collecting.use(view as ClusterView),
      /** An agent never leads, so it evaluates no rules. */
      'metrics.groups': () => packJson(undefined),
    },
    close: () => collecting.close(),
  };
}
