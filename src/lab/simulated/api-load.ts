/**
 * Sends the requests of an experiment through the API of complete nodes, simulated or real. Each request is sent at its
 * planned time, or by a client that waits for its answers, to one node after another until one responds. The responses are checked like any other history in the
 * simulator.
 */
import { ClientRetries, PATIENT_CLIENT_MS, type RequestTry } from '#src/lab/measurement/client-retries.ts';
import { type ClientRequest, LoadPacer } from '#src/lab/measurement/load-pacer.ts';
import { memberOfAttempt } from '#src/lab/measurement/requests.ts';
import { type ExperimentWorld, writesToKeys } from '#src/lab/measurement/experiment.ts';
import {
  checkClientHistory,
  type FinalNodeState,
  type ReadOperation,
  type SimViolation,
  type WriteOperation,
} from '#src/sim/history.ts';
import { RequestLog, type RequestResult } from '#src/lab/measurement/request-log.ts';
import { countRunCheck, type RunCheckCounts } from '#src/sim/run-checks.ts';
import type { ExperimentApi } from './experiment-api.ts';

const path = '/api/v1/namespaces/default/configmaps';
const retryMs = 50;
const TOO_MANY_REQUESTS = 429;

interface Stored {
  metadata: { name: string; resourceVersion: string };
  data?: { token?: string };
}

/** One try of a request, which is over at `endMs`. */
type Try = ClientRequest & RequestTry & { endMs: number; unreachedMembers: number };

/** An impatient client gives a try up when a member is overloaded, and when no member accepts its connection. */
const isGivenUp = ({ timeoutMs, unreachedMembers, group }: Try, status: number): boolean =>
  timeoutMs !== undefined && (status === TOO_MANY_REQUESTS || unreachedMembers >= group.turns.length);

export class ApiLoadGenerator {
  readonly log: RequestLog;
  readonly pacer: LoadPacer;
  readonly #world: ExperimentWorld;
  readonly #writes: WriteOperation[] = [];
  readonly #reads: ReadOperation[] = [];
  #open = 0;
  #sent = 0;
  readonly #host: ExperimentApi;
  /** The prefix of all names that this run writes, because objects of earlier runs may remain. */
  readonly #prefix: string;
  /** Acknowledged writes, the newest last. */
  readonly #known: { key: string; revision: number }[] = [];
  /** If writes replace keys: the revision of the newest acknowledged write to each. */
  readonly #revisions: Map<string, number> | undefined;

  constructor(host: ExperimentApi, { world, seed }: { world: ExperimentWorld; seed: number }, prefix: string) {
    this.log = new RequestLog(world);
    this.#world = world;
    this.#host = host;
    this.#prefix = prefix;
    this.#revisions = writesToKeys(world.load) ? new Map() : undefined;
    const time = {
      nowMs: () => host.nowMs(),
      after: (delayMs: number, fire: () => void) => void host.wait(delayMs).then(fire),
    };
    const retries = new ClientRetries(this.log, seed, {
      ...time,
      ask: (request, one, ended) => {
        const endMs = host.nowMs() + (one.timeoutMs ?? PATIENT_CLIENT_MS);
        void this.#ask({ ...request, ...one, endMs, unreachedMembers: 0 }).then(ended);
      },
    });
    this.pacer = new LoadPacer(world, seed, {
      ...time,
      send: (request, ended) => retries.send(request, ended),
      needsKeys: true,
    });
  }

  /** Returns true if no client waits for an answer. */
  isIdle(): boolean {
    return this.#open === 0;
  }

  /** Checks the history together with the final state of each node. */
  judge(finals: FinalNodeState[], applied: RunCheckCounts): SimViolation[] {
    countRunCheck(applied, 'recovery');
    return checkClientHistory({ writes: this.#writes, reads: this.#reads, watches: [], finals }, applied);
  }

  async #ask(request: Try): Promise<RequestResult> {
    this.#open += 1;
    this.#sent += 1;
    const write = (): Promise<RequestResult> =>
      this.#revisions
        ? this.#replace(request, this.#revisions)
        : this.#create(request, `${this.#prefix}-${this.#sent}`);
    const result = await (request.kind === 'write' ? write() : this.#read(request, this.#world.load.reads === 'local'));
    this.#open -= 1;
    return result;
  }

  async #send(
    request: Try,
    attempt: number,
    sent: { method: string; path: string; body?: object; type?: string },
  ): ReturnType<ExperimentApi['call']> {
    const nowMs = this.#host.nowMs();
    const timeoutMs = request.timeoutMs && Math.ceil(request.endMs - nowMs);
    const options = { isOfUser: false, end: request.group.end, ...(timeoutMs && { timeoutMs }) };
    // The members that refuse the connection count as one, as a client's list of endpoints does.
    if (request.timeoutMs === undefined || request.unreachedMembers === 0) this.log.countSent(nowMs);
    const answer = await this.#host.call(
      memberOfAttempt(request, request.firstTurn + attempt),
      sent.method,
      sent.path,
      sent.body,
      sent.type,
      options,
    );
    request.unreachedMembers = answer.status === 0 ? request.unreachedMembers + 1 : 0;
    return answer;
  }

  /** An impatient client goes on to the next member at once if this one is down. */
  #pause({ timeoutMs, unreachedMembers }: Try): Promise<void> {
    return this.#host.wait(timeoutMs !== undefined && unreachedMembers > 0 ? 1 : retryMs);
  }

  /** Adds a write to the history, and returns it with its object. */
  #beginWrite(key: string, token: string): { write: WriteOperation; body: object } {
    const { valueBytes } = this.#world.load;
    const write: WriteOperation = {
      type: 'write',
      client: 'lab',
      key,
      token,
      invokedMs: this.#host.nowMs(),
      completedMs: undefined,
      outcome: 'unknown',
      revision: undefined,
      expectedRevision: undefined,
    };
    this.#writes.push(write);
    const data = { token: write.token, ...(valueBytes === 0 ? {} : { value: 'x'.repeat(valueBytes) }) };
    return { write, body: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: key }, data } };
  }

  /** Returns the write's revision. */
  #acknowledge(write: WriteOperation, stored: unknown): number {
    write.completedMs = this.#host.nowMs();
    write.outcome = 'ok';
    write.revision = stateOf(stored as Stored).revision;
    return write.revision;
  }

  async #replace(request: Try, revisions: Map<string, number>): Promise<RequestResult> {
    const host = this.#host;
    const key = `${this.#prefix}-${request.key}`;
    const apply = { method: 'PATCH', path: `${path}/${key}?fieldManager=lab`, type: 'application/apply-patch+yaml' };
    let mayHaveHappened = false;
    for (let turn = 0; host.nowMs() < request.endMs; turn += 1) {
      // Each attempt is a write of its own, since an unanswered one may take effect beside the next.
      const { write, body } = this.#beginWrite(key, `t-${this.#writes.length}`);
      const answer = await this.#send(request, turn, { ...apply, body });
      if (answer.status === 200 || answer.status === 201) {
        revisions.set(key, Math.max(revisions.get(key) ?? 0, this.#acknowledge(write, answer.body)));
        return 'ok';
      }
      if (answer.status < 400 || answer.status >= 500) mayHaveHappened = true;
      if (isGivenUp(request, answer.status)) break;
      await this.#pause(request);
    }
    return mayHaveHappened ? 'unknown' : 'refused';
  }

  async #create(request: Try, key: string): Promise<RequestResult> {
    const host = this.#host;
    const { write, body } = this.#beginWrite(key, `t-${key}`);
    let mayHaveHappened = false;
    for (let turn = 0; host.nowMs() < request.endMs; turn += 1) {
      const answer = await this.#send(request, turn, { method: 'POST', path, body });
      // An earlier, unanswered attempt has already created the object, at an unknown time.
      mayHaveHappened ||= answer.status === 409 || answer.status === 0;
      if (answer.status === 409 || isGivenUp(request, answer.status)) break;
      if (answer.status === 201) {
        this.#known.push({ key, revision: this.#acknowledge(write, answer.body) });
        return 'ok';
      }
      if (answer.status < 400 || answer.status >= 500) mayHaveHappened = true;
      await this.#pause(request);
    }
    return mayHaveHappened ? 'unknown' : 'refused';
  }

  /** Of new objects, the newest has rank 1. A run without a warm-up may have none yet. */
  #objectToRead({ key: rank }: ClientRequest): { key: string; revision: number } {
    const key = `${this.#prefix}-${rank}`;
    if (this.#revisions === undefined)
      return this.#known.at(-1 - (rank % Math.max(1, this.#known.length))) ?? { key: `${key}-none`, revision: 0 };
    return { key, revision: this.#revisions.get(key) ?? 0 };
  }

  /** With `isLocal`, reads the queried node's own state (resourceVersion=0), which may be stale. */
  async #read(request: Try, isLocal: boolean): Promise<RequestResult> {
    const host = this.#host;
    const wanted = this.#objectToRead(request);
    const { key } = wanted;
    const invokedMs = host.nowMs();
    for (let turn = 0; host.nowMs() < request.endMs; turn += 1) {
      const { status, body } = await this.#send(request, turn, {
        method: 'GET',
        path: `${path}/${key}${isLocal ? '?resourceVersion=0' : ''}`,
      });
      if (status === 200 || status === 404) {
        const completedMs = host.nowMs();
        const found = status === 200 ? stateOf(body as Stored) : { token: undefined, revision: 0 };
        if (!isLocal) this.#reads.push({ type: 'read', client: 'lab', key, invokedMs, completedMs, ...found });
        return found.revision < wanted.revision ? 'stale' : 'ok';
      }
      if (isGivenUp(request, status)) break;
      await this.#pause(request);
    }
    return 'refused';
  }
}

/** Builds the final state of a real node from its response to a list request. */
export function finalStateFromList(node: string, list: unknown, prefix: string): FinalNodeState {
  const { items, metadata } = list as { items: Stored[]; metadata: { resourceVersion: string } };
  const own = items.filter((item) => item.metadata.name.startsWith(prefix));
  return {
    node,
    revision: Number(metadata.resourceVersion),
    objects: new Map(own.map((item) => [item.metadata.name, stateOf(item)])),
  };
}

const stateOf = ({ metadata, data }: Stored): { token: string; revision: number } => ({
  token: data?.token ?? '',
  revision: Number(metadata.resourceVersion),
});
