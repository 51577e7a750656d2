/** A single complete object that is kept up to date. */
import { waitForNewSession, waitForDelayOrReconnection } from './live-table.ts';
import { apiPathForKind, type DiscoveredKind } from './kinds.ts';
import { type DashboardKubeObject } from './object.ts';
import {
  ApiRejectionError,
  fetchClusterJson,
  fetchFromCluster,
  readResponseLines,
  requestErrorMessage,
} from './request.ts';

export type { DashboardKubeObject, PageOwnerReference } from './object.ts';

const RETRY_MS = 1_000;

export class WatchedObject {
  object: DashboardKubeObject | undefined;
  state: 'loading' | 'live' | 'lost' | 'deleted' | 'refused' = 'loading';
  problem = '';
  /** The HTTP status of the last failed request; 0 if there was no response. */
  failureStatus = 0;
  readonly #kind: DiscoveredKind;
  readonly #place: { namespace: string; name: string };
  readonly #notify: () => void;
  readonly #work = new AbortController();

  constructor(kind: DiscoveredKind, place: { namespace: string; name: string }, notify: () => void) {
    this.#kind = kind;
    this.#place = place;
    this.#notify = notify;
    void this.#run(this.#work.signal);
  }

  close(): void {
    this.#work.abort();
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { namespace, name } = this.#place;
    while (!signal.aborted) {
      try {
        this.object = await fetchClusterJson<DashboardKubeObject>(apiPathForKind(this.#kind, namespace, name), {
          signal,
        });
        this.#is('live');
        await this.#watch(this.object.metadata.resourceVersion ?? '', signal);
      } catch (error) {
        if (signal.aborted) return;
        const status = error instanceof ApiRejectionError ? error.status : 0;
        this.problem = requestErrorMessage(error);
        this.failureStatus = status;
        if (status === 404) this.#is(this.object === undefined ? 'refused' : 'deleted');
        else this.#is(status === 403 ? 'refused' : 'lost');
        if (status === 403 || status === 404) return;
        await (status === 401 ? waitForNewSession(signal) : waitForDelayOrReconnection(RETRY_MS, signal));
      }
    }
  }

  async #watch(revision: string, signal: AbortSignal): Promise<void> {
    if (!this.#kind.verbs.includes('watch')) {
      await waitForDelayOrReconnection(RETRY_MS * 10, signal);
      return;
    }
    const { namespace, name } = this.#place;
    const selector = `&fieldSelector=${encodeURIComponent(`metadata.name=${name}`)}`;
    const path = `${apiPathForKind(this.#kind, namespace)}?watch=1&resourceVersion=${revision}${selector}`;
    for await (const lines of readResponseLines(await fetchFromCluster(path, { signal })))
      for (const line of lines) {
        const { type, object } = JSON.parse(line) as { type: string; object: DashboardKubeObject };
        if (type === 'ERROR') return;
        this.object = object;
        this.#is(type === 'DELETED' ? 'deleted' : 'live');
      }
  }

  #is(state: WatchedObject['state']): void {
    this.state = state;
    this.#notify();
  }
}
