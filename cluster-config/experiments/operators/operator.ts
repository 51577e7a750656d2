/**
 * A small operator. Each Database gets a Secret with a random password, a ConfigMap, and the password's checksum in its status. The
 * Secret stands for data that the garbage collector does not remove, so a finalizer does. $MISTAKE plants one mistake.
 */
import { hash, randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import type * as client from './client.ts';

type Resource = client.Resource;

/** What the operator gets from its process, or from the simulator (simulated.ts). */
export interface Means extends Pick<typeof client, 'ask' | 'follow'> {
  env: Readonly<Record<string, string | undefined>>;
  sleep: (ms: number) => Promise<void>;
  uuid: () => string;
  complain: (text: string) => void;
}

const FINALIZER = 'example.com/secret';
const DATABASES = '/apis/example.com/v1/namespaces/default/databases';
const SECRETS = '/api/v1/namespaces/default/secrets';
const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps';
const RETRY_MS = 100;

export async function operate({ ask, follow, env, sleep, uuid, complain }: Means): Promise<void> {
  const MISTAKE = env['MISTAKE'];
  for await (const { type, object } of follow(DATABASES)) {
    for (let attempt = 1; ; attempt += 1) {
      try {
        await reconcile(object, type === 'DELETED');
        break;
      } catch (error) {
        complain(`${object.metadata.name}: ${String(error)}`);
        // A write that failed may have been applied all the same, so only another look tells what is left to do.
        if (MISTAKE === 'gives-up' || attempt === 5) break;
        await sleep(RETRY_MS * attempt);
      }
    }
  }

  async function reconcile(seen: Resource, isGone: boolean): Promise<void> {
    const { name } = seen.metadata;
    const path = `${DATABASES}/${name}`;
    if (isGone && MISTAKE === 'no-finalizer') await ask('DELETE', `${SECRETS}/${name}`);
    if (isGone) return;
    // A watch may be behind, and then shows an object that another of the same name has replaced.
    const database = MISTAKE === 'trusts-cache' ? seen : await ask('GET', path);
    if (database === undefined) return;
    const { resourceVersion, deletionTimestamp, finalizers = [] } = database.metadata;
    const setFinalizers = (to: string[]) => ask('PATCH', path, { metadata: { resourceVersion, finalizers: to } });
    if (deletionTimestamp !== undefined) {
      await ask('DELETE', `${SECRETS}/${name}`);
      await setFinalizers(finalizers.filter((one) => one !== FINALIZER));
    } else if (!finalizers.includes(FINALIZER) && MISTAKE !== 'no-finalizer') {
      await setFinalizers([...finalizers, FINALIZER]);
    } else {
      const existing = await ask('GET', `${SECRETS}/${name}`);
      if (existing !== undefined && MISTAKE === 'checks-only-secret') return;
      const secret = existing ?? (await createSecret(name));
      await ensureConfigMap(database);
      const checksum = hash('sha256', secret?.data?.['password'] ?? '');
      if (database.status?.checksum !== checksum)
        await ask('PATCH', `${path}/status`, { metadata: { resourceVersion }, status: { checksum } });
    }
  }

  function createSecret(name: string): Promise<Resource | undefined> {
    const secret = { apiVersion: 'v1', kind: 'Secret', metadata: { name }, data: { password: btoa(uuid()) } };
    // A create fails when another instance was first. An apply replaces its password.
    if (MISTAKE === 'overwrites-secret') return ask('APPLY', `${SECRETS}/${name}?fieldManager=operator`, secret);
    return ask('POST', SECRETS, secret);
  }

  async function ensureConfigMap({ metadata: { name, uid }, spec }: Resource): Promise<void> {
    const found = await ask('GET', `${CONFIG_MAPS}?labelSelector=database=${name}`);
    if (found?.items?.length) return;
    const ownerReferences = [{ apiVersion: 'example.com/v1', kind: 'Database', name, uid }];
    // Two instances may both find none. With a fixed name only one of them can create it.
    const naming = MISTAKE === 'generates-name' ? { generateName: `${name}-` } : { name };
    await ask('POST', CONFIG_MAPS, {
      metadata: { ...naming, labels: { database: name }, ownerReferences },
      data: spec,
    });
  }
}

// Node 20 and 22 may lack `import.meta.main`.
if (import.meta.main ?? process.argv[1] === import.meta.filename) {
  const { ask, follow } = await import('./client.ts');
  await operate({ ask, follow, env: process.env, sleep: setTimeout, uuid: randomUUID, complain: console.error });
}
