/**
 * A `Client` whose requests and watch events pass through an experiment's fault injector. It is the simulator's
 * equivalent of the proxy used for real processes.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import { groupQualifiedResourceName, type ResourceRef } from '#src/api/resources.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import {
  type Client,
  type ObjectWatch,
  type WatchOptions,
  type Write,
  type WriteOptions,
  writingVerbs,
} from '#src/client/client.ts';
import type { ControllerRequestGate, InterceptedWrite } from '#src/lab/controllers/stage.ts';

type Result = Awaited<ReturnType<Client['batch']>>[number];

export interface GatedClientOptions {
  gate: ControllerRequestGate;
  /** Waits for the time that a request takes to reach the server. */
  travel: () => Promise<void>;
  /** The name of the controller that uses this client, if an instance runs several. */
  by?: string | undefined;
  /** Receives each watch, so that it can be cancelled when the instance is killed. */
  onWatch: (watch: ObjectWatch) => void;
}

export function createGatedClient(client: Client, { gate, travel, by, onWatch }: GatedClientOptions): Client {
  const read = async <T>(ask: () => Promise<T>): Promise<T> => {
    await gate.read();
    return await ask();
  };

  /** A lost response leaves the outcome of the whole batch unknown, as when a proposal times out. */
  const gated = async (writes: readonly Write[], send: (write: Write) => Promise<Result>): Promise<Result[]> => {
    await travel();
    const results: Result[] = [];
    let isLost = false;
    for (const write of writes) {
      const answered = await gate.write({ ...requestOf(write), by });
      const result = await send(write);
      const resourceVersion = result.ok ? result.object.metadata?.resourceVersion : undefined;
      const fate = answered({ isApplied: result.ok, resourceVersion });
      if (fate === 'never') await new Promise(() => undefined);
      isLost ||= fate === 'lose';
      results.push(result);
    }
    if (isLost)
      throw new KontikiError('REPLICA_OUTCOME_UNKNOWN', 'the write timed out; it may or may not be applied', 'later');
    return results;
  };

  return {
    identity: client.identity,
    kinds: () => client.kinds(),
    revision: () => client.revision(),
    get: (...asked) => read(() => client.get(...asked)),
    getScale: (...asked) => read(() => client.getScale(...asked)),
    requestToken: (...asked) => read(() => client.requestToken(...asked)),
    list: (resource, options = {}) =>
      read(() => {
        const resourceVersion = options.continue ? undefined : gate.listAt(groupQualifiedResourceName(resource));
        const at = resourceVersion === undefined ? {} : { resourceVersion, resourceVersionMatch: 'Exact' };
        return client.list(resource, { ...options, ...at });
      }),
    async watch<T extends KubeObject>(resource: ResourceRef, options: WatchOptions) {
      const watch = await read(() => client.watch<T>(resource, options));
      onWatch(watch);
      return gatedWatch(watch, groupQualifiedResourceName(resource), gate);
    },
    batch: (writes, options) =>
      options?.dryRun === true
        ? read(() => client.batch(writes, options))
        : gated(writes, async (write) => (await client.batch([write], options))[0]!),
    ...writingVerbs(async (write, options) => {
      if (isReview(write) || options.dryRun === true)
        return await read(() => sendUnbatchedWrite(client, write, options));
      const result = (await gated([write], () => resultOf(sendUnbatchedWrite(client, write, options))))[0]!;
      if (!result.ok) throw result.error;
      return result.object;
    }),
  };
}

/** Returns true for an authentication or authorization review, which uses the create verb but stores nothing. */
const isReview = (write: Write): boolean =>
  write.verb === 'create' && /^auth(orization|entication)\.k8s\.io$/.test(write.resource.group);

const resultOf = (written: Promise<KubeObject>): Promise<Result> =>
  written.then(
    (object) => ({ ok: true, object }),
    (error: unknown) => ({ ok: false, error: error as Error }),
  );

/** Sends a write on its own, because a batch cannot answer reviews or return a Scale. */
export function sendUnbatchedWrite(client: Client, write: Write, options: WriteOptions): Promise<KubeObject> {
  const { namespace } = write;
  const subresource = 'subresource' in write ? write.subresource : undefined;
  const all = {
    ...options,
    ...(namespace !== undefined && { namespace }),
    ...(subresource !== undefined && { subresource }),
  };
  if (write.verb === 'create') return client.create(write.resource, write.object, all);
  if (write.verb === 'update') return client.update(write.resource, write.object, all);
  if (write.verb === 'patch') return client.patch(write.resource, write.name, write.patch, all);
  assert(write.verb === 'delete', `a client has no method for ${write.verb}`);
  return client.delete(write.resource, write.name, all);
}

function gatedWatch<T extends KubeObject>(
  watch: ObjectWatch<T>,
  resource: string,
  gate: ControllerRequestGate,
): ObjectWatch<T> {
  return {
    async next() {
      const event = await watch.next();
      const fate = await gate.event(resource, event?.type === 'BOOKMARK' ? undefined : event);
      if (fate === 'deliver') return event;
      watch.cancel();
      throw new ApiError(410, 'Expired', 'too old resource version');
    },
    requestBookmark: () => watch.requestBookmark(),
    cancel: () => watch.cancel(),
  };
}

function requestOf(write: Write): InterceptedWrite {
  const { namespace } = write;
  if (write.verb === 'bind' || write.verb === 'evict') {
    const subresource = write.verb === 'bind' ? 'binding' : 'eviction';
    return { verb: 'create', resource: 'pods', subresource, namespace, name: write.name };
  }
  const metadata = 'object' in write ? write.object.metadata : undefined;
  return {
    verb: write.verb,
    resource: groupQualifiedResourceName(write.resource),
    subresource: 'subresource' in write ? write.subresource : undefined,
    namespace: namespace ?? metadata?.namespace,
    name: ('name' in write ? write.name : undefined) ?? metadata?.name,
    generateName: metadata?.generateName,
  };
}
