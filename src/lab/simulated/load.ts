/**
 * Sends the requests of an experiment. Each is sent at its planned time, or by a client that waits for its answers, to one member
 * after another until one responds. Responses are checked immediately against the store's revisions: a linearizable
 * read must return at least the newest revision that any client knew before the read began, and each revision must have
 * the text that was written with it.
 */
import type { ClientLoadSpec, ExperimentRunEnding, ExperimentWorld } from '#src/lab/measurement/experiment.ts';
import { type ClientRequest, LoadPacer } from '#src/lab/measurement/load-pacer.ts';
import { memberOfAttempt } from '#src/lab/measurement/requests.ts';
import { ClientRetries, PATIENT_CLIENT_MS, type RequestTry } from '#src/lab/measurement/client-retries.ts';
import type { ExperimentLinks } from '#src/lab/measurement/links.ts';
import { REPLICA_TRIPS, RequestLog, type RequestResult } from '#src/lab/measurement/request-log.ts';
import { keyedReadOptions } from '#src/sim/cores/host.ts';
import { VOTERS_MAX } from '#src/consensus/raft/configuration.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { decodeTextValue, encodeTextValue } from '#src/sim/consensus/clients.ts';
import type { RaftGroupProcess } from '#src/sim/consensus/group-state.ts';
import type { SimRaftGroup } from '#src/sim/consensus/group.ts';
import { countRunCheck } from '#src/sim/run-checks.ts';
import { CLIENT_HEAD_BYTES, type ExperimentBandwidths } from './bandwidths.ts';

const retryMs = 20;
const noticeMs = 25;
const REFUSED_CONNECTION_MS = 1;

type Asked = RaftGroupProcess & { replica: Replica };
type Asking = RequestTry & { ended: (result: RequestResult) => void };

export class RaftGroupLoadGenerator {
  readonly log: RequestLog;
  readonly pacer: LoadPacer;
  readonly #links: ExperimentLinks;
  readonly #bandwidths: ExperimentBandwidths | undefined;
  readonly #group: SimRaftGroup;
  readonly #load: ClientLoadSpec;
  /** The newest revision that any client knows, by key. */
  readonly #newest = new Map<string, number>();
  /** The written texts, by revision. */
  readonly #written = new Map<number, string>();
  /** The unanswered requests, each with the process to which it was sent. */
  readonly #open = new Map<number, { asked: Asked | undefined; lost: () => void }>();
  #asked = 0;

  constructor(
    group: SimRaftGroup,
    { world, seed }: { world: ExperimentWorld; seed: number },
    { links, bandwidths }: { links: ExperimentLinks; bandwidths: ExperimentBandwidths | undefined },
  ) {
    this.#bandwidths = bandwidths;
    this.#group = group;
    this.#load = world.load;
    this.#links = links;
    this.log = new RequestLog(world, REPLICA_TRIPS);
    const time = {
      nowMs: () => group.world.nowMs(),
      after: (delayMs: number, fire: () => void) => void group.world.after(delayMs, fire),
    };
    const retries = new ClientRetries(this.log, seed, {
      ...time,
      ask: (request, one, ended) => this.#begin(request, { ...one, ended }),
    });
    this.pacer = new LoadPacer(world, seed, {
      ...time,
      send: (request, ended) => retries.send(request, ended),
      needsKeys: false,
    });
    this.#noticeDeaths();
  }

  /** Ends requests to processes that have died, as closed links do. */
  #noticeDeaths(): void {
    for (const { asked, lost } of this.#open.values()) if (asked?.dead === true) lost();
    this.#group.world.after(noticeMs, () => this.#noticeDeaths());
  }

  isIdle(): boolean {
    return this.#open.size === 0;
  }

  #begin(request: ClientRequest, asking: Asking): void {
    this.#asked += 1;
    const key = `d/k${request.key}`;
    if (request.kind === 'write') this.#write(request, key, asking);
    else this.#read(request, key, asking);
  }

  #write(request: ClientRequest, key: string, asking: Asking): void {
    const token = String(this.#asked);
    const put = { type: 'put', key, ...encodeTextValue(token, this.#load.valueBytes) } as const;
    this.#ask(request, {
      ask: (replica, deadlineMs) => replica.writes.propose([{ conditions: [], operations: [put] }], { deadlineMs }),
      done: (results) => {
        const [result] = results;
        if (result?.ok === true) this.#know(key, result.revisions[0] ?? 0, token);
        return 'ok';
      },
      ...asking,
    });
  }

  #read(request: ClientRequest, key: string, asking: Asking): void {
    const isLocal = this.#load.reads === 'local';
    const newest = this.#newest.get(key) ?? 0;
    this.#ask(request, {
      ask: async (replica, deadlineMs) => {
        const view = await replica.reads.confirm(
          { type: isLocal ? 'any' : 'linearizable' },
          keyedReadOptions(deadlineMs, key),
        );
        const value = view.get(key);
        return { token: decodeTextValue(value), revision: value?.modRevision ?? 0 };
      },
      done: ({ token, revision }) => {
        if (!isLocal && newest > 0) countRunCheck(this.#group.applied, 'reads');
        if (revision < newest && !isLocal)
          this.#group.report({
            kind: 'stale',
            message: `a read of ${key} gave revision ${revision}, and ${newest} was known before it began`,
          });
        if (token !== undefined) this.#know(key, revision, token);
        return revision < newest ? 'stale' : 'ok';
      },
      ...asking,
    });
  }

  #know(key: string, revision: number, token: string): void {
    if (revision > (this.#newest.get(key) ?? 0)) this.#newest.set(key, revision);
    countRunCheck(this.#group.applied, 'revisions');
    const before = this.#written.get(revision);
    if (before === undefined) this.#written.set(revision, token);
    else if (before !== token)
      this.#group.report({
        kind: 'lost',
        message: `revision ${revision} is '${before}' for one and '${token}' for another`,
      });
  }

  /** Sends a request to one member after another until one responds or the client times out. */
  #ask<T>(
    request: ClientRequest,
    {
      ask,
      done,
      ended,
      firstTurn,
      timeoutMs,
    }: Asking & {
      ask: (replica: Replica, deadlineMs: number) => Promise<T>;
      done: (value: T) => RequestResult;
    },
  ): void {
    const group = this.#group;
    const { world } = group;
    const { kind } = request;
    const id = this.#asked;
    const beganMs = world.nowMs();
    const end = (conclude: () => RequestResult): void => {
      if (this.#open.delete(id)) ended(conclude());
    };
    const { valueBytes } = this.#load;
    const attempt = (turn: number): void => {
      const leftMs = beganMs + (timeoutMs ?? PATIENT_CLIENT_MS) - world.nowMs();
      if (leftMs <= 0) return end(() => 'refused');
      const again = (): void => void world.after(retryMs, () => attempt(turn + 1));
      const nodes = [...group.nodes.values()];
      const { id: member, process } = nodes[memberOfAttempt(request, turn)]!;
      const asked = process?.replica === undefined ? undefined : (process as Asked);
      let isOver = false;
      const refused = (code?: string): void => {
        if (isOver) return;
        isOver = true;
        if (code === OVERLOADED && timeoutMs !== undefined) end(() => 'refused');
        else if (kind === 'read' || REFUSALS.includes(code ?? '')) again();
        else end(() => 'unknown');
      };
      this.#open.set(id, { asked, lost: () => refused() });
      if (timeoutMs !== undefined && nodes.every((node) => node.process?.replica === undefined)) {
        this.log.countSent(world.nowMs());
        return void world.after(REFUSED_CONNECTION_MS, () => end(() => 'refused'));
      }
      if (asked === undefined) return again();
      const link = { member, end: request.group.end };
      const answer = (bytes: number, act: () => void): void => this.#travel(link, { way: 'answer', bytes }, act);
      const begin = (): void =>
        asked.clock.run(() => {
          // The member does not know the timeout of its client.
          ask(asked.replica, timeoutMs === undefined ? leftMs : Math.max(leftMs, PATIENT_CLIENT_MS)).then(
            (value) => answer(kind === 'read' ? valueBytes : 0, () => end(() => done(value))),
            (error: unknown) => answer(0, () => refused(isKontikiError(error) ? error.code : undefined)),
          );
        });
      const { work } = group.network;
      this.log.countSent(world.nowMs());
      this.#travel(link, { way: 'request', bytes: kind === 'write' ? valueBytes : 0 }, () => {
        if (work === undefined) begin();
        else if (work.isFull(member)) answer(0, () => refused(OVERLOADED));
        else if (kind === 'read') work.read(member, begin);
        else work.request(member, { count: 1, bytes: valueBytes }, begin);
      });
    };
    attempt(firstTurn);
  }

  #travel(
    link: { member: string; end: string },
    { way, bytes }: { way: 'request' | 'answer'; bytes: number },
    arrive: () => void,
  ): void {
    const { world } = this.#group;
    const sent = (): void => {
      const delayMs = this.#links.clientDelayMs(link, way, world.nowMs());
      if (delayMs === 0) arrive();
      else world.after(delayMs, arrive);
    };
    const flow = this.#bandwidths?.clientFlow(link, way);
    if (flow === undefined) sent();
    else flow.send(CLIENT_HEAD_BYTES + bytes, sent);
  }
}

const OVERLOADED = 'REPLICA_OVERLOADED';
/** The fault codes that guarantee that nothing was proposed. */
const REFUSALS = ['REPLICA_NO_LEADER', OVERLOADED, 'REPLICA_NOT_READY', 'REPLICA_VERSION'];

/**
 * The settings of a replica, of complete nodes or of a federation (`tier`) that an experiment can change; in ms unless
 * the name says otherwise.
 */
export const LAB_SETTINGS = {
  tickMs: { min: 0.1, max: 1000 },
  heartbeatMs: { min: 0.5, max: 60_000 },
  electionMs: { min: 2, max: 600_000 },
  electionSpread: { min: 0, max: 20 },
  timeoutStretchMax: { min: 1, max: 4 },
  reads: ['index', 'lease'],
  slowLeader: ['moves', 'stays'],
  diskHangMs: { min: 10, max: 600_000 },
  snapshotEntries: { min: 10, max: 10_000_000 },
  trailingEntries: { min: 1, max: 10_000_000 },
  appendBytesMax: { min: 1, max: 16_777_216 },
  uncommittedBytesMax: { min: 1000, max: 1_073_741_824 },
  leaseRenewMs: { min: 100, max: 600_000, tier: 'nodes' },
  nodeGraceMs: { min: 500, max: 3_600_000, tier: 'nodes' },
  podEvictionMs: { min: 0, max: 3_600_000, tier: 'nodes' },
  voters: { min: 1, max: VOTERS_MAX, whole: true, tier: 'nodes' },
  actorsOn: { choices: ['leader', 'follower', 'n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7', 'n8', 'n9'], tier: 'nodes' },
  actorLeaseMs: { min: 500, max: 600_000, tier: 'nodes' },
  cacheLagMs: { min: 0, max: 60_000, tier: 'nodes' },
  controllerQps: { min: 1, max: 100_000, tier: 'nodes' },
  imageMegabytes: { min: 0, max: 100_000, tier: 'nodes' },
  clusterGraceMs: { min: 500, max: 3_600_000, tier: 'federation' },
  replicaDivisionPreference: { choices: ['Weighted', 'Aggregated'], tier: 'federation' },
} as const;

/** The maximum number of violations to show. */
const WHY_MAX = 3;

/** A list of violations, each with the same shape as in src/sim/history.ts. */
type Found = readonly { kind: string; message: string }[];

/** Returns how a run with these violations ended; undefined if there are none. */
export function runEndingForViolations(violations: Found): ExperimentRunEnding | undefined {
  const [first] = violations;
  if (first === undefined) return undefined;
  // A broken user-defined rule takes precedence, because all other violations may follow from it.
  if (violations.some(({ kind }) => kind === 'rule')) return 'broken-rule';
  // An exception in the simulator's or Kontiki's own code says nothing about the variant.
  if (first.kind === 'mistake') return 'not-started';
  return first.kind === 'liveness' ? 'stuck' : 'unsafe';
}

/** Formats the violations as the reasons for a run's ending. Pure. */
export function formatViolationReasons(violations: Found): string[] {
  const broken = violations.filter(({ kind }) => kind === 'rule');
  if (broken.length > 0) return broken.slice(0, WHY_MAX).map(({ message }) => message);
  return violations.slice(0, WHY_MAX).map(({ kind, message }) => `${kind}: ${message.split('\n')[0]}`);
}
