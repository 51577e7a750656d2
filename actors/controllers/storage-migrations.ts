/**
 * Carries out StorageVersionMigrations: it writes every object of a resource again, which stores it in the current
 * storage version, and then removes the other versions from the CRD's `status.storedVersions`. Source: KEP-4192.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { formatTime, isConditionTrue, type KubeObject, withCondition } from '#src/api/object.ts';
import type { StorageVersionMigration } from '#src/api/objects/storage.ts';
import {
  CUSTOM_RESOURCE_DEFINITIONS,
  groupQualifiedResourceName,
  STORAGE_VERSION_MIGRATIONS,
} from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Client, Write } from '#src/client/client.ts';
import type { ControllerContext } from './context.ts';
import { type ControlLoop, createKeyedLoop } from './control-loop.ts';

const PAGE_OBJECTS = 100;

type State = readonly [type: 'Running' | 'Succeeded' | 'Failed', reason: string, message: string];

const isFinished = ({ status }: StorageVersionMigration): boolean =>
  ['Succeeded', 'Failed'].some((type) => isConditionTrue(status?.conditions, type));

export function migrateStorageVersions(context: ControllerContext): ControlLoop {
  const { client, clock, informers } = context;
  const migrations = informers.whole<StorageVersionMigration>(STORAGE_VERSION_MIGRATIONS);

  function report(migration: StorageVersionMigration, [type, reason, message]: State, term: number) {
    const now = formatTime(clock.wallMs());
    const common = { reason, message, lastTransitionTime: now };
    let conditions = withCondition(migration.status?.conditions, { ...common, type, status: 'True' }, now);
    if (type !== 'Running')
      conditions = withCondition(
        conditions,
        { ...common, type: 'Running', status: 'False', message: type === 'Failed' ? message : '' },
        now,
      );
    const object = { ...migration, status: { ...migration.status, conditions } };
    return client.update<StorageVersionMigration>(STORAGE_VERSION_MIGRATIONS, object, { term, subresource: 'status' });
  }

  // A migration that a new leader finds unfinished starts again. That rewrites no object twice.
  const loop = createKeyedLoop(context, {
    name: 'storage-migrations',
    workers: 1,
    // A conflict may concern a migrated object or its CRD, of which no watch here would tell.
    outdated: [],
    keys: () => migrations.list().map(({ metadata }) => metadata.name ?? ''),
    async handle(name, term) {
      const migration = migrations.get(undefined, name);
      if (migration === undefined || isFinished(migration)) return;
      const running = await report(migration, ['Running', 'StorageVersionMigrationInProgress', ''], term);
      await report(running, await migrate(client, migration, term), term);
    },
  });
  migrations.onChange((type, migration) => {
    if (type !== 'DELETED' && !isFinished(migration)) loop.enqueue(migration.metadata.name ?? '');
  });
  return loop;
}

/** Returns the final state. @throws what another attempt may overcome, such as a webhook that does not answer. */
async function migrate(client: Client, { spec }: StorageVersionMigration, term: number): Promise<State> {
  const { group = '', resource = '' } = spec?.resource ?? {};
  const title = groupQualifiedResourceName({ group, version: '', resource });
  const failed = (message: string): State => ['Failed', 'StorageVersionMigrationFailed', message];
  const kind = client.kinds().find((one) => one.group === group && one.resource === resource);
  if (kind === undefined || !kind.verbs.includes('patch'))
    return failed(`${title} is no stored resource of this cluster`);
  const readDefinition = async () =>
    kind.custom && (await client.get<CustomResourceDefinition>(CUSTOM_RESOURCE_DEFINITIONS, title));
  const before = await readDefinition();
  const outcome = await rewriteAll(client, kind, term);
  if ('refusal' in outcome) return failed(outcome.refusal);
  const after = await readDefinition();
  if (after !== undefined) {
    if (after.metadata.generation !== before?.metadata.generation)
      return failed(`the definition of ${title} changed during the migration; create another one`);
    const storedVersions = after.spec.versions.filter(({ storage }) => storage).map(({ name }) => name);
    const updated = { ...after, status: { ...after.status, storedVersions } };
    await client.update(CUSTOM_RESOURCE_DEFINITIONS, updated, { term, subresource: 'status' });
  }
  return ['Succeeded', 'StorageVersionMigrationSucceeded', `${outcome.count} objects are in the storage version`];
}

async function rewriteAll(
  client: Client,
  kind: ApiKind,
  term: number,
): Promise<{ count: number } | { refusal: string }> {
  let count = 0;
  let next: string | undefined;
  do {
    const page = await client.list(kind, { limit: PAGE_OBJECTS, isLean: true, ...(next ? { continue: next } : {}) });
    const writes = page.items.map((object) => emptyPatch(kind, object));
    const results = writes.length === 0 ? [] : await client.batch(writes, { term });
    for (const result of results) {
      if (result.ok || isApiError(result.error, 'NotFound')) continue;
      const { error } = result;
      if (!isApiError(error) || ![400, 403, 422].includes(error.status)) throw error;
      return { refusal: errorMessageOf(error) };
    }
    count += writes.length;
    next = page.metadata.continue;
  } while (next);
  return { count };
}

function emptyPatch(resource: ApiKind, { metadata: { namespace, name = '' } = {} }: KubeObject): Write {
  return { verb: 'patch', resource, namespace, name, patch: { type: 'merge', body: {} } };
}
