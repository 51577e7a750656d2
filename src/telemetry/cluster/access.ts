/**
 * Resolves the credentials and certificates for scraping a monitor's endpoint. They are stored in Secrets and
 * ConfigMaps of the monitor's namespace, and are read only for targets on this node.
 * Read next: access-fields.ts.
 */
import type { TargetDiscoveryConfig } from '#src/telemetry/scrape/resolve-names.ts';
import type {
  OAuth2ClientCredentials,
  ScrapeCredentials,
  ScrapeProxy,
  ScrapeTarget,
  ScrapeTlsSettings,
} from '#src/telemetry/scrape/target.ts';
import type {
  ScrapeAccessRefs,
  ScrapeOAuth2Refs,
  ScrapeProxyRefs,
  ScrapeTlsRefs,
  SecretOrConfigMapKeyRef,
} from './access-fields.ts';
import type { DiscoveredScrapeTargets } from './found-targets.ts';
import { type ReadSecretOrConfigMap, UndecryptableObjectError } from './secret-texts.ts';

/** Returns the address of a Service. The host's DNS cannot resolve Service names. */
export type ServiceAddressLookup = (namespace: string, name: string) => string | undefined;

interface Filled {
  targets: ScrapeTarget[];
  discoveries: TargetDiscoveryConfig[];
  dropped: DiscoveredScrapeTargets['dropped'];
}

/**
 * Resolves the credentials of all targets. A target with a missing value is dropped, and the reason names the Secret or
 * ConfigMap key.
 * @throws those of `read`.
 */
export async function resolveTargetCredentials(
  { targets, discoveries, dropped }: DiscoveredScrapeTargets,
  read: ReadSecretOrConfigMap,
  addressOf: ServiceAddressLookup = () => undefined,
): Promise<Filled> {
  const from = createSecretValueResolver(read, addressOf);
  const filled: Filled = { targets: [], discoveries: [], dropped: [...dropped] };
  /** If a value is missing, records the target as dropped instead of adding it. */
  const attempt = async (pool: string, work: () => Promise<void>): Promise<void> => {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof MissingSecretValueError || error instanceof UndecryptableObjectError)) throw error;
      filled.dropped.push({ pool, why: error.message, mistake: 'value' });
    }
  };
  for (const { wants, ...target } of targets)
    await attempt(target.pool, async () => {
      const outside = target.outside && { outside: resolveServiceUrl(target.url, from, namespaceOf(target)) };
      const access = await resolveScrapeAccess(wants, outside !== undefined, from);
      filled.targets.push({ ...target, ...outside, ...(access && { access }) });
    });
  for (const { wants, targetsWant, ...discovery } of discoveries)
    await attempt(discovery.job.pool, async () => {
      const access = await resolveScrapeAccess(targetsWant, true, from);
      const job = { ...discovery.job, ...(access && { access }) };
      if (discovery.type === 'dns') filled.discoveries.push({ ...discovery, job });
      else {
        const own = await resolveScrapeAccess(wants, true, from);
        const place = resolveServiceUrl(discovery.url, from, namespaceOf(job));
        filled.discoveries.push({ ...discovery, ...place, job, ...(own && { access: own }) });
      }
    });
  return filled;
}

/** Returns the namespace of the monitor that a scrape pool belongs to. */
const namespaceOf = ({ pool }: { pool: string }): string => pool.split('/')[1] ?? '';

/**
 * Resolves the access settings of one scrape target. A Pod's certificate may be self-signed, but any other server's
 * certificate must match its name, as Prometheus requires.
 */
export async function resolveScrapeAccess(
  wants: ScrapeAccessRefs | undefined,
  isOutside: boolean,
  from: SecretValueResolver,
): Promise<ScrapeCredentials | undefined> {
  if (wants === undefined) return isOutside ? { isVerified: true } : undefined;
  return await accessOf(wants, from, isOutside);
}

/** Thrown when a Secret or ConfigMap lacks a referenced value. */
export class MissingSecretValueError extends Error {}

/** Creates a resolver that reads each Secret or ConfigMap only once. @throws those of `read`; `MissingSecretValueError`. */
export function createSecretValueResolver(
  read: ReadSecretOrConfigMap,
  addressOf: ServiceAddressLookup,
): SecretValueResolver {
  const objects = new Map<string, ReturnType<ReadSecretOrConfigMap>>();
  const valueOf = async (place: SecretOrConfigMapKeyRef | undefined): Promise<string | undefined> => {
    if (place === undefined) return undefined;
    const { kind, namespace, name, key, optional } = place;
    const id = `${kind}/${namespace}/${name}`;
    const object = objects.get(id) ?? read(place);
    objects.set(id, object);
    const value = (await object)?.get(key);
    if (value === undefined && !optional)
      throw new MissingSecretValueError(`there is no ${kind} ${namespace}/${name} with the key '${key}'`);
    return value;
  };
  return { valueOf, addressOf };
}

const TLS_VERSIONS: Readonly<Record<string, ScrapeCredentials['minVersion']>> = {
  TLS10: 'TLSv1',
  TLS11: 'TLSv1.1',
  TLS12: 'TLSv1.2',
  TLS13: 'TLSv1.3',
};

export interface SecretValueResolver {
  valueOf: (place: SecretOrConfigMapKeyRef | undefined) => Promise<string | undefined>;
  addressOf: ServiceAddressLookup;
}

async function accessOf(
  { credentials, oauth2, proxy, ...tls }: ScrapeAccessRefs,
  from: SecretValueResolver,
  isOutside: boolean,
): Promise<ScrapeCredentials> {
  const parts: string[] = [];
  for (const place of credentials?.parts ?? []) parts.push(await readSecretWithoutTrailingNewlines(place, from));
  const text = credentials?.type === 'Basic' ? Buffer.from(parts.join(':')).toString('base64') : parts.join('');
  const provesName = isOutside || credentials !== undefined || oauth2 !== undefined;
  return {
    ...(await tlsOf(tls, from, provesName)),
    ...(credentials && { authorization: `${credentials.type} ${text}` }),
    ...(oauth2 && { oauth2: await oauth2Of(oauth2, from) }),
    ...(proxy && { proxy: await proxyOf(proxy, from) }),
  };
}

/** Reads a value without trailing line breaks. Files often end with one, and headers must not contain any. */
export const readSecretWithoutTrailingNewlines = async (
  place: SecretOrConfigMapKeyRef | undefined,
  { valueOf }: SecretValueResolver,
): Promise<string> => ((await valueOf(place)) ?? '').replace(/[\r\n]+$/, '');

async function tlsOf(
  tls: ScrapeTlsRefs,
  { valueOf }: SecretValueResolver,
  provesName: boolean,
): Promise<ScrapeTlsSettings> {
  const ca = await valueOf(tls.ca);
  const cert = await valueOf(tls.cert);
  const key = await valueOf(tls.key);
  const minVersion = TLS_VERSIONS[tls.minVersion ?? ''];
  const maxVersion = TLS_VERSIONS[tls.maxVersion ?? ''];
  return {
    // Credentials are sent only to a server whose certificate is verified, unless the monitor skips verification.
    isVerified: !tls.skipsVerification && (ca !== undefined || provesName),
    ...(ca !== undefined && { ca }),
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
    ...(minVersion && { minVersion }),
    ...(maxVersion && { maxVersion }),
  };
}

async function oauth2Of(wanted: ScrapeOAuth2Refs, from: SecretValueResolver): Promise<OAuth2ClientCredentials> {
  const { tokenUrl, scopes, params, serverName, proxy } = wanted;
  return {
    tokenUrl,
    scopes,
    params,
    ...resolveServiceUrl(tokenUrl, from),
    clientId: await readSecretWithoutTrailingNewlines(wanted.clientId, from),
    clientSecret: await readSecretWithoutTrailingNewlines(wanted.clientSecret, from),
    tls: await tlsOf(wanted.tls, from, true),
    ...(serverName !== undefined && { serverName }),
    ...(proxy && { proxy: await proxyOf(proxy, from) }),
  };
}

async function proxyOf(
  { url, noProxy, connectHeaders, skipsVerification }: ScrapeProxyRefs,
  from: SecretValueResolver,
): Promise<ScrapeProxy> {
  const headers: Record<string, string[]> = {};
  for (const [name, places] of Object.entries(connectHeaders)) {
    headers[name] = [];
    for (const place of places) headers[name].push(await readSecretWithoutTrailingNewlines(place, from));
  }
  return {
    ...(url !== undefined && { url, ...resolveServiceUrl(url, from) }),
    noProxy,
    connectHeaders: headers,
    isVerified: !skipsVerification,
  };
}

const SERVICE = /^([^.]+)\.([^.]+)(\.svc(\.cluster\.local)?)?$/;

/**
 * Resolves the host of a URL if it names a Service. A name without dots is looked up in the monitor's own namespace.
 */
export function resolveServiceUrl(url: string, { addressOf }: SecretValueResolver, own = ''): { address?: string } {
  const { hostname } = new URL(url);
  const [, name = '', namespace = ''] = SERVICE.exec(hostname) ?? (own === '' ? [] : ['', hostname, own]);
  const address = name === '' ? undefined : addressOf(namespace, name);
  return address === undefined || address === '' || address === 'None' ? {} : { address };
}
