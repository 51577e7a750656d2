/**
 * Parses the settings `authentication` and `authorization`, which configure external identity providers and webhooks.
 * The CLI has already read the files they refer to. Pure.
 */
import { isRecord } from '#src/base/is-record.ts';
import { JWT_SIGNING_ALGORITHMS, type JwtSigningAlgorithm } from '#src/base/ports/web-keys.ts';
import type { ReviewWebhookServer, OidcSettings, ExternalAuthSettings } from '#src/server/registry/config.ts';

type Fail = (field: string, value: unknown, want: string) => never;
type Fields = Record<string, unknown>;

const HOUR_SECONDS = 3600;
/** The minimum cache time. A cached authorization must outlive the request that asked for it. */
const CACHE_SECONDS_MIN = 5;

export function parseAuthSettings(settings: Fields, fail: Fail): ExternalAuthSettings {
  const read = readerOf(fail);
  const authentication = read.fields(settings['authentication'] ?? {}, 'authentication', ['oidc', 'webhook']);
  const authorization = read.fields(settings['authorization'] ?? {}, 'authorization', ['webhook']);
  const { oidc, webhook } = authentication;
  return {
    ...(oidc === undefined ? {} : { oidc: oidcOf(oidc, read, fail) }),
    ...(webhook === undefined ? {} : { tokenWebhook: tokenWebhookOf(webhook, read) }),
    ...(authorization['webhook'] === undefined
      ? {}
      : { accessWebhook: accessWebhookOf(authorization['webhook'], read) }),
  };
}

const OIDC = [
  ...['issuerUrl', 'clientId', 'usernameClaim', 'usernamePrefix', 'groupsClaim', 'groupsPrefix'],
  ...['requiredClaims', 'signingAlgorithms', 'caFile', 'authorityPem', 'clientSecretFile', 'clientSecret', 'scopes'],
];

function oidcOf(input: unknown, read: Reader, fail: Fail): OidcSettings {
  const at = 'authentication.oidc';
  const given = read.fields(input, at, OIDC);
  const issuerUrl = read.text(given['issuerUrl'], `${at}.issuerUrl`, 'the https:// address of the issuer');
  if (!URL.canParse(issuerUrl) || !issuerUrl.startsWith('https://') || /[?#]/.test(issuerUrl))
    return fail(`${at}.issuerUrl`, issuerUrl, 'an https:// address without ? and #, exactly as the issuer writes it');
  const optional = (name: string): string | undefined =>
    given[name] === undefined ? undefined : read.text(given[name], `${at}.${name}`, 'text');
  const requiredClaims = read.fields(given['requiredClaims'] ?? {}, `${at}.requiredClaims`);
  for (const [name, value] of Object.entries(requiredClaims)) read.text(value, `${at}.requiredClaims.${name}`, 'text');
  const algorithms = given['signingAlgorithms'] ?? ['RS256'];
  const isKnown = (one: unknown): one is JwtSigningAlgorithm =>
    JWT_SIGNING_ALGORITHMS.includes(one as JwtSigningAlgorithm);
  if (!Array.isArray(algorithms) || algorithms.length === 0 || !algorithms.every(isKnown))
    return fail(`${at}.signingAlgorithms`, algorithms, `a list of ${JWT_SIGNING_ALGORITHMS.join(', ')}`);
  const { scopes } = given;
  const isScope = (one: unknown): boolean => typeof one === 'string' && /^[\x21\x23-\x5b\x5d-\x7e]+$/.test(one);
  if (scopes !== undefined && !(Array.isArray(scopes) && scopes.includes('openid') && scopes.every(isScope)))
    return fail(`${at}.scopes`, scopes, 'a list with openid in it, such as [openid, email, groups]');
  return {
    issuerUrl,
    clientId: read.text(given['clientId'], `${at}.clientId`, "this cluster's name at the issuer"),
    usernameClaim: optional('usernameClaim') ?? 'sub',
    usernamePrefix: optional('usernamePrefix'),
    groupsClaim: optional('groupsClaim'),
    groupsPrefix: optional('groupsPrefix') ?? '',
    requiredClaims: requiredClaims as Record<string, string>,
    signingAlgorithms: algorithms,
    authorityPem: optional('authorityPem'),
    clientSecret: optional('clientSecret'),
    ...(scopes !== undefined && { scopes: scopes as string[] }),
  };
}

function tokenWebhookOf(input: unknown, read: Reader): NonNullable<ExternalAuthSettings['tokenWebhook']> {
  const at = 'authentication.webhook';
  const given = read.fields(input, at, ['kubeconfigFile', 'server', 'cacheSeconds']);
  return {
    server: serverOf(given, at, read),
    cacheSeconds: read.seconds(given['cacheSeconds'], `${at}.cacheSeconds`, 120),
  };
}

function accessWebhookOf(input: unknown, read: Reader): NonNullable<ExternalAuthSettings['accessWebhook']> {
  const at = 'authorization.webhook';
  const names = ['kubeconfigFile', 'server', 'allowedCacheSeconds', 'refusedCacheSeconds'];
  const given = read.fields(input, at, names);
  return {
    server: serverOf(given, at, read),
    allowedCacheSeconds: read.seconds(given['allowedCacheSeconds'], `${at}.allowedCacheSeconds`, 300),
    refusedCacheSeconds: read.seconds(given['refusedCacheSeconds'], `${at}.refusedCacheSeconds`, 30),
  };
}

/** Returns the webhook's server settings, which came from its kubeconfig file. */
function serverOf({ server }: Fields, at: string, read: Reader): ReviewWebhookServer {
  const want = 'a file that names the server of the webhook, in the form of a kubeconfig';
  if (server === undefined) return read.text(undefined, `${at}.kubeconfigFile`, want) as never;
  const given = read.fields(server, `${at}.server`);
  read.text(given['url'], `${at}.server.url`, 'an https:// address');
  return given as unknown as ReviewWebhookServer;
}

type Reader = ReturnType<typeof readerOf>;

function readerOf(fail: Fail) {
  return {
    fields(value: unknown, field: string, names?: readonly string[]): Fields {
      if (!isRecord(value)) return fail(field, value, 'a mapping');
      const unknown = names && Object.keys(value).find((name) => !names.includes(name));
      if (unknown !== undefined)
        return fail(
          `${field}.${unknown}`,
          (value as Fields)[unknown],
          `left out; known settings here: ${names?.join(', ')}`,
        );
      return value as Fields;
    },
    text: (value: unknown, field: string, want: string): string =>
      typeof value === 'string' && value !== '' ? value : fail(field, value, want),
    seconds(value: unknown, field: string, usual: number): number {
      if (value === undefined) return usual;
      const isFit = Number.isInteger(value) && Number(value) >= CACHE_SECONDS_MIN && Number(value) <= HOUR_SECONDS;
      return isFit ? Number(value) : fail(field, value, `a whole number from ${CACHE_SECONDS_MIN} to ${HOUR_SECONDS}`);
    },
  };
}
