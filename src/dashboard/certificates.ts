/** Reads the TLS certificates that Ingresses and Gateways serve, and finds problems with them. */
import { isApiError } from '#src/api/api-error.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import { SECRETS } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Client } from '#src/client/client.ts';
import type { Gateway } from '#src/network/ingress/gateway/objects.ts';
import type { ObjectIssue, RecentClusterChange } from './answers.ts';

/**
 * A certificate is reported this long before it expires. Renewal normally happens much earlier, and two weeks leave
 * time to find out why it failed.
 */
const SOON_MS = 14 * 86_400_000;
/** The renewal of a short-lived certificate is overdue when only this fraction of its lifetime remains. */
const LATE_PART = 0.15;
/** How long a certificate is cached before its Secret is read again. */
const FRESH_MS = 15_000;

/** A certificate, together with the Ingress or Gateway that serves it. */
export interface ServedCertificate {
  kind: 'Ingress' | 'Gateway';
  namespace: string;
  name: string;
  uid: string | undefined;
  /** The name of the certificate's Secret, including the namespace if it differs from the object's. */
  secret: string;
  dnsNames: readonly string[];
  notBeforeMs: number;
  notAfterMs: number;
}

type Facts = Pick<ServedCertificate, 'dnsNames' | 'notBeforeMs' | 'notAfterMs'>;
type Reader = (of: { ingresses: readonly Ingress[]; gateways: readonly Gateway[] }) => Promise<ServedCertificate[]>;

/**
 * Creates the reader of served TLS certificates. `client` may read all Secrets. Only what any TLS client would see is
 * returned, so users need no permission to read the Secret.
 */
export function createCertificateReader(of: { client: Client; clock: Clock; crypto: Crypto }): Reader {
  const { client, clock, crypto } = of;
  let known = new Map<string, { readMs: number; facts: Facts | undefined }>();
  const read = async (namespace: string, name: string): Promise<Facts | undefined> => {
    try {
      const { data } = await client.get<Secret>(SECRETS, name, { namespace, resourceVersion: '0' });
      return crypto.describeCertificate(atob(data?.['tls.crt'] ?? ''));
    } catch (error) {
      // A Secret that is missing or holds no certificate is already reported in the Events of the Ingress or Gateway.
      if (isApiError(error) && error.status !== 404) throw error;
      return undefined;
    }
  };
  return async ({ ingresses, gateways }) => {
    const nowMs = clock.monotonicMs();
    const next: typeof known = new Map();
    const served: ServedCertificate[] = [];
    for (const { kind, object, secrets } of usersOf(ingresses, gateways)) {
      const { namespace = '', name = '', uid } = object.metadata ?? {};
      for (const secret of new Set(secrets)) {
        const [home = '', own = ''] = secret.split('/');
        const before = next.get(secret) ?? known.get(secret);
        const isFresh = before !== undefined && nowMs - before.readMs < FRESH_MS;
        const its = isFresh ? before : { readMs: nowMs, facts: await read(home, own) };
        next.set(secret, its);
        const shown = home === namespace ? own : secret;
        if (its.facts !== undefined) served.push({ kind, namespace, name, uid, secret: shown, ...its.facts });
      }
    }
    known = next;
    return served;
  };
}

function usersOf(ingresses: readonly Ingress[], gateways: readonly Gateway[]) {
  const own = ({ metadata }: KubeObject): string => metadata?.namespace ?? '';
  return [
    ...ingresses.map((object) => ({
      kind: 'Ingress' as const,
      object,
      secrets: (object.spec?.tls ?? []).flatMap(({ secretName }) =>
        secretName ? [`${own(object)}/${secretName}`] : [],
      ),
    })),
    ...gateways.map((object) => ({
      kind: 'Gateway' as const,
      object,
      secrets: object.spec.listeners.flatMap(({ tls }) =>
        (tls?.certificateRefs ?? []).map(({ namespace = own(object), name }) => `${namespace}/${name}`),
      ),
    })),
  ];
}

/**
 * Finds problems with the served certificates. `events` are the Events of existing objects; some explain why a
 * certificate could not be renewed.
 */
export function findCertificateIssues(
  served: readonly ServedCertificate[],
  events: readonly Event[],
  nowMs: number,
): ObjectIssue[] {
  const refusals = refusalsIn(events);
  const troubles = served.flatMap((one): ObjectIssue[] => {
    const { kind, namespace, name, secret, dnsNames, notBeforeMs, notAfterMs } = one;
    const soonMs = Math.min(SOON_MS, (notAfterMs - notBeforeMs) * LATE_PART);
    const its = `its certificate for ${dnsNames.join(', ') || 'no name'} (Secret ${secret})`;
    const refusal = refusals.get(`${kind}/${namespace}/${name}`)?.message;
    const trouble = (
      severity: ObjectIssue['severity'],
      state: string,
      reason: string,
      sinceMs: number,
    ): ObjectIssue[] => {
      const why = refusal === undefined ? '' : `. ${refusal}`;
      return [{ severity, kind, namespace, name, state, reason: `${reason}${why}`, sinceMs }];
    };
    if (notAfterMs <= nowMs)
      return trouble('bad', 'Expired', `${its} expired on ${dayOf(notAfterMs)}: browsers refuse it`, notAfterMs);
    if (notBeforeMs > nowMs)
      return trouble(
        'bad',
        'NotValidYet',
        `${its} is not valid before ${dayOf(notBeforeMs)}: browsers refuse it`,
        nowMs,
      );
    if (notAfterMs - nowMs > soonMs) return [];
    return trouble('wait', 'Expiring', `${its} expires on ${dayOf(notAfterMs)}`, notAfterMs - soonMs);
  });
  const reported = new Set(troubles.map(({ kind, namespace, name }) => `${kind}/${namespace}/${name}`));
  for (const [key, { about, message, atMs }] of refusals)
    if (!reported.has(key))
      troubles.push({ severity: 'bad', ...about, state: 'NoCertificate', reason: message, sinceMs: atMs });
  return troubles;
}

const dayOf = (ms: number): string => formatTime(ms).slice(0, 10);

/** Lists expired certificates as changes, dated at their expiry. Callers drop those that are more than an hour old. */
export const certificateExpiryChanges = (served: readonly ServedCertificate[], nowMs: number): RecentClusterChange[] =>
  served.flatMap(({ kind, namespace, name, secret, notAfterMs }) =>
    notAfterMs > nowMs
      ? []
      : [{ atMs: notAfterMs, kind, namespace, name, what: `has an expired certificate (Secret ${secret})` }],
  );

/**
 * The Event reasons with which a certificate authority or proxy reports a failure. The failure is shown until a later
 * Event reports an issued certificate.
 */
const REFUSED = ['CertificateFailed', 'CertificateRefused', 'NoAuthority'];
export const CERTIFICATE_EVENTS: readonly string[] = [...REFUSED, 'CertificateIssued'];

interface Refusal {
  about: { kind: string; namespace: string; name: string };
  message: string;
  atMs: number;
}

function refusalsIn(events: readonly Event[]): Map<string, Refusal> {
  const newest = new Map<string, Refusal & { isRefused: boolean }>();
  for (const { involvedObject, reason = '', message = '', lastTimestamp, eventTime } of events) {
    if (!CERTIFICATE_EVENTS.includes(reason)) continue;
    const { kind = '', namespace = '', name = '' } = involvedObject;
    const key = `${kind}/${namespace}/${name}`;
    const atMs = Date.parse(lastTimestamp ?? eventTime ?? '') || 0;
    if (atMs < (newest.get(key)?.atMs ?? 0)) continue;
    newest.set(key, { about: { kind, namespace, name }, message, atMs, isRefused: REFUSED.includes(reason) });
  }
  return new Map([...newest].filter(([, { isRefused }]) => isRefused));
}
