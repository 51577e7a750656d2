/**
 * Sessions of people at the dashboard. `kontiki ui` shows a client certificate and gets a login that is valid for minutes; the browser
 * exchanges it once for a session. Each is signed with the cluster's key, so that every node accepts it, also when the node that gave it
 * is gone. What ends before its time, a used login or a session after a sign-out, is in the store, and so ends on all nodes.
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import { asksToStandIn, certifiedIdentity } from '#src/server/apiserver/authenticate.ts';
import type { Clock, Random } from '#src/base/ports/clock.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import type { Identity, Client } from '#src/client/client.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { issuePersonToken, readPersonToken, type Person } from '#src/server/registry/tokens/person.ts';
import type { TokenKeys } from '#src/server/registry/tokens/tokens.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import { SECRETS } from '#src/api/resources.ts';
import type { Gateway } from '#src/network/ingress/gateway/objects.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Change, Trouble } from './answers.ts';

/** The time in which the address that `kontiki ui` prints can be opened. */
export const LOGIN_MS = 2 * 60_000;
/** The length of a long working day. A session never outlives the certificate or ID token behind it. */
export const SESSION_MS = 12 * 3_600_000;

/** The last logins that this node remembers by itself. */
const USED_MAX = 10_000;

export interface Opened {
  token: string;
  expiresMs: number;
}

export interface Sessions {
  /** @throws ApiError 401 without a certificate. */
  login(request: HttpRequest): Promise<Opened>;
  /** A login for somebody whom an OpenID issuer knows. Its session ends with the ID token, at `untilMs`. */
  loginOf(identity: Identity, untilMs: number): Promise<Opened>;
  /** @throws ApiError 401 for a login that has expired or was used already. */
  open(login: string): Promise<Opened>;
  /**
   * Ends a session on all nodes, or with a certificate alone all sessions of its owner. A browser may show a certificate beside the
   * session that it ends. A token of another kind, such as that of a ServiceAccount, stays.
   */
  close(request: HttpRequest): Promise<void>;
}

export function createSessions(of: {
  keys: TokenKeys | undefined;
  clock: Clock;
  random: Random;
  registry: Pick<Registry, 'spendToken' | 'spendTokensOf'>;
}): Sessions {
  const { clock, random, registry } = of;
  const usedHere = new Set<string>();
  /** Without a leader nothing can be written, and people need the page most. Then a login can be used once at each node. */
  async function isFirstUse(login: Person): Promise<boolean> {
    if (usedHere.has(login.id)) return false;
    usedHere.add(login.id);
    if (usedHere.size > USED_MAX) usedHere.delete(usedHere.values().next().value ?? '');
    return await registry.spendToken(login).catch(() => true);
  }
  const requireKeys = (): TokenKeys => {
    if (of.keys === undefined)
      throw new ApiError(503, 'ServiceUnavailable', 'this node has no key to sign logins with');
    return of.keys;
  };
  return {
    async login(request) {
      const identity = asksToStandIn(request) ? undefined : certifiedIdentity(request);
      if (identity === undefined)
        throw refusal('a login needs a client certificate; with a token, sign in on the page itself');
      const untilMs = request.client?.expiresMs;
      const via = request.client?.fingerprint;
      const what = { identity, use: 'login', lifeMs: LOGIN_MS, untilMs, via } as const;
      return await issuePersonToken({ keys: requireKeys(), clock, random }, what);
    },
    loginOf: async (identity, untilMs) =>
      await issuePersonToken(
        { keys: requireKeys(), clock, random },
        { identity, use: 'login', lifeMs: LOGIN_MS, untilMs },
      ),
    async open(login) {
      const keys = requireKeys();
      const person = await readPersonToken({ keys, clock }, { token: login, use: 'login' });
      if (person === undefined || person === 'other' || !(await isFirstUse(person)))
        throw refusal("this address was used already, or is older than two minutes; 'kontiki ui' prints a new one");
      const { identity, untilMs, via } = person;
      const lifeMs = Math.min(SESSION_MS, untilMs - clock.wallMs());
      return await issuePersonToken({ keys, clock, random }, { identity, use: 'session', lifeMs, via });
    },
    async close(request) {
      const token = bearerOf(request);
      const owner = token !== '' || asksToStandIn(request) ? undefined : certifiedIdentity(request);
      if (owner !== undefined) {
        await registry.spendTokensOf(owner.user);
        return;
      }
      const person = await readPersonToken({ keys: requireKeys(), clock }, { token, use: 'session' });
      if (person !== undefined && person !== 'other') await registry.spendToken(person);
    },
  };
}

const refusal = (why: string): ApiError => new ApiError(401, 'Unauthorized', why);

export function bearerOf({ headers }: HttpRequest): string {
  return (headers['authorization'] ?? '').replace(/^bearer +/i, '').trim();
}

// The certificates that Ingresses and Gateways show to browsers, and what is wrong with them.

/** Authorities renew long before; two weeks are left to find out why this one was not renewed. */
const SOON_MS = 14 * 86_400_000;
/** A certificate with a short life is late when this part of it is left. */
const LATE_PART = 0.15;
/** A Secret is read again after this time. */
const FRESH_MS = 15_000;

/** A certificate, and the object whose clients get it. */
export interface Served {
  kind: 'Ingress' | 'Gateway';
  namespace: string;
  name: string;
  uid: string | undefined;
  /** The name of its Secret, with the namespace if that is another one. */
  secret: string;
  dnsNames: readonly string[];
  notBeforeMs: number;
  notAfterMs: number;
}

type Facts = Pick<Served, 'dnsNames' | 'notBeforeMs' | 'notAfterMs'>;
type Reader = (of: { ingresses: readonly Ingress[]; gateways: readonly Gateway[] }) => Promise<Served[]>;

/**
 * `client` may read all Secrets. What is told of one is what everybody gets who opens the address, so that users need no right to read
 * the Secret.
 */
export function createCertificateReader(of: { client: Client; clock: Clock; crypto: Crypto }): Reader {
  const { client, clock, crypto } = of;
  let known = new Map<string, { readMs: number; facts: Facts | undefined }>();
  const read = async (namespace: string, name: string): Promise<Facts | undefined> => {
    try {
      const { data } = await client.get<Secret>(SECRETS, name, { namespace, resourceVersion: '0' });
      return crypto.describeCertificate(atob(data?.['tls.crt'] ?? ''));
    } catch (error) {
      // A Secret that is missing, or holds no certificate, is told by the Events of the object.
      if (isApiError(error) && error.status !== 404) throw error;
      return undefined;
    }
  };
  return async ({ ingresses, gateways }) => {
    const nowMs = clock.monotonicMs();
    const next: typeof known = new Map();
    const served: Served[] = [];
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

/** `events`: those about the objects that are there; some say why a certificate could not be renewed. */
export function certificateTroubles(served: readonly Served[], events: readonly Event[], nowMs: number): Trouble[] {
  const refusals = refusalsIn(events);
  const troubles = served.flatMap((one): Trouble[] => {
    const { kind, namespace, name, secret, dnsNames, notBeforeMs, notAfterMs } = one;
    const soonMs = Math.min(SOON_MS, (notAfterMs - notBeforeMs) * LATE_PART);
    const its = `its certificate for ${dnsNames.join(', ') || 'no name'} (Secret ${secret})`;
    const refusal = refusals.get(`${kind}/${namespace}/${name}`)?.message;
    const tell = (severity: Trouble['severity'], state: string, reason: string, sinceMs: number): Trouble[] => {
      const why = refusal === undefined ? '' : `. ${refusal}`;
      return [{ severity, kind, namespace, name, state, reason: `${reason}${why}`, sinceMs }];
    };
    if (notAfterMs <= nowMs)
      return tell('bad', 'Expired', `${its} expired on ${dayOf(notAfterMs)}: browsers refuse it`, notAfterMs);
    if (notBeforeMs > nowMs)
      return tell('bad', 'NotValidYet', `${its} is not valid before ${dayOf(notBeforeMs)}: browsers refuse it`, nowMs);
    if (notAfterMs - nowMs > soonMs) return [];
    return tell('wait', 'Expiring', `${its} expires on ${dayOf(notAfterMs)}`, notAfterMs - soonMs);
  });
  const told = new Set(troubles.map(({ kind, namespace, name }) => `${kind}/${namespace}/${name}`));
  for (const [key, { about, message, atMs }] of refusals)
    if (!told.has(key))
      troubles.push({ severity: 'bad', ...about, state: 'NoCertificate', reason: message, sinceMs: atMs });
  return troubles;
}

const dayOf = (ms: number): string => formatTime(ms).slice(0, 10);

/** A certificate that ended within the last hour. Callers leave out what is older. */
export const certificateChanges = (served: readonly Served[], nowMs: number): Change[] =>
  served.flatMap(({ kind, namespace, name, secret, notAfterMs }) =>
    notAfterMs > nowMs
      ? []
      : [{ atMs: notAfterMs, kind, namespace, name, what: `has an expired certificate (Secret ${secret})` }],
  );

/** What an authority or a proxy says of a certificate until a later Event tells that there is one. */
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
