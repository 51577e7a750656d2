/**
 * The model of the API in the simulation of the controller runtime (`--world host`). A request waits in the log, is
 * applied, and is answered, and its changes reach the watches, each when the search says so. Requests are applied in
 * the order in which they were sent, as Raft does.
 */
import { ApiError } from '#src/api/api-error.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { assert } from '#src/base/errors.ts';
import type { Client, ObjectWatch, Write } from '#src/client/client.ts';
import { fencedWriteError } from '#src/server/registry/refusals.ts';

type Results = Awaited<ReturnType<Client['batch']>>;
type Change = { type: 'ADDED' | 'MODIFIED' | 'DELETED'; object: KubeObject };

interface Request {
  readonly writes: readonly Write[];
  /** The term that the request names, and the one in which its sender was last elected. */
  readonly fence: number | undefined;
  readonly senderTerm: number;
  readonly answer: PromiseWithResolvers<Results>;
}

export const revisionOfObject = ({ metadata }: KubeObject): number => Number(metadata?.resourceVersion);

/** The objects of one resource. All its watches lag alike. */
class Collection {
  readonly objects = new Map<string, KubeObject>();
  readonly changes: Change[] = [];
  #released = 0;
  #expiries = 0;
  #waiting: (() => void)[] = [];

  /** The oldest change that the watches have not been given. */
  get unseen(): Change | undefined {
    return this.changes[this.#released];
  }

  /** The present forms of the objects whose creation the watches have not been given; undefined for one that is gone. */
  get unseenCreations(): (KubeObject | undefined)[] {
    const added = this.changes.slice(this.#released).filter(({ type }) => type === 'ADDED');
    return added.map(({ object }) => this.objects.get(object.metadata!.name!));
  }

  release(count = this.changes.length - this.#released): void {
    this.#released += count;
    for (const resume of this.#waiting.splice(0)) resume();
  }

  expire(): void {
    this.#expiries += 1;
    this.release();
  }

  watch(after: number, storeRevision: () => number): ObjectWatch {
    const expiries = this.#expiries;
    let at = this.changes.findLastIndex(({ object }) => revisionOfObject(object) <= after) + 1;
    let owesBookmark = false;
    return {
      next: async () => {
        while (expiries === this.#expiries) {
          if (at < this.#released) return this.changes[at++];
          if (owesBookmark && at === this.changes.length) {
            owesBookmark = false;
            return { type: 'BOOKMARK', resourceVersion: String(storeRevision()), initialEventsEnd: false };
          }
          await new Promise<void>((resume) => this.#waiting.push(resume));
        }
        throw new ApiError(410, 'Expired', 'the revision is too old');
      },
      requestBookmark: () => {
        owesBookmark = true;
        this.release(0);
      },
      cancel: () => undefined,
    };
  }
}

export class SteppedApi {
  term = 0;
  revision = 0;
  failsNextRead = false;
  readonly log: Request[] = [];
  readonly answers: (() => void)[] = [];
  readonly #collections = new Map<string, Collection>();
  readonly #deletesGracefully: boolean;

  constructor({ deletesGracefully }: { deletesGracefully: boolean }) {
    this.#deletesGracefully = deletesGracefully;
  }

  of({ resource }: ResourceRef): Collection {
    return this.#collections.getOrInsertComputed(resource, () => new Collection());
  }

  /** Returns the calls that informers and the writer make. */
  clientOf(senderTerm: () => number): Client {
    const client = {
      revision: () => this.revision,
      list: async (resource: ResourceRef) => ({
        items: [...this.of(resource).objects.values()],
        metadata: { resourceVersion: String(this.revision) },
      }),
      watch: async (resource: ResourceRef, { resourceVersion }: { resourceVersion: string }) =>
        this.of(resource).watch(Number(resourceVersion), () => this.revision),
      get: async (resource: ResourceRef, name: string) => {
        if (!this.failsNextRead) return this.#stored(resource, name);
        this.failsNextRead = false;
        throw new Error('the read has timed out');
      },
      batch: (writes: readonly Write[], options?: { term?: number }) => {
        const answer = Promise.withResolvers<Results>();
        this.log.push({ writes, fence: options?.term, senderTerm: senderTerm(), answer });
        return answer.promise;
      },
    };
    return client as unknown as Client;
  }

  commit(resource: ResourceRef, type: Change['type'], given: KubeObject): KubeObject {
    this.revision += 1;
    const { name = `${given.metadata?.generateName}${this.revision}`, uid = `uid-${this.revision}` } = given.metadata!;
    const object = { ...given, metadata: { ...given.metadata, name, uid, resourceVersion: String(this.revision) } };
    const { objects, changes } = this.of(resource);
    if (type === 'DELETED') objects.delete(name);
    else objects.set(name, object);
    changes.push({ type, object });
    return object;
  }

  /** Applies the oldest request. */
  apply({ refusesFirst }: { refusesFirst: boolean }): Results {
    const { writes, fence = this.term, answer } = this.log.shift()!;
    const results = writes.map((write, at): Results[number] => {
      assert('resource' in write, 'the probe neither binds nor evicts');
      if (fence !== this.term) return { ok: false, error: fencedWriteError(write.resource, '', fence) };
      if (refusesFirst && at === 0) return { ok: false, error: new ApiError(403, 'Forbidden', 'a quota is used up') };
      try {
        return { ok: true, object: this.#write(write) };
      } catch (error) {
        if (error instanceof ApiError) return { ok: false, error };
        throw error;
      }
    });
    this.answers.push(() => answer.resolve(results));
    return results;
  }

  #write(write: Write): KubeObject {
    if (write.verb === 'delete') {
      const { metadata, ...rest } = this.#stored(write.resource, write.name);
      if (!this.#deletesGracefully) return this.commit(write.resource, 'DELETED', { ...rest, metadata: metadata! });
      const deleted = { ...rest, metadata: { ...metadata, deletionTimestamp: formatTime(0) } };
      return this.commit(write.resource, 'MODIFIED', deleted);
    }
    assert(write.verb === 'create' || write.verb === 'update', `the probe does not ${write.verb}`);
    const { resource, object } = write;
    const { name = '', resourceVersion } = object.metadata!;
    if (write.verb === 'create') {
      if (this.of(resource).objects.has(name)) throw new ApiError(409, 'AlreadyExists', `${name} exists`);
      return this.commit(resource, 'ADDED', object);
    }
    const stored = this.#stored(resource, name);
    if (resourceVersion !== undefined && resourceVersion !== stored.metadata?.resourceVersion)
      throw new ApiError(409, 'Conflict', `${name} has been modified`);
    // An update changes either the status, or all but the status.
    const [rest, { status }] = (write.subresource === 'status' ? [stored, object] : [object, stored]) as [
      KubeObject,
      { status?: object },
    ];
    return this.commit(resource, 'MODIFIED', { ...rest, status } as KubeObject);
  }

  #stored(resource: ResourceRef, name: string): KubeObject {
    const object = this.of(resource).objects.get(name);
    if (object === undefined) throw new ApiError(404, 'NotFound', `${name} does not exist`);
    return object;
  }
}
