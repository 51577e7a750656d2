/** Creates a sender for each destination of the settings. */
import { lookup as lookupByHost, type LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import {
  logDestinationName,
  type LogDestinationSettings,
  type LogSecretValues,
  resolveLogSecret,
} from '../settings.ts';
import type { LogHistory } from '../store/history.ts';
import { createElasticsearchDestination } from './elasticsearch.ts';
import { createFluentdDestination, FLUENTD_PORT_DEFAULT } from './fluentd.ts';
import { createLokiDestination } from './loki.ts';
import { createOtlpLogDestination } from './otlp.ts';
import type { LogDestination, LogHttpTarget } from './outcome.ts';
import { createLogDestinationSender, type LogDestinationSender } from './sender.ts';

const WRONG_DESTINATION: ProblemKind = {
  part: 'log-forwarding',
  effect: 'No log lines are forwarded to that destination.',
  remedy: "Correct them with 'kubectl edit settings cluster'.",
  afterMs: 0,
};

/**
 * Matches a Service name such as `loki.monitoring.svc` or `loki.monitoring.svc.cluster.local`. The telemetry process
 * uses the host's DNS, which cannot resolve such names.
 */
const SERVICE = /^([^.]+)\.([^.]+)\.svc(\..+)?$/;

export interface LogForwardingOptions {
  history: LogHistory;
  nodeName: string;
  clock: Clock;
  log: Log;
  /** Finds the address of a Service; undefined when there is none. */
  addressOf: (service: { namespace: string; name: string }) => Promise<string | undefined>;
}

/** Creates the senders. A destination with invalid settings is reported and left out. */
export function createLogSenders(
  wanted: readonly LogDestinationSettings[],
  secrets: LogSecretValues,
  options: LogForwardingOptions,
): Map<string, LogDestinationSender> {
  const { history, log } = options;
  const lookup = lookupWith(options.addressOf);
  log.problems.ended(WRONG_DESTINATION);
  const senders = new Map<string, LogDestinationSender>();
  for (const one of wanted) {
    const name = logDestinationName(one);
    try {
      const namespaces = one.namespaces && new Set(one.namespaces);
      const sender = createLogDestinationSender({
        ...options,
        name,
        destination: destinationOf(one, secrets, lookup),
        isSought: ({ namespace }) => namespaces?.has(namespace) !== false,
      });
      senders.set(name, sender);
    } catch (error) {
      log.problems.failed(WRONG_DESTINATION, errorMessageOf(error), name);
      log.error('failed to set up a log forwarding destination', { to: name, error: errorMessageOf(error) });
    }
  }
  forgetOthers(history, wanted.map(logDestinationName));
  return senders;
}

function destinationOf(one: LogDestinationSettings, secrets: LogSecretValues, lookup: LookupFunction): LogDestination {
  const headers = Object.fromEntries(
    Object.entries(one.headers ?? {}).map(([name, value]) => [name, resolveLogSecret(value, secrets)]),
  );
  const ca = one.ca === undefined ? undefined : resolveLogSecret(one.ca, secrets);
  const target = (url: string): LogHttpTarget => ({ url, headers, lookup, ca });
  if ('elasticsearch' in one) return createElasticsearchDestination(target(one.elasticsearch), one.index);
  if ('loki' in one) return createLokiDestination(target(one.loki));
  if ('otlp' in one) return createOtlpLogDestination(target(one.otlp));
  const [protocol, host = '', port] = one.forward.split(/:\/\/|:/);
  return createFluentdDestination({
    host,
    lookup,
    port: Number(port ?? FLUENTD_PORT_DEFAULT),
    isSecure: protocol === 'tls',
    tag: one.tag ?? 'kontiki',
    ca,
    ...(one.sharedKey === undefined ? {} : { sharedKey: resolveLogSecret(one.sharedKey, secrets) }),
  });
}

/**
 * Deletes the positions of destinations that are no longer configured. A destination that is configured again later
 * starts afresh.
 */
function forgetOthers(history: LogHistory, names: readonly string[]): void {
  const segment = history.current();
  const rows = segment.sql('SELECT DISTINCT destination FROM sent').all();
  for (const { destination } of rows)
    if (!names.includes(String(destination)))
      segment.sql('DELETE FROM sent WHERE destination = ?').run(destination ?? '');
}

function lookupWith(addressOf: LogForwardingOptions['addressOf']): LookupFunction {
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
