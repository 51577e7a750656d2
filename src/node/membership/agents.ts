/**
 * The server side of agents: a server tracks their addresses, receives their reports, and serves their API requests.
 * Read next: ../agent/agent.ts (the other side), wire/links.ts (which requests agents may make).
 */
import { parseNodeProblems, truncateNodeProblems } from '#src/api/node-problems.ts';
import { deepEqual } from '#src/api/object.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import type { PeerState } from '#src/base/ports/peers.ts';
import {
  findInvalidField,
  boundedListCheck,
  isNonNegativeInteger,
  boundedStringCheck,
  objectShapeCheck,
  optionalCheck,
} from '#src/base/shape.ts';
import { buildAgentTrustReport, renewAgentKeysIfNeeded } from '#src/cluster/agent-keys.ts';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { checkPeerAddress } from '#src/cluster/join.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { ClusterRecords, RegisteredAgent } from '#src/cluster/records.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import { serveAgentApiRequests } from '#src/server/apiserver/agent-requests.ts';
import type { AgentView } from '#src/health/status.ts';
import { AGENT_REPORT_RPC, type AgentReport, type ServerAddressList } from './agent-report.ts';
import { reachablePeers } from './peer-liveness.ts';

/** The status message for an agent that belonged to the cluster before a recovery or restore. */
const AWAITED =
  'it has not reconnected since this cluster was restored; it does so within a minute if a server has a former address. ' +
  "If it does not, run on its machine: kontiki join TOKEN@HOST:PORT --anew ('kontiki token create' prints the token here). " +
  "If its machine is lost: 'kontiki member remove NAME'";
/**
 * How long an agent's report stays valid. Agents report every two seconds, so one that has been silent for longer now
 * reports to another server.
 */
const REPORT_GOOD_MS = 10_000;
/** How often a server lists the agents. */
const POLL_MS = 1000;

export interface AgentReportServer {
  start(): void;
  stop(): void;
  views(): AgentView[];
}

export function createAgentReportServer(options: {
  crypto: Crypto;
  keys: NodeKeys;
  wire: Wire;
  records: ClusterRecords;
  membership: RaftMembership;
  clock: Clock;
  log: Log;
  volumesMark: () => string | undefined;
}): AgentReportServer {
  const { wire, records, membership, clock } = options;
  const log = options.log.scope('agents');
  /** The last report of each agent to this server, keyed by member name. */
  const reports = new Map<string, AgentReport & { atMs: number }>();
  const reported = new Set<string>();
  /** The agents whose certificate details are currently being written to the cluster records. */
  const noting = new Set<string>();

  function servers(): ServerAddressList {
    const { voters, learners, addresses, leader } = membership.status();
    const members = [...voters, ...learners];
    const of = (find: (member: string) => string | undefined): Record<string, string> =>
      Object.fromEntries(
        members.flatMap((member) => [[member, find(member)]]).filter(([, at]) => at !== undefined),
      ) as Record<string, string>;
    return {
      isLed: leader !== undefined,
      peers: of((member) => addresses[member]),
      apis: of((member) => records.localApiAddress(nodeNameOfMember(member))),
    };
  }

  wire.onRequest(AGENT_REPORT_RPC, async (from, payload): Promise<ServerAddressList> => {
    const agent = records.localAgent(nodeNameOfMember(from));
    if (agent?.member !== from)
      throw new KontikiError('AGENT_UNKNOWN', `the cluster has no agent '${from}' (yet)`, 'later');
    const report = checkedReport(payload);
    const { boots, run } = records.localBoots(from);
    const isNews =
      agent.isAwaited === true ||
      boots !== report.boots ||
      run !== report.run ||
      agent.peerAddress !== report.peerAddress ||
      agent.apiAddress !== report.apiAddress;
    if (isNews) await records.registerStart(agent.name, report);
    reports.set(from, {
      ...report,
      problems: truncateNodeProblems(parseNodeProblems(report.problems)),
      atMs: clock.monotonicMs(),
    });
    const keys = await renewAgentKeysIfNeeded({ ...options, nowMs: clock.wallMs() }, from, report.keys);
    if (keys === undefined) void noteCertificate(agent, report);
    const volumes = options.volumesMark();
    const answer = {
      ...servers(),
      ...(volumes === undefined ? {} : { volumes }),
      ...(keys === undefined ? {} : { keys }),
    };
    if (!report.isCarrying) return answer;
    const agents = records.localAgents().filter(({ member }) => member !== from);
    return { ...answer, agents: Object.fromEntries(agents.map((one) => [one.member, one.peerAddress])) };
  });

  /** Records the agent's current certificate, because rotating the root CA that signs it also waits for agents. */
  async function noteCertificate({ name, member }: RegisteredAgent, { keys }: AgentReport): Promise<void> {
    const current = buildAgentTrustReport(options.crypto, options.keys, member, keys);
    const { trusts, certificates } = records.localReport(name) ?? {};
    if (noting.has(member) || deepEqual({ trusts, certificates }, current)) return;
    noting.add(member);
    try {
      await records.report(name, current);
    } catch (error) {
      log.debug('failed to save which certificates an agent node uses; retrying', {
        agent: name,
        error: errorMessageOf(error),
      });
    } finally {
      noting.delete(member);
    }
  }

  function reconcileAgents(): void {
    const agents = records.localAgents();
    const here = new Set(agents.map(({ member }) => member));
    for (const { member, peerAddress, isAwaited } of agents) {
      // An agent from before a restore is not dialled: its original servers may still be running, if this cluster is
      // only a test of a backup. It joins by itself once they are gone.
      if (isAwaited === true) continue;
      reported.add(member);
      wire.setAddress(member, peerAddress);
    }
    // The links of removed agents are re-evaluated, so that those agents receive the reason for their rejection.
    const isRemoved = ({ name, isAgent }: PeerState): boolean =>
      isAgent === true && !here.has(name) && records.localBoots(name).isPast;
    if (wire.states().some(isRemoved)) wire.judgeAgain();
    for (const member of reported) {
      if (here.has(member)) continue;
      reported.delete(member);
      reports.delete(member);
      wire.setAddress(member, undefined);
    }
  }

  function viewOf(
    { name, member, peerAddress, apiAddress, isAwaited }: RegisteredAgent,
    isHeard: boolean,
    version: string | undefined,
  ): AgentView {
    const last = reports.get(member);
    const report = last !== undefined && clock.monotonicMs() - last.atMs < REPORT_GOOD_MS ? last : undefined;
    const unheard = isAwaited === true ? AWAITED : 'it is not connected to this server';
    const problems = isHeard ? (report?.problems ?? []) : [];
    const unready = isHeard ? report?.unready : unheard;
    return {
      name,
      address: apiAddress ?? peerAddress,
      ready: isHeard && report?.ready !== false,
      ...(isHeard && report !== undefined ? { isReported: true } : {}),
      ...(unready === undefined ? {} : { unready }),
      ...(version === undefined ? {} : { version }),
      ...(problems.length === 0 ? {} : { problems }),
    };
  }

  const loop = createLoop({
    clock,
    run: reconcileAgents,
    pauseMs: POLL_MS,
    failed: (error) => log.warn('failed to list the agents', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'agents',
      effect: 'This server does not learn of new or removed agents.',
    },
  });
  return {
    start: () => loop.start(0),
    stop: () => loop.stop(),
    views() {
      const heard = reachablePeers(wire);
      const versions = new Map(wire.states().map(({ name, version }) => [name, version]));
      return records.localAgents().map((agent) => viewOf(agent, heard.has(agent.member), versions.get(agent.member)));
    },
  };
}

/** Serves the API requests that agents forward. */
export function serveApiToAgents(
  { wire, clock }: { wire: Wire; clock: Clock },
  handle: (request: HttpRequest, response: HttpResponse) => void,
): void {
  serveAgentApiRequests({ peers: wire, clock, nodeOf: nodeNameOfMember, handle });
}

/** The validator for each string in a report. Most of a report is stored, so lengths are limited. */
const TEXT = boundedStringCheck(512);
const REPORT = {
  incarnation: TEXT,
  run: TEXT,
  apiAddress: TEXT,
  zone: TEXT,
  version: TEXT,
  boots: isNonNegativeInteger,
  runs: boundedListCheck(TEXT, 1024),
  unready: optionalCheck(boundedStringCheck(4096)),
  keys: objectShapeCheck({ endsMs: (value) => typeof value === 'number', authority: TEXT, trustHash: TEXT }),
};

/** Validates an agent's report. @throws AGENT_REPORT, CLUSTER_ADDRESS. */
function checkedReport(payload: unknown): AgentReport {
  const report = (payload ?? {}) as Partial<AgentReport>;
  if (findInvalidField(payload, REPORT) !== undefined)
    throw new KontikiError(
      'AGENT_REPORT',
      'the report of an agent is malformed; upgrade both nodes to the same release',
      'never',
    );
  checkPeerAddress(report.peerAddress);
  return report as AgentReport;
}
