/**
 * Resolves a kind or a name such as `deploy` to its API resource, as kubectl does. Results are cached for later runs.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { TestbedApiClient, TestbedClock } from '#src/lab/controllers/stage.ts';

/** The longest wait for a new CustomResourceDefinition to be served. */
const SERVED_MS_MAX = 10_000;
const RETRY_MS = 250;

export interface DiscoveredResource {
  /** `/api/v1` or `/apis/GROUP/VERSION`. */
  base: string;
  /** The plural name of the resource. */
  name: string;
  kind: string;
  namespaced: boolean;
  singularName?: string;
  shortNames?: string[];
}

type Cluster = TestbedApiClient & { time: TestbedClock };

export class ResourceDiscovery {
  readonly #found = new Map<string, DiscoveredResource>();
  readonly #remedy: string;

  /** Creates the resolver of kind names. `remedy` is the advice appended to the error message for an unknown kind. */
  constructor({ remedy = "check the name, or put its definition first in 'setup'" } = {}) {
    this.#remedy = remedy;
  }

  /**
   * Finds the resource named by `word`. Without `apiVersion`, `word` may end in its group: `widgets.example.com`.
   * @throws LAB_STORY.
   */
  async find(cluster: Cluster, word: string, apiVersion?: string): Promise<DiscoveredResource> {
    const key = `${word} ${apiVersion}`;
    for (const endMs = cluster.time.nowMs() + SERVED_MS_MAX; !this.#found.has(key);) {
      const resource = await search(cluster, word, apiVersion);
      if (resource !== undefined) this.#found.set(key, resource);
      else if (cluster.time.nowMs() < endMs) await cluster.time.sleep(RETRY_MS);
      else {
        const what = apiVersion === undefined ? `'${word}'` : `'${word}' in ${apiVersion}`;
        throw new KontikiError('LAB_STORY', `the cluster has no kind ${what}; ${this.#remedy}`, 'never');
      }
    }
    return this.#found.get(key)!;
  }
}

async function search(
  api: TestbedApiClient,
  word: string,
  apiVersion: string | undefined,
): Promise<DiscoveredResource | undefined> {
  const [short, ...groupParts] = word.toLowerCase().split('.');
  const group = groupParts.join('.');
  for (const version of apiVersion === undefined ? await preferredVersions(api) : [apiVersion]) {
    if (group !== '' && !version.startsWith(`${group}/`)) continue;
    const base = `${version === 'v1' ? '/api' : '/apis'}/${version}`;
    const { resources = [] } = (await api.send('GET', base)).body as { resources?: DiscoveredResource[] };
    const found = resources.find(
      ({ name, kind, singularName, shortNames = [] }) =>
        !name.includes('/') && [name, kind.toLowerCase(), singularName, ...shortNames].includes(short),
    );
    if (found !== undefined) return { ...found, base };
  }
  return undefined;
}

async function preferredVersions(api: TestbedApiClient): Promise<string[]> {
  const { groups = [] } = (await api.send('GET', '/apis')).body as {
    groups?: { preferredVersion: { groupVersion: string } }[];
  };
  return ['v1', ...groups.map(({ preferredVersion }) => preferredVersion.groupVersion)];
}

export function discoveredObjectPath(
  { base, name, namespaced }: DiscoveredResource,
  namespace: string,
  objectName: string,
): string {
  return `${base}${namespaced ? `/namespaces/${encodeURIComponent(namespace)}` : ''}/${name}/${encodeURIComponent(objectName)}`;
}
