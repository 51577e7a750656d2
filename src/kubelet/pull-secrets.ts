/** Finds the credentials for one image in a Pod's imagePullSecrets. Pure. */
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { canonicalRegistryHost, parseImageReference } from '#src/base/image-reference.ts';
import type { RegistryCredentials } from '#src/base/ports/runtime.ts';
import { decodeBase64, type PodReferenceLookup } from './spec/environment.ts';

interface Login {
  username?: unknown;
  password?: unknown;
  /** `username:password` in base64. */
  auth?: unknown;
}

const text = (data: string): string => new TextDecoder().decode(decodeBase64(data));

const entriesOf = (value: unknown): [string, Login][] =>
  value instanceof Object
    ? Object.entries(value as Record<string, Login | null>).map(([key, one]) => [key, one ?? {}])
    : [];

function loginsInSecret({ data = {} }: Secret): [string, Login][] {
  try {
    if (data['.dockerconfigjson'] !== undefined)
      return entriesOf((JSON.parse(text(data['.dockerconfigjson'])) as { auths?: unknown } | null)?.auths);
    return data['.dockercfg'] === undefined ? [] : entriesOf(JSON.parse(text(data['.dockercfg'])));
  } catch {
    return []; // The Secret holds no Docker configuration, so it gives no credentials, as in Kubernetes.
  }
}

/**
 * The user name and password of an entry. `auth` takes precedence, as in Kubernetes; if it cannot be read, the other
 * fields are used.
 */
function nameAndPassword({ auth, username, password }: Login): { username: string; password: string } | undefined {
  if (typeof auth === 'string' && auth !== '') {
    try {
      const plain = text(auth.trim());
      const colon = plain.indexOf(':');
      if (colon > 0) return { username: plain.slice(0, colon), password: plain.slice(colon + 1) };
    } catch {
      // `auth` is not valid base64.
    }
  }
  if (typeof username !== 'string' || username === '') return undefined;
  return { username, password: typeof password === 'string' ? password : '' };
}

/** Matches one label of a host name against a pattern with the wildcards `*` and `?`. */
function isLike(part: string, pattern: string): boolean {
  if (!/[*?]/.test(pattern)) return part === pattern;
  const source = pattern
    .replaceAll(/[\\^$.+()|[\]{}]/g, String.raw`\$&`)
    .replaceAll(/\*+/g, '.*')
    .replaceAll('?', '.');
  return new RegExp(`^${source}$`).test(part);
}

/**
 * Whether a key in a Docker configuration applies to an image. Keys look like `https://index.docker.io/v1/`,
 * `registry.example.com/team` or `*.example.com`.
 */
export function matchesRegistryKey(key: string, image: string): boolean {
  const [host = '', ...path] = key
    .trim()
    .replace(/^https?:\/\//, '')
    .replace(/^([^/]+)\/v\d(?=\/|$)/, '$1')
    .replace(/\/+$/, '')
    .split('/');
  const wanted = parseImageReference(image);
  const pattern = canonicalRegistryHost(host).split('.');
  const parts = wanted.registry.split('.');
  const isHost = pattern.length === parts.length && pattern.every((part, index) => isLike(parts[index] ?? '', part));
  return isHost && `${wanted.path}${wanted.version}/`.startsWith(path.join('/'));
}

/** The credentials that apply to an image, with the longest and therefore most specific key first. */
export function pullCredentialsForImage(image: string, secrets: readonly Secret[]): RegistryCredentials[] {
  return secrets
    .flatMap((secret) => loginsInSecret(secret).map(([registry, login]) => ({ registry, login, secret })))
    .filter(({ registry }) => matchesRegistryKey(registry, image))
    .toSorted((a, b) => b.registry.length - a.registry.length)
    .flatMap(({ registry, login, secret: { metadata } }) => {
      const known = nameAndPassword(login);
      if (known === undefined) return [];
      const { namespace = '', name = '', uid = '' } = metadata;
      return [{ registry, ...known, holder: { kind: 'Secret' as const, namespace, name, uid } }];
    });
}

/** Reads the current credentials from a Pod's pull Secrets, and the names of the Secrets that do not exist. */
export async function readPullSecretCredentials(
  pod: Pod,
  image: string,
  references: PodReferenceLookup,
): Promise<{ logins: RegistryCredentials[]; missing: string[] }> {
  // Entries without a name, which charts often render, are skipped.
  const names = (pod.spec?.imagePullSecrets ?? []).flatMap(({ name }) => name || []);
  const secrets = await Promise.all(names.map((name) => references.secret(name)));
  const found = secrets.flatMap((secret) => secret ?? []);
  return { logins: pullCredentialsForImage(image, found), missing: names.filter((_, i) => secrets[i] === undefined) };
}
