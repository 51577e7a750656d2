/** Creates a sender for each destination of the settings. */
import { lookup as lookupByHost, type LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';
import { errorMessageOf } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { nameOf, revealed, type Secrets, type SendSettings } from '../settings.ts';
import type { History } from '../store/history.ts';
import { toElasticsearch } from './elasticsearch.ts';
import { PORT_DEFAULT, toFluentd } from './fluentd.ts';
import { toLoki } from './loki.ts';
import { toOtlp } from './otlp.ts';
import type { Destination, Target } from './outcome.ts';
import { createSender, type Sender } from './sender.ts';

const WRONG_DESTINATION: ProblemKind = {
  part: 'log-forwarding',
  effect: 'No log lines are forwarded to that destination.',
  remedy: "Correct them with 'kubectl edit settings cluster'.",
  afterMs: 0,
};

/**
 * Matches a Service name such as `loki.monitoring.svc` or `loki.monitoring.svc.cluster.local`. This process uses the
 * host's DNS, which cannot resolve such names.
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
      log.problems.failed(WRONG_DESTINATION, errorMessageOf(error), name);
      log.error('lines are not sent there', { to: name, why: errorMessageOf(error) });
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
    host,
    lookup,
    port: Number(port ?? PORT_DEFAULT),
    isSecure: protocol === 'tls',
    tag: one.tag ?? 'kontiki',
    ca,
    ...(one.sharedKey === undefined ? {} : { sharedKey: revealed(one.sharedKey, secrets) }),
  });
}

/**
 * Deletes the positions of destinations that are no longer configured. A destination that is configured again later
 * starts afresh.
 */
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
