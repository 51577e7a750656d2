/** Creates a sender for each destination of the settings. */
import { lookup as lookupByHost, type LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import { messageOf } from '#src/base/fault.ts';
import type { History } from '../store/history.ts';
import { nameOf, revealed, type Secrets, type SendSettings } from '../settings.ts';
import { PORT_DEFAULT, toFluentd } from './fluentd.ts';
import { toOtlp } from './otlp.ts';
import {
  outcomeOf,
  post,
  comesAgain,
  nanosOf,
  textOf,
  idOf,
  recordOf,
  type Destination,
  type Target,
  type Outcome,
  type Posted,
  type SentLine,
} from './outcome.ts';
import { createSender, type Sender } from './sender.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

const WRONG_DESTINATION: ProblemKind = {
  part: 'log-forwarding',
  effect: 'No log lines are forwarded to that destination.',
  remedy: "Correct them with 'kubectl edit settings cluster'.",
  afterMs: 0,
};

/**
 * A Service, such as `loki.monitoring.svc` or `loki.monitoring.svc.cluster.local`. The DNS of the machine, which this process asks, does
 * not know it.
 */
const SERVICE = /^([^.]+)\.([^.]+)\.svc(\..+)?$/;

export interface SendingOptions {
  history: History;
  nodeName: string;
  clock: Clock;
  log: Log;
  /** Finds the address of a Service; undefined when there is none. */
  addressOf: (service: { namespace: string; name: string }) => Promise<string | undefined>;
}

/** Creates the senders. A destination with invalid settings is reported and left out. */
export function createSenders(
  wanted: readonly SendSettings[],
  secrets: Secrets,
  options: SendingOptions,
): Map<string, Sender> {
  const { history, log } = options;
  const lookup = lookupWith(options.addressOf);
  log.problems.ended(WRONG_DESTINATION);
  const senders = new Map<string, Sender>();
  for (const one of wanted) {
    const name = nameOf(one);
    try {
      const namespaces = one.namespaces && new Set(one.namespaces);
      const sender = createSender({
        ...options,
        name,
        destination: destinationOf(one, secrets, lookup),
        isSought: ({ namespace }) => namespaces?.has(namespace) !== false,
      });
      senders.set(name, sender);
    } catch (error) {
      log.problems.failed(WRONG_DESTINATION, messageOf(error), name);
      log.error('lines are not sent there', { to: name, why: messageOf(error) });
    }
  }
  forgetOthers(history, wanted.map(nameOf));
  return senders;
}

function destinationOf(one: SendSettings, secrets: Secrets, lookup: LookupFunction): Destination {
  const headers = Object.fromEntries(
    Object.entries(one.headers ?? {}).map(([name, value]) => [name, revealed(value, secrets)]),
  );
  const ca = one.ca === undefined ? undefined : revealed(one.ca, secrets);
  const target = (url: string): Target => ({ url, headers, lookup, ca });
  if ('elasticsearch' in one) return toElasticsearch(target(one.elasticsearch), one.index);
  if ('loki' in one) return toLoki(target(one.loki));
  if ('otlp' in one) return toOtlp(target(one.otlp));
  const [protocol, host = '', port] = one.forward.split(/:\/\/|:/);
  return toFluentd({
    ...{
      host,
      lookup,
      port: Number(port ?? PORT_DEFAULT),
      isSecure: protocol === 'tls',
      tag: one.tag ?? 'kontiki',
      ca,
    },
    ...(one.sharedKey === undefined ? {} : { sharedKey: revealed(one.sharedKey, secrets) }),
  });
}

/** Forgets the positions of destinations that are no longer set; one that is set again later begins anew. */
function forgetOthers(history: History, names: readonly string[]): void {
  const segment = history.current();
  const rows = segment.sql('SELECT DISTINCT destination FROM sent').all();
  for (const { destination } of rows)
    if (!names.includes(String(destination)))
      segment.sql('DELETE FROM sent WHERE destination = ?').run(destination ?? '');
}

function lookupWith(addressOf: SendingOptions['addressOf']): LookupFunction {
  return (host, options, done) => {
    const [, name, namespace] = SERVICE.exec(host) ?? [];
    if (name === undefined || namespace === undefined) {
      lookupByHost(host, options, done);
      return;
    }
    addressOf({ namespace, name }).then(
      (address) => {
        if (address === undefined) {
          done(Object.assign(new Error(`there is no Service ${namespace}/${name}`), { code: 'ENOTFOUND' }), '');
          return;
        }
        const found: LookupAddress = { address, family: address.includes(':') ? 6 : 4 };
        if (options.all === true) done(null, [found]);
        else done(null, address, found.family);
      },
      (error: Error) => done(error, ''),
    );
  };
}

/** Loki's operator has blocked these lines: they are not taken, and must not come again. */
const BLOCKED = 260;
const APP_LABELS = ['app.kubernetes.io/name', 'app'];

/** Sends lines to Grafana Loki by `POST /loki/api/v1/push` as JSON. The labels are few, since each new combination costs Loki a stream. */
export function toLoki(target: Target): Destination {
  return {
    send: (lines) =>
      outcomeOf(
        lines,
        () =>
          post(target, '/loki/api/v1/push', {
            type: 'application/json',
            body: JSON.stringify({ streams: streamsOf(lines) }),
          }),
        ({ status, body }) =>
          status === BLOCKED
            ? { state: 'done', refused: { count: lines.length, why: body.trim() } }
            : { state: 'done' },
      ),
    close: () => undefined,
  };
}

interface Stream {
  stream: Record<string, string>;
  /** The lines: their times in nanoseconds, and their texts. */
  values: [string, string][];
}

function streamsOf(lines: readonly SentLine[]): Stream[] {
  const streams = new Map<string, Stream>();
  for (const line of lines) {
    const { run, node, stream } = line;
    const app = APP_LABELS.map((name) => run.labels[name]).find((value) => value !== undefined && value !== '');
    const labels = {
      ...{ namespace: run.namespace, pod: run.pod, container: run.container, node, stream },
      ...(app === undefined ? {} : { app }),
    };
    const key = JSON.stringify(labels);
    const found: Stream = streams.get(key) ?? { stream: labels, values: [] };
    streams.set(key, found);
    found.values.push([nanosOf(line), textOf(line)]);
  }
  return [...streams.values()];
}

/** The default index. By its own templates, Elasticsearch makes a data stream of this name. */
const INDEX_DEFAULT = 'logs-kontiki-default';
const THERE_ALREADY = 409;

interface Item {
  status?: number;
  error?: { type?: string; reason?: string };
}

/** Sends lines to Elasticsearch and OpenSearch by `_bulk`. Each line has an id of its own, so a line that arrives twice is stored once. */
export function toElasticsearch(target: Target, index = INDEX_DEFAULT): Destination {
  return {
    send: (lines) =>
      outcomeOf(
        lines,
        () =>
          post(target, `/${encodeURIComponent(index)}/_bulk`, { type: 'application/x-ndjson', body: bulkOf(lines) }),
        (answer) => judge(lines, answer),
      ),
    close: () => undefined,
  };
}

function bulkOf(lines: readonly SentLine[]): string {
  const rows = lines.flatMap((line) => [
    // Data streams accept only `create`.
    { create: { _id: idOf(line) } },
    { '@timestamp': new Date(line.atUs / 1000).toISOString(), ...recordOf(line) },
  ]);
  return rows.map((row) => `${JSON.stringify(row)}\n`).join('');
}

/** Checks each line's result: the request may succeed while some of its lines fail. */
function judge(lines: readonly SentLine[], { body }: Posted): Outcome {
  let items: Item[];
  try {
    const answer = JSON.parse(body) as { items?: Record<string, Item>[] };
    items = (answer.items ?? []).flatMap((item) => Object.values(item));
  } catch (error) {
    return { state: 'again', lines, why: `the answer is none of Elasticsearch: ${messageOf(error)}` };
  }
  if (items.length !== lines.length)
    return { state: 'again', lines, why: `${items.length} answers came for ${lines.length} lines` };
  const again: SentLine[] = [];
  const refused: string[] = [];
  let why = '';
  for (const [at, { status = 0, error }] of items.entries()) {
    const line = lines[at];
    if (line === undefined || (status >= 200 && status < 300) || status === THERE_ALREADY) continue;
    const reason = `${error?.type ?? `status ${status}`}: ${error?.reason ?? ''}`;
    // An index that is missing or may not be written (403, 404) is for somebody to mend: until then its lines wait.
    if (comesAgain(status) || status >= 500) {
      again.push(line);
      why = reason;
    } else refused.push(reason);
  }
  const lost = refused[0] === undefined ? {} : { refused: { count: refused.length, why: refused[0] } };
  return again.length > 0 ? { state: 'again', lines: again, why, ...lost } : { state: 'done', ...lost };
}
