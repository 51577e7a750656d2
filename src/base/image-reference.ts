/** Parses image names according to the reference grammar of the distribution project. */

/** Docker Hub, which appears under several names in users' configurations. */
const DOCKER_HUB = 'docker.io';
const HUB_HOSTS = new Set([
  DOCKER_HUB,
  'index.docker.io',
  'registry-1.docker.io',
  'registry.hub.docker.com',
  'registry.docker.io',
]);
/** Matches the `:tag`, `@digest` or both at the end of an image name. */
const VERSION = /(?::\w[\w.-]*)?(?:@[^/@]+)?$/;

export interface ImageReference {
  /** The host, with the port if one is named; `docker.io` for Docker Hub. */
  registry: string;
  /** The path in the registry: `library/nginx`. */
  path: string;
  /** The tag and digest, such as `:latest`, `@sha256:…` or both; '' if there is neither. */
  version: string;
}

export const canonicalRegistryHost = (host: string): string => (HUB_HOSTS.has(host) ? DOCKER_HUB : host);

/**
 * Parses an image name into normalized parts, so that `nginx` and `index.docker.io/library/nginx` give the same result.
 */
export function parseImageReference(image: string): ImageReference {
  const slash = image.indexOf('/');
  const first = image.slice(0, Math.max(0, slash));
  const hasHost = /[.:]/.test(first) || first === 'localhost' || first !== first.toLowerCase();
  const registry = hasHost ? canonicalRegistryHost(first) : DOCKER_HUB;
  const rest = hasHost ? image.slice(slash + 1) : image;
  const version = VERSION.exec(rest)?.[0] ?? '';
  const path = rest.slice(0, rest.length - version.length);
  return { registry, path: registry === DOCKER_HUB && !path.includes('/') ? `library/${path}` : path, version };
}

/** Returns an image's registry and path, without its tag or digest. */
export function imageRepositoryOf(image: string): string {
  const { registry, path } = parseImageReference(image);
  return `${registry}/${path}`;
}

/** Returns the canonical image name: `app` becomes `docker.io/library/app:latest`. */
export function fullImageName(image: string): string {
  const { registry, path, version } = parseImageReference(image);
  return `${registry}/${path}${version || ':latest'}`;
}

const PATTERNS = {
  /** The registry's host name does not resolve, or the resolver fails. */
  name: /no such host|server misbehaving|failure in name resolution|lookup \S+( on \S+)?: /i,
  /** There is no response at the registry's address. */
  network:
    /dial tcp|connection refused|connection reset|i\/o timeout|Client\.Timeout|deadline exceeded|network is unreachable|no route to host|handshake timeout|does not answer|nothing was heard|no data was received|proxyconnect/i,
  /** The registry, or a proxy in front of it, responds with a server error. */
  server:
    /\b5\d\d (?:Internal Server Error|Bad Gateway|Service (?:Temporarily )?Unavailable|Gateway Time-?out)|(?:status|status code|HTTP):? 5\d\d\b/i,
  /** The registry responds without TLS. */
  plain: /HTTP response to HTTPS client/i,
  /** The registry's certificate is not trusted. */
  trust: /x509:/i,
  /** The image exists, but not for this processor or system. */
  platform: /no matching manifest for|no match for platform|cannot be used on this platform/i,
  room: /no space left on device|disk quota exceeded/i,
  login:
    /unauthorized|authentication required|authorization failed|no basic auth credentials|(?<!permission )denied|forbidden/i,
  /** The registry limits requests, usually those without a login. */
  often: /toomanyrequests|too many requests|rate limit/i,
  missing: /manifest unknown|name unknown|not found|HTTP 404/i,
} as const;

/** The cause of a failed image pull, as recognised from the messages of container engines. */
export type ImagePullFailure = keyof typeof PATTERNS;

/**
 * Classifies a pull error; undefined for an unknown message. Words that are part of the name of `image` are ignored.
 */
export function classifyImagePullFailure(message: string, image?: string): ImagePullFailure | undefined {
  const path = image === undefined ? '' : parseImageReference(image).path.replace(/^library\//, '');
  const text = PATTERNS.login.test(path) || PATTERNS.often.test(path) ? message.replaceAll(path, 'IMAGE') : message;
  return (Object.keys(PATTERNS) as ImagePullFailure[]).find((kind) => PATTERNS[kind].test(text));
}

/** The note that the kubelet adds to an image pull error if the Pod could start with a different imagePullPolicy. */
export const IMAGE_ALREADY_ON_NODE_HINT = 'the node has an image of this name, but the pull policy is Always';
