/**
 * Fetches charts from the Helm repositories that an administrator has configured. A node contacts no other server on
 * behalf of its users, so that the dashboard does not give them access to the node's network.
 *   GET /ui/api/charts?chart=NAME: the versions of a chart in each repository
 *   GET /ui/api/chart?repository=NAME&chart=NAME&version=VERSION: the archive of one version
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Http } from '#src/base/ports/http.ts';
import { sha256 } from '#src/base/sha256.ts';
import { readClusterSettingsSection } from '#src/client/cluster-settings.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { ChartRepository } from './answers.ts';
import { CHART_NAME_PATTERN, parseChartVersions } from '#src/dashboard/helm/repository.ts';
import { DASHBOARD_SERVER_IDENTITY } from '#src/health/server-identity.ts';

const REPOSITORIES_MAX = 10;
const INDEX = { bytesMax: 20 * 1024 * 1024, timeoutMs: 15_000 };
/** Download limits for a chart archive. Helm stores a chart in a Secret, which holds at most 1 MB. */
const ARCHIVE = { bytesMax: 10 * 1024 * 1024, timeoutMs: 30_000 };
const ARCHIVES_AT_ONCE_MAX = 8;
const REDIRECTS_MAX = 3;
/** A repository index is fetched at most once in this interval, however many users request it. */
const FRESH_MS = 60_000;

/** A repository URL may contain neither a password nor shell metacharacters, because the page shows it in a command. */
const ADDRESS = /^https?:\/\/[\w.:[\]-]+(?:\/[\w.~%+/-]*)?$/;

interface Repository {
  name: string;
  url: string;
}

/**
 * Parses the configured Helm repositories. @throws Error that names the invalid entry, its value and the expected form.
 */
export function parseChartRepositories(data: Readonly<Record<string, string>> = {}): Repository[] {
  const all = Object.entries(data).map(([name, text]) => {
    const url = text.trim().replace(/\/+$/, '');
    if (!ADDRESS.test(url) || !URL.canParse(url))
      throw new Error(
        `'${name}' is '${text}'; it must be the https:// or http:// URL of a Helm repository, without password and query`,
      );
    return { name, url };
  });
  if (all.length > REPOSITORIES_MAX)
    throw new Error(`there are ${all.length} repositories; the limit is ${REPOSITORIES_MAX}`);
  return all;
}

export interface ChartFetcher {
  /**
   * Lists the versions of a chart in each repository. If a repository fails, its `problem` field holds the reason.
   * @throws ApiError 400, 503.
   */
  versions(chart: string): Promise<ChartRepository[]>;
  /** Downloads the archive of one chart version. @throws ApiError 404, 429, 503. */
  archive(asked: { repository: string; chart: string; version: string }): Promise<Uint8Array>;
}

export function createChartFetcher(of: { registry: Registry; http: Pick<Http, 'fetch'>; clock: Clock }): ChartFetcher {
  const { registry, http, clock } = of;
  const indexes = new Map<string, Promise<string>>();
  let archives = 0;

  async function named(): Promise<Repository[]> {
    const own = registry.clientFor(DASHBOARD_SERVER_IDENTITY);
    const found = await readClusterSettingsSection(own, 'helmRepositories', { resourceVersion: '0' });
    try {
      return parseChartRepositories(found?.data);
    } catch {
      // The error message quotes the configuration object, which users may not read, so it is not passed on.
      throw unavailable(`${found?.place} is invalid; an administrator sees the reason when applying it`);
    }
  }

  /**
   * Downloads a URL and follows redirects. Only the origin of the configured repository (`home`) may have a local
   * address. @throws Error
   */
  async function download(first: URL, home: URL, { bytesMax, timeoutMs }: typeof INDEX): Promise<Uint8Array> {
    const endMs = clock.monotonicMs() + timeoutMs;
    let url = first;
    for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects += 1) {
      if (!isWeb(url)) throw new Error(`${url.href} is not an https:// or http:// URL`);
      const { status, headers, body } = await http.fetch({
        method: 'GET',
        url: url.href,
        systemAuthorities: true,
        timeoutMs: Math.max(1, endMs - clock.monotonicMs()),
        bodyBytesMax: bytesMax,
        ...(url.origin !== home.origin && { isOutside: true }),
      });
      if (status === 200) return body;
      const next = headers['location'];
      if (status < 300 || status > 399 || next === undefined || !URL.canParse(next, url.href))
        throw new Error(`${url.href} answers with status ${status}`);
      url = new URL(next, url);
    }
    throw new Error(`${first.href} redirects more than ${REDIRECTS_MAX} times`);
  }

  function indexOf({ url }: Repository): Promise<string> {
    const known = indexes.get(url);
    if (known !== undefined) return known;
    const forget = (): void => void indexes.delete(url);
    const asked = download(new URL(`${url}/index.yaml`), new URL(url), INDEX).then((bytes) => {
      clock.after(FRESH_MS, forget);
      return new TextDecoder().decode(bytes);
    });
    indexes.set(url, asked);
    asked.catch(forget);
    return asked;
  }

  async function archiveFrom(repository: Repository, { chart, version }: { chart: string; version: string }) {
    const entry = parseChartVersions(await indexOf(repository), chart).find((one) => one.version === version);
    if (entry === undefined)
      throw new ApiError(404, 'NotFound', `the repository ${repository.name} has no chart ${chart} ${version}`);
    if (!URL.canParse(entry.url, `${repository.url}/`)) throw new Error(`its index has the wrong URL '${entry.url}'`);
    const bytes = await download(new URL(entry.url, `${repository.url}/`), new URL(repository.url), ARCHIVE);
    const digest = entry.digest?.replace(/^sha256:/, '').toLowerCase();
    if (digest !== undefined && digest !== sha256(bytes).toHex())
      throw new Error(`the archive of ${chart} ${version} is not the one in the index: its SHA-256 differs`);
    return bytes;
  }

  return {
    async versions(chart) {
      if (!CHART_NAME_PATTERN.test(chart))
        throw new ApiError(400, 'BadRequest', `'chart' is '${chart}'; it must be the name of a chart`);
      return await Promise.all(
        (await named()).map(async (repository) => {
          try {
            const all = parseChartVersions(await indexOf(repository), chart);
            const versions = all.filter(({ url }) => !url.startsWith('oci:'));
            return {
              ...repository,
              versions: versions.map(({ version, appVersion }) => ({ version, ...(appVersion && { appVersion }) })),
              ...(versions.length < all.length && {
                problem: 'some versions are in an OCI registry; use Helm for those',
              }),
            };
          } catch (error) {
            return { ...repository, versions: [], problem: errorMessageOf(error) };
          }
        }),
      );
    },
    async archive(asked) {
      const repository = (await named()).find(({ name }) => name === asked.repository);
      if (repository === undefined)
        throw new ApiError(404, 'NotFound', `there is no repository '${asked.repository}' among those of this cluster`);
      if (archives >= ARCHIVES_AT_ONCE_MAX)
        throw new ApiError(429, 'TooManyRequests', 'too many charts are fetched at the moment; try again');
      archives += 1;
      try {
        return await archiveFrom(repository, asked);
      } catch (error) {
        throw isApiError(error) ? error : unavailable(`the repository ${repository.name}: ${errorMessageOf(error)}`);
      } finally {
        archives -= 1;
      }
    },
  };
}

const unavailable = (why: string): ApiError => new ApiError(503, 'ServiceUnavailable', why);
const isWeb = ({ protocol }: URL): boolean => protocol === 'https:' || protocol === 'http:';
