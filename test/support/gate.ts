/** Builds a request gate without an audit log, for tests of one route table. */
import { createMetrics } from '#src/base/metrics.ts';
import { createRequestGate, type RequestGate, type RequestGateOptions } from '#src/server/apiserver/gate.ts';

export const gateOf = ({ registry, clock, log }: Pick<RequestGateOptions, 'registry' | 'clock' | 'log'>): RequestGate =>
  createRequestGate({ registry, clock, log, metrics: createMetrics() });
