/**
 * The subsystems of the telemetry process. Each handles the requests whose names start with its own name. A subsystem
 * that fails to open, or fails later, does not stop the others.
 */
import type { TelemetrySubsystemOptions, TelemetrySubsystem } from '#src/telemetry/telemetry.ts';
import { createLogSubsystem } from '#src/telemetry/logs/logs.ts';
import { createObjectHistorySubsystem } from '#src/telemetry/objects/objects.ts';
import { createTraceSubsystem } from '#src/telemetry/traces/traces.ts';
import { packJson } from '../api/pack.ts';
import { createMetricsSubsystem } from './metrics.ts';
import type { TelemetryClusterView } from '#src/telemetry/cluster/watch.ts';
import { startMetricsCollector } from './collecting.ts';

export const SERVER_TELEMETRY_SUBSYSTEMS: Readonly<
  Record<string, (options: TelemetrySubsystemOptions) => TelemetrySubsystem | Promise<TelemetrySubsystem>>
> = {
  metrics: createMetricsSubsystem,
  logs: createLogSubsystem,
  traces: createTraceSubsystem,
  objects: createObjectHistorySubsystem,
};

/**
 * The subsystems of an agent's telemetry process. They store and serve the same data as a server's, except that only
 * servers evaluate PromQL and rules. That code would take a large part of the process's memory.
 */
export const AGENT_TELEMETRY_SUBSYSTEMS: typeof SERVER_TELEMETRY_SUBSYSTEMS = {
  metrics: createAgentMetrics,
  logs: createLogSubsystem,
  traces: createTraceSubsystem,
};

function createAgentMetrics(options: TelemetrySubsystemOptions): TelemetrySubsystem {
  const collecting = startMetricsCollector(options);
  return {
    questions: {
      ...collecting.questions,
      'metrics.use': (view) => collecting.use(view as TelemetryClusterView),
      /** An agent never leads, so it evaluates no rules. */
      'metrics.groups': () => packJson(undefined),
    },
    close: () => collecting.close(),
  };
}
