/** Reads the objects of an old cluster through its API. It sends nothing but GET, and asks only for the Secrets that sites name. */
import type { KubeObject } from '#src/api/object.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { loginSecretKeysOf } from '#src/network/ingress/annotations.ts';
import { findControllerWorkloads } from '#src/network/ingress/migration/controller-workload.ts';
import { ClusterExport, recordOf, recordsOf, textOf, textsOf } from '#src/network/ingress/migration/export.ts';
import type { KubeconfigApiClient } from '../local/user-kubeconfig.ts';
import { badExport } from './files.ts';
import { CHECKED_KINDS, type ExportedObjects } from './objects.ts';

const PAGE_ITEMS = 250;
const PAGES_MAX = 2000;
/** These are many and large, and their owners or their names say all that is needed. */
const NOT_LISTED = /^(?:Secret|ConfigMap)$/;
/** Groups that only compute their answers. They are often down, and hold no objects. */
const COMPUTED_GROUP = /metrics\.k8s\.io$/;

/** @throws CLI_BAD_EXPORT if the cluster does not answer. What the user may not read is noted as unread. */
export async function readLiveCluster(
  api: Pick<KubeconfigApiClient, 'get' | 'server'>,
  into: ExportedObjects,
): Promise<void> {
  const orNoted = async (what: string, read: () => Promise<void>): Promise<void> =>
    await read().catch((error: unknown) => {
      if (!isKontikiError(error, 'CLI_REFUSED')) throw error;
      into.unread.push(`${what}: ${error.message}`);
    });

  async function list(path: string, query: Record<string, string> = {}): Promise<void> {
    let next = '';
    for (let page = 0; page < PAGES_MAX; page += 1) {
      const search = new URLSearchParams({
        ...query,
        limit: String(PAGE_ITEMS),
        ...(next !== '' && { continue: next }),
      });
      const answer = recordOf(await api.get(`${path}?${search.toString()}`));
      await into.add({ ...answer, items: answer['items'] ?? [] }, path);
      next = textOf(recordOf(answer['metadata'])['continue']) ?? '';
      if (next === '') return;
    }
    into.unread.push(`${path} has more than ${PAGES_MAX * PAGE_ITEMS} objects`);
  }

  try {
    const groups = recordsOf(recordOf(await api.get('/apis'))['groups']).filter(
      ({ name }) => !COMPUTED_GROUP.test(String(name)),
    );
    for (const versions of [['/api/v1'], ...groups.map(pathsOfGroup)]) {
      // A group's kinds are spread over its versions, and each is read in the first that has it.
      const seen = new Set<unknown>();
      for (const base of versions)
        await orNoted(base, async () => {
          for (const { name, kind, verbs } of recordsOf(recordOf(await api.get(base))['resources'])) {
            const isWanted =
              CHECKED_KINDS.test(String(kind)) && !NOT_LISTED.test(String(kind)) && textsOf(verbs).includes('list');
            if (!isWanted || seen.has(kind)) continue;
            seen.add(kind);
            await orNoted(String(name), () => list(`${base}/${String(name)}`));
          }
        });
    }
    const cluster = new ClusterExport(into.all);
    for (const namespace of new Set(findControllerWorkloads(cluster).map(({ object }) => object.metadata?.namespace)))
      await orNoted(`the ConfigMaps of ${namespace}`, () => list(`/api/v1/namespaces/${namespace}/configmaps`));
    for (const key of secretKeysOf(new ClusterExport(into.all))) {
      const [namespace, name] = key.split('/').map(encodeURIComponent);
      await orNoted(`the Secret ${key}`, () =>
        list(`/api/v1/namespaces/${namespace}/secrets`, { fieldSelector: `metadata.name=${name}` }),
      );
    }
  } catch (error) {
    throw badExport(`${api.server}: ${errorMessageOf(error)}`, error);
  }
}

function pathsOfGroup({ preferredVersion, versions }: Record<string, unknown>): string[] {
  const all = [...recordsOf(preferredVersion), ...recordsOf(versions)];
  return [...new Set(all.map(({ groupVersion }) => `/apis/${String(groupVersion)}`))];
}

function secretKeysOf(cluster: ClusterExport): Set<string> {
  const inHome = ({ metadata }: KubeObject, names: unknown): string[] =>
    textsOf(names).map((name) => `${metadata?.namespace}/${name}`);
  return new Set([
    ...cluster.ofKind<Ingress>('Ingress').flatMap((one) => [
      ...loginSecretKeysOf(one, []),
      ...inHome(
        one,
        one.spec?.tls?.map(({ secretName }) => secretName),
      ),
    ]),
    ...cluster.ofKind('Middleware', 'TLSOption', 'IngressRoute').flatMap((one) => {
      const { basicAuth, clientAuth, tls } = recordOf(one.spec);
      return inHome(
        one,
        [recordOf(basicAuth)['secret'], recordOf(clientAuth)['secretNames'], recordOf(tls)['secretName']].flat(),
      );
    }),
  ]);
}
