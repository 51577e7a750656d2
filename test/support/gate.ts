/** Builds a request gate without an audit log, for tests of one route table. */
import { createMetrics } from '#src/base/metrics.ts';
import { createGate, type Gate, type GateOptions } from '#src/server/apiserver/gate.ts';

export const gateOf = ({ registry, clock, log }: Pick<GateOptions, 'registry' | 'clock' | 'log'>): Gate =>
  createGate({ registry, clock, log, metrics: createMetrics() });
