/** Gets an image for one Pod: from this node, from a registry with the Pod's logins, or from another node. */
import type { ServiceAccount, Secret } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EnsuredImage, RegistryCredentials } from '#src/base/ports/runtime.ts';
import { isFault, messageOf } from '#src/base/fault.ts';
import { decodeBase64, type References } from './spec/environment.ts';
import type { KubeletParts, PullingAccount } from './parts.ts';
import { isRegistryAway } from './images.ts';
import { createPodTokens } from './volumes/claims.ts';
import { readImageReference, registryOf } from '#src/base/image-reference.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_LOGIN: ExpiringProblemKind = {
  part: 'image-credentials',
  effect: 'Images are pulled without the login of the credential provider.',
  afterMs: 0,
  expiresMs: 120_000,
};

/** A pull that takes longer is told while it lasts. */
const PULL_TOLD_MS = 1000;

export interface ImageWish {
  pod: Pod;
  image: string;
  policy: 'Always' | 'IfNotPresent' | 'Never';
  references: References;
  event: (type: 'Normal' | 'Warning', reason: string, message: string) => void;
}

/**
 * Gets an image, from a registry if needed. The Event about a pull is recorded once it takes long, and at the latest when it
 * has happened.
 */
export async function getImage(kubelet: KubeletParts, wish: ImageWish): Promise<EnsuredImage> {
  const { runtime, clock } = kubelet;
  const { image, policy, event } = wish;
  const there = await ifHere(kubelet, wish);
  if (there !== undefined && there !== 'private') return there;
  let told = false;
  const tell = (): void => {
    if (!told) event('Normal', 'Pulling', `Pulling image "${image}"`);
    told = true;
  };
  const timer = policy === 'Never' ? undefined : clock.after(PULL_TOLD_MS, tell);
  // Logins are requested only if they are needed, since a program is started for them.
  const mayUseLogin = policy !== 'Never' || there === 'private';
  const credentials: RegistryCredentials[] = [];
  try {
    if (mayUseLogin) {
      const { logins, missing } = await pullLogins(wish.pod, image, wish.references);
      // Reason and words are those of Kubernetes.
      const warning = `Unable to retrieve some image pull secrets (${missing.join(', ')}); attempting to pull the image may not succeed.`;
      if (missing.length > 0) event('Warning', 'FailedToRetrieveImagePullSecret', warning);
      credentials.push(...logins);
      credentials.push(...(await loginsOf(kubelet, wish)));
    }
    const done = await runtime.ensureImage(image, policy, credentials);
    if (done.pulled) tell();
    return done;
  } catch (error) {
    if (policy !== 'Never') tell();
    // A registry that answers is heeded: it may have said that this Pod may not have the image.
    if (!isFault(error, 'RUNTIME_IMAGE_PULL') || !isRegistryAway(messageOf(error))) throw error;
    const node = await kubelet.images.fetch(image, credentials);
    if (node === undefined) throw error;
    event('Normal', 'Pulling', `No registry answers; node ${node} gave the image "${image}"`);
    return { ...(await runtime.ensureImage(image, 'IfNotPresent', credentials)), pulled: true };
  } finally {
    timer?.cancel();
  }
}

/**
 * Looks for an image that is present. An image that all Pods may use needs no login, so neither the API nor a program has to
 * answer. For a private image the Secrets that this node knows suffice, so that a container starts again while there is no
 * quorum.
 */
async function ifHere(
  kubelet: KubeletParts,
  { pod, image, policy }: ImageWish,
): Promise<EnsuredImage | 'private' | undefined> {
  const hasSecrets = (pod.spec?.imagePullSecrets ?? []).length > 0;
  if (policy === 'Always' || (kubelet.config.logins === undefined && !hasSecrets && policy !== 'Never'))
    return undefined;
  const ask = async (logins: RegistryCredentials[]): Promise<EnsuredImage | 'private' | undefined> =>
    await kubelet.runtime
      .ensureImage(image, 'Never', logins)
      .catch((error: unknown) => (isFault(error, 'RUNTIME_IMAGE_PRIVATE') ? 'private' : undefined)); // Asked again, with logins.
  const there = await ask([]);
  if (there !== 'private' || !hasSecrets) return there;
  const local = kubelet.references(pod.metadata.namespace ?? '', { isLocal: true });
  const known = await pullLogins(pod, image, local).catch(() => undefined); // With a quorum the Secrets are read again.
  return known === undefined || known.logins.length === 0 ? there : await ask(known.logins);
}

/** The logins from the node's own programs. If a program fails, the pull is tried without its login. */
async function loginsOf(kubelet: KubeletParts, { pod, image, event }: ImageWish): Promise<RegistryCredentials[]> {
  const { config, log, client, clock } = kubelet;
  const { namespace = '' } = pod.metadata;
  const name = pod.spec?.serviceAccountName ?? '';
  const account = async (): Promise<PullingAccount | undefined> => {
    if (name === '') return undefined;
    const type = { group: '', version: 'v1', resource: 'serviceaccounts' };
    const { metadata } = await client.get<ServiceAccount>(type, name, { namespace });
    const onFailure = (why: string): void => event('Warning', 'FailedToRetrieveToken', why);
    const tokens = createPodTokens({ client, clock, onFailure });
    return {
      namespace,
      name,
      uid: metadata.uid ?? '',
      annotations: metadata.annotations ?? {},
      token: (audience) => tokens.tokenFor(pod, { audience, path: '' }),
    };
  };
  try {
    return (await config.logins?.(image, account)) ?? [];
  } catch (error) {
    log.warn('a login is missing', { error: messageOf(error) }, NO_LOGIN);
    return [];
  }
}

// The logins of a Pod's imagePullSecrets for one image. Pure.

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
    return []; // The Secret holds no Docker configuration: it gives no login, as in Kubernetes.
  }
}

/** `auth` goes first, as in Kubernetes. If it cannot be read, the fields beside it count. */
function nameAndPassword({ auth, username, password }: Login): { username: string; password: string } | undefined {
  if (typeof auth === 'string' && auth !== '') {
    try {
      const plain = text(auth.trim());
      const colon = plain.indexOf(':');
      if (colon > 0) return { username: plain.slice(0, colon), password: plain.slice(colon + 1) };
    } catch {
      // No base64.
    }
  }
  if (typeof username !== 'string' || username === '') return undefined;
  return { username, password: typeof password === 'string' ? password : '' };
}

/** `*` and `?` stand for letters of one part of the name. */
function isLike(part: string, pattern: string): boolean {
  if (!/[*?]/.test(pattern)) return part === pattern;
  const source = pattern
    .replaceAll(/[\\^$.+()|[\]{}]/g, String.raw`\$&`)
    .replaceAll(/\*+/g, '.*')
    .replaceAll('?', '.');
  return new RegExp(`^${source}$`).test(part);
}

/** `https://index.docker.io/v1/`, `registry.example.com/team`, `*.example.com`. */
export function isForImage(key: string, image: string): boolean {
  const [host = '', ...path] = key
    .trim()
    .replace(/^https?:\/\//, '')
    .replace(/^([^/]+)\/v\d(?=\/|$)/, '$1')
    .replace(/\/+$/, '')
    .split('/');
  const wanted = readImageReference(image);
  const pattern = registryOf(host).split('.');
  const parts = wanted.registry.split('.');
  const isHost = pattern.length === parts.length && pattern.every((part, index) => isLike(parts[index] ?? '', part));
  return isHost && `${wanted.path}${wanted.version}/`.startsWith(path.join('/'));
}

/** The longest, which is the most exact, first. */
export function credentialsFor(image: string, secrets: readonly Secret[]): RegistryCredentials[] {
  return secrets
    .flatMap((secret) => loginsInSecret(secret).map(([registry, login]) => ({ registry, login, secret })))
    .filter(({ registry }) => isForImage(registry, image))
    .toSorted((a, b) => b.registry.length - a.registry.length)
    .flatMap(({ registry, login, secret: { metadata } }) => {
      const known = nameAndPassword(login);
      if (known === undefined) return [];
      const { namespace = '', name = '', uid = '' } = metadata;
      return [{ registry, ...known, holder: { kind: 'Secret' as const, namespace, name, uid } }];
    });
}

/** The logins from the Secrets as they are now, and the names of the Secrets that do not exist. */
async function pullLogins(
  pod: Pod,
  image: string,
  references: References,
): Promise<{ logins: RegistryCredentials[]; missing: string[] }> {
  // Charts often render an entry without a name.
  const names = (pod.spec?.imagePullSecrets ?? []).flatMap(({ name }) => name || []);
  const secrets = await Promise.all(names.map((name) => references.secret(name)));
  const found = secrets.flatMap((secret) => secret ?? []);
  return { logins: credentialsFor(image, found), missing: names.filter((_, i) => secrets[i] === undefined) };
}

// Checks that an image's name is valid by the distribution's reference grammar. Pure.

const DOMAIN_PART = '[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?';
const DOMAIN = `(?:${DOMAIN_PART}(?:\\.${DOMAIN_PART})*|\\[[a-fA-F0-9:]+\\])(?::[0-9]+)?`;
const PATH_PART = '[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*';
const REFERENCE = new RegExp(
  `^(?:${DOMAIN}/)?(${PATH_PART}(?:/${PATH_PART})*)(?::\\w[\\w.-]{0,127})?(?:@[A-Za-z][A-Za-z0-9]*(?:[-_+.][A-Za-z][A-Za-z0-9]*)*:[0-9a-fA-F]{32,})?$`,
);
const NAME_MAX = 255;
const DIGEST_ALONE = /^[a-f0-9]{64}$/;

/** The sentence that Kubernetes puts into the Pod's status; undefined when the name is good. */
export function wrongImageName(image: string): string | undefined {
  const why = flawOf(image);
  return why === undefined
    ? undefined
    : `Failed to apply default image tag "${image}": couldn't parse image name "${image}": ${why}`;
}

function flawOf(image: string): string | undefined {
  if (DIGEST_ALONE.test(image)) return `invalid repository name (${image}), cannot specify 64-byte hexadecimal strings`;
  const slash = image.indexOf('/');
  const first = image.slice(0, slash);
  const hasDomain = slash >= 0 && (/[.:]/.test(first) || first === 'localhost' || first !== first.toLowerCase());
  const rest = hasDomain ? image.slice(slash + 1) : image;
  const [path = ''] = rest.split(/[:@]/);
  if (path !== path.toLowerCase())
    return `invalid reference format: repository name (${hasDomain || path.includes('/') ? path : `library/${path}`}) must be lowercase`;
  const [, name] = REFERENCE.exec(image) ?? [];
  if (name === undefined) return 'invalid reference format';
  return name.length > NAME_MAX ? `repository name must not be more than ${NAME_MAX} characters` : undefined;
}
