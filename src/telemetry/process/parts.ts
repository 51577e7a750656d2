/**
 * The subsystems of the telemetry process. Each handles the requests whose names start with its own name. A subsystem
 * that fails to open, or fails later, does not stop the others.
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
 * The subsystems of an agent's telemetry process. They store and serve the same data as a server's, except that only
 * servers evaluate PromQL and rules. That code would take a large part of the process's memory.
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
