/**
 * Reads the files that ScrapeConfigs name in `fileSDConfigs`. The Prometheus operator mounts ConfigMaps and Secrets
 * into the Prometheus container. Here the same paths refer to the ConfigMaps and Secrets of the ScrapeConfig's own
 * namespace:
 * /etc/prometheus/configmaps/NAME/KEY, /etc/prometheus/secrets/NAME/KEY
 */
import {
  isScrapeTargetGroupList,
  SCRAPE_TARGET_GROUPS_EXAMPLE,
  type ScrapeTargetGroup,
} from '#src/telemetry/scrape/target-groups.ts';
import type { ReadScrapeTargetFile, ScrapeConfig } from './scrape-configs.ts';
import type { ReadSecretOrConfigMap } from './secret-texts.ts';

const PATH = /^\/etc\/prometheus\/(configmaps|secrets)\/([^/]+)\/([^/]+)$/;

/**
 * Reads the ConfigMaps and Secrets for all files in advance, so that target discovery can run synchronously.
 * @throws those of `read`.
 */
export async function readScrapeTargetFiles(
  configs: readonly ScrapeConfig[],
  read: ReadSecretOrConfigMap,
  parse: (text: string) => unknown,
): Promise<ReadScrapeTargetFile> {
  const objects = new Map<string, ReadonlyMap<string, string> | undefined>();
  for (const { metadata, spec } of configs)
    for (const path of (spec?.fileSDConfigs ?? []).flatMap(({ files = [] }) => files)) {
      const place = placeOf(metadata.namespace ?? '', path);
      if (place !== undefined && !objects.has(place.id)) objects.set(place.id, await read(place));
    }
  return (namespace, path) => {
    const place = placeOf(namespace, path);
    if (place === undefined)
      throw new Error(
        `files has '${path}'; it must be a key of a ConfigMap or Secret, /etc/prometheus/configmaps/NAME/KEY or /etc/prometheus/secrets/NAME/KEY`,
      );
    const { kind, name, key } = place;
    const entries = [...(objects.get(place.id) ?? [])].filter(([own]) => isMatch(key, own));
    if (entries.length === 0) throw new Error(`there is no ${kind} ${namespace}/${name} with the key '${key}'`);
    return entries.flatMap(([own, text]) => groupsIn(text, parse, `the key '${own}' of ${kind} ${namespace}/${name}`));
  };
}

function placeOf(
  namespace: string,
  path: string,
): (Parameters<ReadSecretOrConfigMap>[0] & { key: string; id: string }) | undefined {
  const [, folder, name, key] = PATH.exec(path) ?? [];
  if (folder === undefined || name === undefined || key === undefined) return undefined;
  const kind = folder === 'secrets' ? 'Secret' : 'ConfigMap';
  return { kind, namespace, name, key, id: `${kind}/${namespace}/${name}` };
}

/** Matches a key against the last segment of a path, which may contain one `*`. */
function isMatch(pattern: string, key: string): boolean {
  const [begin = '', ...rest] = pattern.split('*');
  if (rest.length === 0) return key === pattern;
  const end = rest.join('*');
  return key.length >= begin.length + end.length && key.startsWith(begin) && key.endsWith(end);
}

function groupsIn(text: string, parse: (text: string) => unknown, where: string): readonly ScrapeTargetGroup[] {
  let value: unknown;
  try {
    value = parse(text);
  } catch {
    // The parser's error is discarded because it quotes the text, which may be a secret, and this message appears in
    // Events.
    throw new Error(`${where} is no valid YAML or JSON; it must be a list such as ${SCRAPE_TARGET_GROUPS_EXAMPLE}`);
  }
  if (!isScrapeTargetGroupList(value))
    throw new Error(`${where} must be a list such as ${SCRAPE_TARGET_GROUPS_EXAMPLE}`);
  return value as ScrapeTargetGroup[];
}
