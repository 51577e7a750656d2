/**
 * The node's cache of the objects from which Ingress routes are built. Secrets are read one by one, because a node
 * needs only a few of them.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import type { MetadataOnlyObject, ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { indexByService } from '#src/client/indices.ts';
import type { Informer } from '#src/client/informer.ts';
import { acmeChallengeRoutes, isAcmeOrderSecret } from './acme/orders.ts';
import { customHeadersKeyOf, secretKeysOfIngress } from './annotations.ts';
import { isOwnIngress, missingIngressClassMessage } from './classes.ts';
import { createCustomHeaderMaps } from './custom-headers.ts';
import { readTlsSecretData } from './gateway/listeners.ts';
import { createReferencedObjectReader, type RetainedObjectVersion } from './gateway/reader.ts';
import { namesTraefikObjects } from './migration/foreign-annotations.ts';
import { createTraefikObjectCache } from './migration/traefik-cache.ts';
import { type PutRoutingEntry, zeroPaddedSortKey } from './parts.ts';
import type { IngressCertificate } from './route.ts';
import { IngressRouteIndex, type IngressProblemReport } from './sites.ts';

const NO_DEFAULT: ProblemKind = {
  part: 'ingress-certificates',
  effect: 'Hosts without a certificate of their own get a self-signed one.',
  remedy: 'Correct the Secret or the setting ingress.defaultCertificate.',
  afterMs: 0,
};

const NETWORKING = { group: 'networking.k8s.io', version: 'v1' };
const SECRETS: ResourceRef = { group: '', version: 'v1', resource: 'secrets' };
const NODES: ResourceRef = { group: '', version: 'v1', resource: 'nodes' };

export interface IngressObjectCache {
  readonly services: Informer<Service>;
  readonly slices: Informer<EndpointSlice>;
  readonly nodes: Informer<Node>;
  readonly secrets: Informer<MetadataOnlyObject>;
  /** This controller's Ingresses and their translations into the table. */
  readonly sites: IngressRouteIndex;
  /** Starts the informers. Resolves when all objects have been listed. */
  start(): Promise<void>;
  stop(): void;
  /**
   * Updates the table with the changes since the last call, and with the responses to the challenges of open certificate
   * orders. Returns the Ingresses whose Events may have changed.
   */
  advance(): Promise<Map<string, IngressProblemReport | null>>;
  /**
   * Registers callbacks. `tableChanged` is called when `advance` has work to do, and `statusChanged` when only the
   * status of an Ingress has changed.
   */
  follow(on: { tableChanged: () => void; statusChanged: (ingress: Ingress) => void }): void;
}

/** The key of the default certificate. It sorts just before that of the self-signed fallback certificate, `~`. */
const DEFAULT_KEY = '}';
/** The number of Ingresses that are processed before yielding to other work, which takes a few milliseconds. */
const INGRESSES_PER_SLICE = 100;

export function createIngressObjectCache(options: {
  cache: ServerCache;
  client: Client;
  clock: Clock;
  crypto: Crypto;
  log: Log;
  /** The `NAMESPACE/NAME` of the Secret whose certificate is presented when no other matches. */
  defaultCertificate: string | undefined;
  strictTransport: string;
  /** Receives the parts of the table that change. */
  put: PutRoutingEntry;
}): IngressObjectCache {
  const { cache, client, clock, put, defaultCertificate, strictTransport } = options;
  const ingresses = cache.whole<Ingress>({ ...NETWORKING, resource: 'ingresses' });
  const classes = cache.whole<IngressClass>({ ...NETWORKING, resource: 'ingressclasses' });
  const services = cache.whole<Service>({ group: '', version: 'v1', resource: 'services' });
  const slices = cache.whole<EndpointSlice>(
    { group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' },
    { indices: { service: indexByService } },
  );
  const nodes = cache.whole<Node>(NODES);
  const secrets = cache.metadata(SECRETS);
  const all = [ingresses, classes, services, slices, nodes, secrets];
  const readSecrets = createReferencedObjectReader<Secret>(client, SECRETS, keepLastUsableCertificate(options.crypto));
  let onReferred: ((ingresses: readonly string[]) => void) | undefined;
  const headerMaps = createCustomHeaderMaps(options, (users) => onReferred?.(users));
  const traefik = createTraefikObjectCache(options, () =>
    onReferred?.(ingresses.list().flatMap((one) => (namesTraefikObjects(one.metadata) ? keyOf(one) : []))),
  );
  const sites = new IngressRouteIndex(
    {
      service: (namespace, name) => services.get(namespace, name),
      slices: (namespace, name) => slices.byIndex('service', `${namespace}/${name}`),
      secret: (namespace, name) => readSecrets.get(namespace, name),
      configMap: (namespace, name) => headerMaps.get(namespace, name),
      classes: () => classes.list(),
      traefikObjects: () => traefik.list(),
      spoiled: (namespace, name) => readSecrets.spoiled(namespace, name),
      strictTransport,
      hasDefaultCertificate: defaultCertificate !== undefined,
    },
    put,
  );
  /** The objects that have changed since the table was last updated, by NAMESPACE/NAME. */
  const due = { ingresses: new Set<string>(), slices: new Set<string>(), orders: new Set<string>() };
  /** The Ingresses with a Secret that could not be decrypted, which is read again next time. */
  const unread = new Set<string>();
  /**
   * The reports that the next `advance` returns for Ingresses that this controller does not serve: a problem report if
   * no controller serves the Ingress, or null if another controller does.
   */
  const strays = new Map<string, IngressProblemReport | null>();
  /** The number of challenges that each open order has in the table. */
  const challenges = new Map<string, number>();
  let removals: (() => void)[] = [];

  async function advanceIngresses(): Promise<void> {
    for (const key of unread) due.ingresses.add(key);
    unread.clear();
    const pauses = new TimeSlicer(clock, INGRESSES_PER_SLICE);
    for (const key of due.ingresses) {
      const known = classes.list();
      // The key is removed first, so that any later change queues the Ingress again.
      due.ingresses.delete(key);
      const [namespace, name = ''] = key.split('/');
      const one = ingresses.get(namespace, name);
      const found = one !== undefined && isOwnIngress(one, known) ? one : undefined;
      const wanted = found === undefined ? [] : secretKeysOfIngress(found, known);
      try {
        await readSecrets.load(wanted);
        await headerMaps.use(key, found && customHeadersKeyOf(found, known));
        if (found !== undefined && namesTraefikObjects(found.metadata)) await traefik.load();
      } catch (error) {
        due.ingresses.add(key);
        throw error;
      }
      if (wanted.some((secret) => readSecrets.isDue(secret))) unread.add(key);
      const left = sites.secretsOf(key);
      if (found === undefined) sites.drop(key);
      else sites.put(found);
      if (found === undefined) strays.set(key, one === undefined ? null : strayFrom(one, known));
      for (const secret of left)
        if (!sites.isUsed('secrets', secret) && secret !== defaultCertificate) readSecrets.drop(secret);
      if (pauses.isOver(1)) await pauses.next();
    }
  }

  /** Updates the routes for challenge responses, which take precedence over all Ingresses. */
  async function advanceOrders(): Promise<void> {
    for (const key of [...due.orders]) {
      due.orders.delete(key);
      const [namespace = '', name = ''] = key.split('/');
      await readSecrets.load([key]);
      const routes = acmeChallengeRoutes([readSecrets.get(namespace, name)]);
      const keyOfRoute = (i: number): string => `0 ${key} ${zeroPaddedSortKey(i)}`;
      for (const [i, route] of routes.entries()) put('routes', keyOfRoute(i), route);
      for (let i = routes.length; i < (challenges.get(key) ?? 0); i += 1) put('routes', keyOfRoute(i), undefined);
      challenges.set(key, routes.length);
      if (secrets.get(namespace, name) !== undefined) continue;
      challenges.delete(key);
      readSecrets.drop(key);
    }
  }

  /**
   * Updates the default certificate. Its problems are reported by the proxy and in the log, because no Ingress names
   * this Secret.
   */
  async function advanceDefault(): Promise<void> {
    if (defaultCertificate === undefined || !readSecrets.isDue(defaultCertificate)) return;
    await readSecrets.load([defaultCertificate]);
    const [namespace = '', name = ''] = defaultCertificate.split('/');
    const found = readTlsSecretData(readSecrets.get(namespace, name)?.data ?? {});
    reportOrClearProblem(
      options.log.problems,
      NO_DEFAULT,
      'problem' in found ? `Secret ${defaultCertificate} ${found.problem}` : undefined,
    );
    if ('problem' in found)
      options.log.warn(`cannot use the default TLS certificate: Secret ${defaultCertificate} ${found.problem}`);
    const certificate: IngressCertificate = {
      secret: defaultCertificate,
      names: [],
      isDefault: true,
      certificatePem: '',
      keyPem: '',
    };
    put('certificates', DEFAULT_KEY, 'problem' in found ? undefined : { ...certificate, ...found });
  }

  return {
    services,
    slices,
    nodes,
    secrets,
    sites,
    async start() {
      for (const one of all) one.start();
      await Promise.all(all.map((one) => one.synced()));
    },
    stop() {
      for (const remove of removals) remove();
      for (const one of all) one.stop();
      headerMaps.stop();
      traefik.stop();
    },
    async advance() {
      await advanceIngresses();
      await advanceOrders();
      await advanceDefault();
      for (const service of due.slices) sites.refresh(service);
      due.slices.clear();
      const reports = new Map([...sites.settle(), ...strays]);
      strays.clear();
      return reports;
    },
    follow({ tableChanged, statusChanged }) {
      const changed = (kind: keyof typeof due, keys: Iterable<string>): void => {
        let isAny = false;
        for (const key of keys) isAny = due[kind].add(key).size > 0;
        if (isAny) tableChanged();
      };
      onReferred = (users) => changed('ingresses', users);
      removals = [
        ingresses.onChange((type, now, before) => {
          // Only the status has changed, which this controller writes itself.
          if (type === 'MODIFIED' && before !== undefined && isSame(saysOf(now), saysOf(before))) statusChanged(now);
          else changed('ingresses', [keyOf(now)]);
        }),
        classes.onChange(() => changed('ingresses', ingresses.list().map(keyOf))),
        services.onChange((_, service) => changed('ingresses', sites.usersOf('services', keyOf(service)))),
        slices.onChange((_, { metadata }) => {
          const service = `${metadata.namespace}/${metadata.labels?.[SERVICE_NAME_LABEL]}`;
          if (sites.isUsed('services', service)) changed('slices', [service]);
        }),
        secrets.onChange((_, secret) => {
          const key = keyOf(secret);
          readSecrets.forget(key);
          if (key === defaultCertificate) tableChanged();
          if (isAcmeOrderSecret(secret)) changed('orders', [key]);
          changed('ingresses', sites.usersOf('secrets', key));
        }),
      ];
    },
  };
}

function strayFrom(ingress: Ingress, classes: readonly IngressClass[]): IngressProblemReport | null {
  const message = missingIngressClassMessage(ingress, classes);
  return message === undefined ? null : { ingress, problems: [{ reason: 'NoIngressClass', message }], isStray: true };
}

const keyOf = ({ metadata }: KubeObject): string => `${metadata?.namespace}/${metadata?.name}`;
const saysOf = ({ metadata, spec }: Ingress): unknown => [spec, metadata.annotations];
const isSame = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

/**
 * The message for a Secret whose new certificate is unusable. The previous certificate stays in use, as in
 * ingress-nginx, so that a failed renewal does not take a site down.
 */
export const PREVIOUS_CERT_IN_USE_NOTE = 'clients are still shown the certificate before it';
const PAIR = ['tls.crt', 'tls.key'] as const;

/**
 * Chooses between the current and the previous version of a Secret. Only changed certificates are checked, because
 * checking thousands is slow. Pure.
 */
export const keepLastUsableCertificate =
  (crypto: Pick<Crypto, 'holdsKey'>) =>
  (now: Secret, before: Secret | undefined): RetainedObjectVersion<Secret> => {
    const had = PAIR.map((name) => before?.data?.[name] ?? '');
    if (had.includes('') || PAIR.every((name, i) => now.data?.[name] === had[i])) return { object: now };
    const why = problemIn(now, crypto);
    if (why === undefined || (before !== undefined && problemIn(before, crypto) !== undefined)) return { object: now };
    const kept = Object.fromEntries(PAIR.map((name, i) => [name, had[i] ?? '']));
    return { object: { ...now, data: { ...now.data, ...kept } }, why: `${why}: ${PREVIOUS_CERT_IN_USE_NOTE}` };
  };

function problemIn({ data = {} }: Secret, crypto: Pick<Crypto, 'holdsKey'>): string | undefined {
  const [certificatePem = '', keyPem = ''] = PAIR.map((name) => Buffer.from(data[name] ?? '', 'base64').toString());
  if (crypto.holdsKey(certificatePem, keyPem)) return undefined;
  const found = readTlsSecretData(data);
  if ('problem' in found) return found.problem;
  return "has a certificate in 'tls.crt' that cannot be read, or is not for the key in 'tls.key'";
}
