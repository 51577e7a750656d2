/**
 * Periodically discovers targets over HTTP and DNS (`httpSDConfigs` and `dnsSDConfigs` of ScrapeConfigs). While a
 * source does not respond, its last targets are kept.
 * Source: Prometheus 3, documentation of http_sd_config and dns_sd_config.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ClusterNameResolver } from './cluster-names.ts';
import type { MetricsPageFetcher } from './fetch-page.ts';
import { createScrapeTargetBuilder, type ScrapeJob, TargetDroppedError } from './job.ts';
import { discoverDnsTargets, type TargetDiscoveryConfig } from './resolve-names.ts';
import { isScrapeTargetGroupList, SCRAPE_TARGET_GROUPS_EXAMPLE, type ScrapeTargetGroup } from './target-groups.ts';
import { SCRAPE_LIMITS, type ScrapeTarget } from './target.ts';

/** The maximum number of targets, both per source and in total. */
const FOUND_MAX = 2000;
const TIMEOUT_MS = 30_000;

export interface ScrapeTargetDiscoverer {
  use(discoveries: readonly TargetDiscoveryConfig[]): void;
  targets(): ScrapeTarget[];
  /** Returns the sources that did not respond, and the targets that are not scraped. */
  dropped(): { pool: string; why: string }[];
  /** Returns only the sources that did not respond, as errors of their ScrapeConfigs. */
  unanswered(): { pool: string; why: string; mistake: 'value' }[];
  stop(): void;
}

interface Source {
  discovery: TargetDiscoveryConfig;
  loop: PeriodicLoop;
  targets: ScrapeTarget[];
  dropped: string[];
  problem: string;
}

export function createScrapeTargetDiscoverer(options: {
  clock: Clock;
  log: Log;
  fetcher: Pick<MetricsPageFetcher, 'fetch'>;
  names: Pick<ClusterNameResolver, 'resolverFor'>;
  /** Called when the set of targets has changed. */
  changed: () => void;
}): ScrapeTargetDiscoverer {
  const { clock, log, fetcher, names, changed } = options;
  let sources = new Map<string, Source>();

  async function refreshSource(source: Source): Promise<void> {
    const { discovery } = source;
    const { job } = discovery;
    const before = JSON.stringify([source.targets, source.dropped, source.problem]);
    try {
      const found =
        discovery.type === 'http' ? await asked(discovery, fetcher) : await discoverDnsTargets(discovery, names);
      if (found.length > FOUND_MAX) throw new Error(`it names ${found.length} targets, more than ${FOUND_MAX}`);
      const { targetsMax = 0 } = job;
      if (targetsMax > 0 && found.length > targetsMax)
        throw new Error(`it names ${found.length} targets, more than targetLimit ${targetsMax}`);
      Object.assign(source, { ...targetsFrom(job, found), problem: '' });
    } catch (error) {
      const problem = `${nameOf(discovery)}: ${errorMessageOf(error)}`;
      if (problem !== source.problem)
        log.warn('failed to refresh the scrape targets', { pool: job.pool, error: problem });
      source.problem = problem;
    }
    if (![...sources.values()].includes(source)) return;
    if (JSON.stringify([source.targets, source.dropped, source.problem]) !== before) changed();
  }

  function begin(discovery: TargetDiscoveryConfig): Source {
    const loop = createLoop({ clock, run: () => refreshSource(source), pauseMs: discovery.refreshMs });
    const source: Source = { discovery, loop, targets: [], dropped: [], problem: '' };
    return source;
  }

  function stop(): void {
    for (const { loop } of sources.values()) loop.stop();
    sources = new Map();
  }

  return {
    use(discoveries) {
      const next = new Map<string, Source>();
      const begun: Source[] = [];
      for (const discovery of discoveries) {
        const key = JSON.stringify(discovery);
        const source = sources.get(key) ?? begin(discovery);
        if (!sources.has(key)) begun.push(source);
        next.set(key, source);
      }
      for (const [key, { loop }] of sources) if (!next.has(key)) loop.stop();
      sources = next;
      for (const { loop } of begun) loop.start(0);
    },
    targets: () => [...sources.values()].flatMap(({ targets }) => targets).slice(0, FOUND_MAX),
    dropped: () =>
      [...sources.values()].flatMap(({ discovery, dropped, problem }) =>
        [...dropped, ...(problem === '' ? [] : [problem])].map((why) => ({ pool: discovery.job.pool, why })),
      ),
    unanswered: () =>
      [...sources.values()].flatMap(({ discovery, problem: why }) =>
        why === '' ? [] : [{ pool: discovery.job.pool, why, mistake: 'value' }],
      ),
    stop,
  };
}

/** Names a discovery for error messages. The full URL is left out, because it may contain a password. */
const nameOf = (discovery: TargetDiscoveryConfig): string =>
  discovery.type === 'http'
    ? `httpSDConfigs, ${new URL(discovery.url).host}`
    : `dnsSDConfigs, ${discovery.names.join(', ')}`;

function targetsFrom(job: ScrapeJob, found: readonly Record<string, string>[]): Pick<Source, 'targets' | 'dropped'> {
  const make = createScrapeTargetBuilder(job);
  const dropped: string[] = [];
  const targets = found.flatMap((labels) => {
    try {
      return make(labels);
    } catch (error) {
      if (!(error instanceof TargetDroppedError)) throw error;
      dropped.push(`${labels['__address__']}: ${error.message}`);
      return [];
    }
  });
  return { targets, dropped };
}

async function asked(
  { url, address, serverName, access }: Extract<TargetDiscoveryConfig, { type: 'http' }>,
  fetcher: Pick<MetricsPageFetcher, 'fetch'>,
): Promise<Record<string, string>[]> {
  const { text } = await fetcher.fetch({
    url,
    timeoutMs: TIMEOUT_MS,
    limits: SCRAPE_LIMITS,
    accept: 'application/json',
    outside: address === undefined ? {} : { address },
    ...(serverName !== undefined && { serverName }),
    access: access ?? { isVerified: true },
  });
  const groups = JSON.parse(text) as ScrapeTargetGroup[];
  if (!isScrapeTargetGroupList(groups))
    throw new Error(`it must answer with a list such as ${SCRAPE_TARGET_GROUPS_EXAMPLE}`);
  return groups.flatMap(({ targets = [], labels = {} }) =>
    targets.map((target) => ({ __meta_url: url, ...labels, __address__: target })),
  );
}
