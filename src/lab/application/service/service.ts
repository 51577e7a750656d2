/**
 * An availability test of an HTTP service. Its "visitors" are a load generator that sends requests at a fixed rate, and
 * its goal sets their success rate and latency. This file has the field `visitors` of an experiment, and its part of
 * `expect`. Pure.
 * Read next: visitors.ts (their part in a run), costs.ts (judges each fault),
 * src/lab/real/application/load-generator.js.
 */
import type { YamlField } from '../../fields.ts';

export const VISITOR_DEFAULTS = { rate: 20, successPercent: 99, timeoutMs: 2000 };
/** What a run tries next if the file has no rate, and the service does not keep up on this machine. */
const LOWER_RATES = [5, 2];
export const VISITOR_RATE_MAX = 1000;
/** If one of two Pods is down, this many requests in a row meet it once in a million times. */
const OUTAGE = { ms: 1000, requests: 20 };
const PERCENTILES = ['p50', 'p75', 'p90', 'p95', 'p99', 'p99.9', 'p100'] as const;
const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS'];

export interface VisitorsSpec {
  url: string;
  /** Requests a second. */
  rate: number;
  /** The rates to fall back to. There is none if the file has a rate. */
  lowerRates: number[];
  timeoutMs: number;
  connections: 'both' | 'new' | 'kept';
  method: string;
  headers: Record<string, string>;
  body: string;
  /** The codes of a success. If there is none, those below 400. */
  statuses: number[];
  /** A text that a successful answer has. */
  contains: string;
  goal: ServiceGoal;
}

/** It must hold for each fault. */
export interface ServiceGoal {
  successPercent: number;
  /** An answer that takes longer has failed. */
  timeoutMs: number;
  latencies: { percentile: number; ms: number }[];
  /** Set unless the file names a share of successes. Then an accident has a goal of its own instead (accidents.ts). */
  accidents?: { outageMs: number };
}

type GoalFields = Record<'success' | 'latency', YamlField>;

/** If `hasOutageGoal`, the file limits outages itself. */
export function readVisitorsSpec(
  field: YamlField,
  { hasOutageGoal, ...goalFields }: GoalFields & { hasOutageGoal: boolean },
): VisitorsSpec | undefined {
  const goal = readGoal(goalFields);
  if (!field.isGiven) {
    for (const one of Object.values(goalFields))
      if (one.isGiven) one.refuse("is about requests; add a URL, as in 'visitors: http://web/'");
    return undefined;
  }
  const names = ['url', 'rate', 'timeout', 'connections', 'method', 'headers', 'body', 'status', 'contains'] as const;
  const fields = field.isMap ? field.fields(names) : { ...field.absentFields(names), url: field };
  const url = fields.url.text('');
  if (!isHttpUrl(url))
    fields.url.fail(`is ${url === '' ? 'missing' : `'${url}'`}; it must name a Service, as http://web:8080/ does`);
  const slowestMs = Math.max(0, ...goal.latencies.map(({ ms }) => ms));
  const timeoutMs = fields.timeout.duration(Math.max(VISITOR_DEFAULTS.timeoutMs, 2 * slowestMs), {
    minMs: 100,
    maxMs: 60_000,
  });
  if (timeoutMs <= slowestMs)
    fields.timeout.fail(`is ${fields.timeout.told}, so no request could miss expect.latency; make it longer than that`);
  const rate = fields.rate.number(VISITOR_DEFAULTS.rate, { min: 1, max: VISITOR_RATE_MAX });
  const outageMs = hasOutageGoal ? Infinity : shortestOutageMsAt(rate);
  const body = fields.body.text('');
  return {
    url,
    rate,
    lowerRates: fields.rate.isGiven ? [] : LOWER_RATES,
    timeoutMs,
    connections: fields.connections.choice(['both', 'new', 'kept'], 'both'),
    method: fields.method.choice(METHODS, fields.body.isGiven ? 'POST' : 'GET'),
    headers: { ...(body !== '' && { 'content-type': contentTypeOf(body) }), ...readHeaders(fields.headers) },
    body,
    statuses: fields.status.items().map((one) => one.number(200, { min: 200, max: 599, whole: true })),
    contains: fields.contains.text(''),
    goal: { ...goal, timeoutMs, ...(!goalFields.success.isGiven && { accidents: { outageMs } }) },
  };
}

/** How long all requests must fail to show that the service is down, and not just one of its Pods. */
export const shortestOutageMsAt = (rate: number): number => Math.max(OUTAGE.ms, (1000 * OUTAGE.requests) / rate);

export const isHttpUrl = (text: string): boolean => /^https?:\/\//.test(text) && URL.canParse(text);

function contentTypeOf(body: string): string {
  if (/^\s*[{[]/.test(body)) return 'application/json';
  if (/^\s*</.test(body)) return 'application/xml';
  return /^[^\s=&]+=\S*$/.test(body) ? 'application/x-www-form-urlencoded' : 'text/plain';
}

function readHeaders(field: YamlField): Record<string, string> {
  for (const [name, value] of field.entries())
    if (!/^[\w.-]+$/.test(name) || !/^[\t -~]*$/.test(value.text('')))
      value.refuse("must be a header with one line of ASCII, such as 'Accept: text/html'");
  return Object.fromEntries([...field.entries()].map(([name, value]) => [name.toLowerCase(), value.text('')]));
}

function readGoal({ success, latency }: GoalFields): Omit<ServiceGoal, 'timeoutMs'> {
  const successPercent = Number(/^(\d+(\.\d+)?) ?%$/.exec(success.text(`${VISITOR_DEFAULTS.successPercent}%`))?.[1]);
  if (!(successPercent <= 100)) success.fail(`is ${success.told}; it must be a share from 0% to 100%, such as 99.5%`);
  const latencies = Object.entries(latency.isMap ? latency.fields(PERCENTILES) : { p99: latency })
    .filter(([, one]) => one.isGiven)
    .map(([name, one]) => ({ percentile: Number(name.slice(1)), ms: one.duration(1, { minMs: 1, maxMs: 30_000 }) }));
  return { successPercent, latencies };
}
