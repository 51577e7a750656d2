/**
 * `GET /cluster/v1/why?type=pod&name=web&namespace=default`, optionally with `port`, or `host` and `path`: any node serves it to any user, with that user's own
 * permissions. Information that only a running process has is requested from the leader (controllers, scheduler) and
 * from the Pod's node (kubelet).
 */
import type { Peers } from '#src/base/ports/peers.ts';
import { findCurrentMember } from '#src/cluster/member-names.ts';
import type { CauseChainExplanation, ExplanationFocus } from '#src/health/why/read-objects.ts';
import type { HttpRouteCall } from '#src/server/apiserver/route.ts';
import { ApiError } from '#src/api/api-error.ts';
import { MEMBER_LIVENESS_MS } from '#src/cluster/voters.ts';
import type { Identity } from '#src/client/client.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import {
  explainWhyWaiting,
  type ActorReport,
  type SchedulingExplanation,
  type ExplanationSources,
} from '#src/health/why/why.ts';

const TIMEOUT_MS = 1000;
/** The kind of `kontiki why` query that the Pod's kubelet answers; the leader answers all other kinds. */
const KUBELET = 'kubelet';
/** The maximum number of concurrent requests from one user. Each may wait for other nodes. */
const ANSWERS_PER_USER_MAX = 32;
/** The maximum number of concurrent requests across all users. */
const ANSWERS_MAX = 1024;

const NOTHING_SAID: ActorReport = { state: '', waitsFor: '', transitions: [] };

interface Question {
  kind: string;
  namespace: string;
  name: string;
  uid?: string;
}

interface Said {
  actor?: ActorReport | undefined;
  placement?: SchedulingExplanation | undefined;
}

/** Identifies the object to explain. */
export interface WhyCommandTarget {
  type: string;
  namespace: string;
  name: string;
  focus?: ExplanationFocus;
}

export interface WhyCommandService {
  answer: (call: Pick<HttpRouteCall, 'query' | 'identity' | 'sender'>) => Promise<unknown>;
  /** Produces the `kontiki why` explanation of an object for another component of the program. @throws ApiError. */
  explain: (identity: Identity, asked: WhyCommandTarget) => Promise<CauseChainExplanation>;
  /** Asks the leader's scheduler about a Pod. */
  placement: ExplanationSources['placement'];
}

export function createWhyCommandService(options: {
  registry: Registry;
  wire: Peers;
  membership: RaftMembership;
  /** The controller's report on an object, if this node leads. */
  controller: (of: Question) => Promise<ActorReport | undefined>;
  placement: (pod: Question) => Promise<SchedulingExplanation | undefined>;
  /** Maps a node name to its agent's peer name. Absent if there are no agents. */
  agentOf?: (node: string) => string | undefined;
  /** The kubelet's reports on this node's Pods. */
  kubelet: () => readonly (ActorReport & { uid: string })[];
  /** Returns the other sources for one request of a user. */
  sources: (identity: Identity) => Pick<ExplanationSources, 'nowMs' | 'system' | 'certificate' | 'copies' | 'observe'>;
  /** Requests the explanation from another cluster of the federation; undefined if it does not respond. */
  elsewhere: (cluster: string, of: WhyCommandTarget) => Promise<CauseChainExplanation | undefined>;
}): WhyCommandService {
  const { registry, wire, membership } = options;

  async function answer(question: Question): Promise<Said> {
    const { kind, uid } = question;
    if (kind === KUBELET) return { actor: options.kubelet().find((actor) => actor.uid === uid) };
    if (kind === 'Pod') return { placement: await options.placement(question) };
    const actor = await options.controller(question);
    const silentMs = kind === 'Node' ? silenceOf(question.name) : undefined;
    return { actor: silentMs === undefined ? actor : { ...(actor ?? NOTHING_SAID), silentMs } };
  }

  /** Returns how long the leader has received nothing from a node; undefined if the node is responsive. */
  function silenceOf(node: string): number | undefined {
    const status = membership.status();
    const heardMs = status.progress[findCurrentMember(status, node) ?? '']?.lastContactMs ?? 0;
    return heardMs > MEMBER_LIVENESS_MS ? heardMs : undefined;
  }

  async function queryMember(member: string | undefined, question: Question): Promise<Said> {
    if (member === undefined) return {};
    try {
      if (member === membership.status().self) return await answer(question);
      return (await wire.request(member, EXPLAIN_OBJECT_RPC, question, { timeoutMs: TIMEOUT_MS })) as Said;
    } catch {
      // The node or its controller process does not answer, or runs an older release, so only the stored objects are used.
      return {};
    }
  }

  wire.onRequest(EXPLAIN_OBJECT_RPC, (_from, payload) => answer(payload as Question));

  async function why(query: URLSearchParams, identity: Identity): Promise<unknown> {
    const type = query.get('type') ?? '';
    const name = query.get('name') ?? '';
    if (type === '' || name === '')
      throw new ApiError(400, 'BadRequest', "'type' and 'name' must be given: ?type=pod&name=web&namespace=default");
    return await explainAs(identity, { type, name, namespace: query.get('namespace') ?? 'default', ...focusIn(query) });
  }

  const leader = () => membership.status().leader;
  const placement: ExplanationSources['placement'] = async (pod) =>
    (await queryMember(leader(), { ...pod, kind: 'Pod' })).placement;

  async function explainAs(identity: Identity, asked: WhyCommandTarget): Promise<CauseChainExplanation> {
    return await explainWhyWaiting(
      {
        elsewhere: options.elsewhere,
        ...options.sources(identity),
        client: registry.clientFor(identity),
        controller: async (of) => (await queryMember(leader(), of)).actor,
        placement,
        kubelet: async (node, uid) => {
          const member = options.agentOf?.(node) ?? findCurrentMember(membership.status(), node);
          return (await queryMember(member, { kind: KUBELET, namespace: '', name: '', uid })).actor;
        },
      },
      asked,
    );
  }

  /** The number of requests in progress, keyed by user. */
  const running = new Map<string, number>();
  let all = 0;
  const seated = async (user: string, work: () => Promise<unknown>): Promise<unknown> => {
    const before = running.get(user) ?? 0;
    if (before >= ANSWERS_PER_USER_MAX || all >= ANSWERS_MAX)
      throw new ApiError(429, 'TooManyRequests', 'too many requests at the moment; try again');
    running.set(user, before + 1);
    all += 1;
    try {
      return await work();
    } finally {
      all -= 1;
      const left = (running.get(user) ?? 1) - 1;
      if (left === 0) running.delete(user);
      else running.set(user, left);
    }
  };
  return {
    answer: ({ query, identity, sender }) => seated(sender.user, () => why(query, identity)),
    explain: explainAs,
    placement,
  };
}

/** @throws ApiError 400. */
function focusIn(query: URLSearchParams): Pick<WhyCommandTarget, 'focus'> {
  const port = query.get('port');
  const host = query.get('host');
  const path = query.get('path');
  if (host !== null || path !== null) return { focus: { rule: { host: host ?? '', path: path ?? '' } } };
  if (port === null) return {};
  if (/^\d{1,5}$/.test(port) && Number(port) >= 1 && Number(port) <= 65_535) return { focus: { port: Number(port) } };
  throw new ApiError(400, 'BadRequest', `'port' is '${port.slice(0, 20)}'; it must be a number from 1 to 65535`);
}

/**
 * The peer method with which `kontiki why` requests what only a running process knows about an object. Servers call it
 * on each other and on agents.
 */
export const EXPLAIN_OBJECT_RPC = 'cluster.why';
