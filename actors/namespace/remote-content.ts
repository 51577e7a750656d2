/**
 * Empties a namespace on the aggregated API servers that APIServices name. Each server lists its resources and deletes
 * its objects itself.
 * After kubernetes/pkg/controller/namespace/deletion, 1.36.
 */
import type { ApiServiceObject } from '#actors/controllers/api-services.ts';
import type { CallAggregatedApi, ControllerContext } from '#actors/controllers/context.ts';
import { findCondition } from '#src/api/object.ts';
import { groupQualifiedResourceName } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { NamespaceSweep } from './namespace-content.ts';

/**
 * The page size of a list. If objects must be deleted one by one, the next sweep handles those beyond the first page.
 */
const PAGE_OBJECTS = 500;
const DELETION = { apiVersion: 'v1', kind: 'DeleteOptions', propagationPolicy: 'Background' };
/** The HTTP status codes that mean that a server does not support a deletion, for the whole collection or at all. */
const UNSUPPORTED: ReadonlySet<number> = new Set([404, 405]);

interface Remote {
  group: string;
  version: string;
  resource: string;
}

interface RemoteList {
  metadata?: { remainingItemCount?: number };
  items?: { metadata?: { name?: string; finalizers?: string[] } }[];
}

interface RemoteSweeping {
  servers: readonly ApiServiceObject[];
  namespace: string;
  askApi: CallAggregatedApi;
  readApi: NonNullable<ControllerContext['readApi']>;
  /**
   * Throws if this namespace should no longer be emptied. This check is needed because aggregated servers do not
   * enforce the leader's term.
   */
  confirm: () => Promise<void>;
}

/** Deletes the namespace's objects on aggregated API servers where possible, and reports what is left and why. */
export async function sweepRemoteNamespaceContent(sweeping: RemoteSweeping): Promise<Omit<NamespaceSweep, 'ageMs'>> {
  const swept = { remaining: {} as Record<string, number>, finalizers: {} as Record<string, number> };
  const failures: string[] = [];
  const { found, undiscovered } = await discover(sweeping);
  for (const remote of found) {
    await sweeping.confirm();
    try {
      await deleteRemote(remote, sweeping);
      const { items = [], metadata } = (await list(remote, sweeping)) ?? {};
      if (items.length === 0) continue;
      swept.remaining[groupQualifiedResourceName(remote)] = items.length + (metadata?.remainingItemCount ?? 0);
      for (const finalizer of items.flatMap((item) => item.metadata?.finalizers ?? []))
        swept.finalizers[finalizer] = (swept.finalizers[finalizer] ?? 0) + 1;
    } catch (error) {
      failures.push(`${groupQualifiedResourceName(remote)}: ${errorMessageOf(error)}`);
    }
  }
  return { ...swept, failures, undiscovered };
}

/** The resources that can be deleted in a namespace, each in the version that its group prefers. */
async function discover({ servers, namespace, readApi }: RemoteSweeping) {
  const byPreference = servers.toSorted((a, b) => (b.spec?.versionPriority ?? 0) - (a.spec?.versionPriority ?? 0));
  const answers = await Promise.all(byPreference.map(async (server) => await resourcesOf(server, readApi)));
  const found = new Map<string, Remote>();
  const undiscovered: string[] = [];
  for (const [at, { spec }] of byPreference.entries()) {
    const { group = '', version = '', service } = spec ?? {};
    const resources = answers[at];
    // Do not wait for a server that runs in this namespace: it is deleted with it, and would never respond again.
    if (resources === undefined && service?.namespace !== namespace) undiscovered.push(`${group}/${version}`);
    for (const resource of resources ?? []) {
      const remote = { group, version, resource };
      if (!found.has(groupQualifiedResourceName(remote))) found.set(groupQualifiedResourceName(remote), remote);
    }
  }
  return { found: [...found.values()], undiscovered: undiscovered.toSorted() };
}

/** Returns the resources that a server lists in its discovery; undefined if it does not respond. */
async function resourcesOf(
  { spec, status }: ApiServiceObject,
  readApi: RemoteSweeping['readApi'],
): Promise<string[] | undefined> {
  // Skip a server that is known to be unavailable, so that no time is lost.
  if (findCondition(status?.conditions, 'Available')?.status === 'False') return undefined;
  try {
    const said = (await readApi(spec?.group ?? '', spec?.version ?? '', '')) as { resources?: unknown } | undefined;
    if (!Array.isArray(said?.resources)) return undefined;
    return (said.resources as { name?: string; namespaced?: boolean; verbs?: string[] }[])
      .filter(({ name = '', namespaced, verbs }) => namespaced === true && !name.includes('/') && canDelete(verbs))
      .map(({ name = '' }) => name);
  } catch {
    return undefined; // The server's APIService already reports the reason.
  }
}

const canDelete = (verbs: unknown): boolean => Array.isArray(verbs) && verbs.includes('delete');

async function deleteRemote(remote: Remote, sweeping: RemoteSweeping): Promise<void> {
  if (await tryDelete(remote, '', sweeping)) return;
  const { items = [] } = (await list(remote, sweeping)) ?? {};
  for (const { metadata } of items) await tryDelete(remote, `/${encodeURIComponent(metadata?.name ?? '')}`, sweeping);
}

/**
 * Deletes a collection or one object. Returns false if the server does not support that, or if the object does not
 * exist.
 */
async function tryDelete(remote: Remote, name: string, sweeping: RemoteSweeping): Promise<boolean> {
  const path = `${pathOf(remote, sweeping)}${name}`;
  return (await requestRemote(remote, { method: 'DELETE', path, body: DELETION }, sweeping)) !== undefined;
}

/** Lists the objects of a resource; undefined if the server does not support listing it. */
async function list(remote: Remote, sweeping: RemoteSweeping): Promise<RemoteList | undefined> {
  const path = `${pathOf(remote, sweeping)}?limit=${PAGE_OBJECTS}`;
  return (await requestRemote(remote, { method: 'GET', path }, sweeping)) as RemoteList | undefined;
}

const pathOf = ({ resource }: Remote, { namespace }: RemoteSweeping): string =>
  `/namespaces/${namespace}/${encodeURIComponent(resource)}`;

async function requestRemote(
  { group, version }: Remote,
  call: Pick<Parameters<CallAggregatedApi>[0], 'method' | 'path' | 'body'>,
  { askApi }: RemoteSweeping,
): Promise<object | undefined> {
  const answer = await askApi({ group, version, ...call });
  if (answer === undefined || UNSUPPORTED.has(answer.status)) return undefined;
  const said = (answer.body ?? {}) as { message?: string };
  if (answer.status < 300) return said;
  throw new Error(said.message ?? `the server answered with status ${answer.status}`);
}
