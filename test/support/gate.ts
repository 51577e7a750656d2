/** Builds a request gate without an audit log, for tests of one route table. */
import { createMetrics } from '#src/base/metrics.ts';
import { type ApiRequestGate, createApiRequestGate } from '#src/server/apiserver/gate.ts';
import type { ApiRequestGateOptions } from '#src/server/apiserver/gate/context.ts';

export const gateOf = ({
  registry,
  clock,
  log,
}: Pick<ApiRequestGateOptions, 'registry' | 'clock' | 'log'>): ApiRequestGate =>
  createApiRequestGate({ registry, clock, log, metrics: createMetrics() });
