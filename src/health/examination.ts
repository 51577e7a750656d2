/**
 * Serves `kontiki doctor`: GET /cluster/v1/examination on any node, which queries all other members over the peer
 * links. With `?own` the node reports only on itself, which is used for a member that the others cannot reach.
 */
import { fanOut } from '#src/base/fan-out.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { diagnoseClockSkew, type DiagnosedPeer, type DiagnosticFinding } from '#src/cluster/findings.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { diagnoseHealthReport } from './findings.ts';
import type { KontikiNodeStatus } from './status.ts';

const METHOD = 'cluster.examine';
/** The timeout for a member's examination: slightly longer than the timeouts of its individual checks. */
const EXAMINATION_TIMEOUT_MS = 8000;
const SELF_TEST_MS = 4000;

export interface DoctorReport {
  /** The results of `kontiki doctor`'s checks, keyed by node name. */
  nodes: Record<string, DiagnosticFinding[]>;
}

export interface DoctorService {
  own: () => Promise<DoctorReport>;
  all: () => Promise<DoctorReport>;
}

export function createDoctorService(options: {
  wire: Peers;
  status: () => KontikiNodeStatus;
  /** Runs the self-tests, and waits at most `waitMs` for them. */
  testNow: (waitMs: number) => Promise<void>;
  /** Runs the checks of the machine; undefined on a simulated machine. */
  examine: ((neighbours: readonly DiagnosedPeer[]) => Promise<DiagnosticFinding[]>) | undefined;
}): DoctorService {
  const { wire, status, examine } = options;

  async function findings(): Promise<DiagnosticFinding[]> {
    const [machine = []] = await Promise.all([examine?.(neighboursIn(status())), options.testNow(SELF_TEST_MS)]);
    const now = status();
    // The machine's Pod network check is replaced by the self-tests, because the mere presence of the network tools
    // does not show that the network works.
    const others = machine.filter(({ check, level }) => check !== 'pod-network' || level !== 'ok');
    return [...stateFindings(now), ...diagnoseHealthReport(now), diagnoseClockSkew(now.clockAheadMs), ...others];
  }

  const examineMember = async (member: string): Promise<DiagnosticFinding[]> =>
    (await wire.request(member, METHOD, null, { timeoutMs: EXAMINATION_TIMEOUT_MS })) as DiagnosticFinding[];

  function silenceOf(member: string, error: unknown): DiagnosticFinding {
    if (isKontikiError(error, 'WIRE_NO_METHOD'))
      return { check: 'program', level: 'warning', measured: 'an older release, which does not examine its machine' };
    return {
      check: 'answers',
      level: 'error',
      measured: `${nodeNameOfMember(wire.self)} gets no answer from it: ${errorMessageOf(error)}`,
      effect: 'it does not count as a voter, and its Pods are replaced',
      remedy: `start it, or see what 'kontiki doctor' says on that machine; if it runs and its ports can be reached, large packets are lost on the way: try 'ping -M do -s 1472 ${hostOf(member)}', and see 'packets to' in docs/reference/checks.md`,
    };
  }

  const hostOf = (member: string): string =>
    (status().replica.addresses[member] ?? '').replace(/:\d+$/, '') || 'ADDRESS';

  wire.onRequest(METHOD, () => findings());

  const own = async (): Promise<DoctorReport> => ({ nodes: { [status().name]: await findings() } });
  return {
    own,
    async all() {
      const { self } = status().replica;
      const others = membersIn(status()).filter((id) => id !== self);
      const [{ nodes }, { answers, away }] = await Promise.all([own(), fanOut(others, examineMember)]);
      for (const { node, answer } of answers) nodes[nodeNameOfMember(node)] = answer;
      for (const { node, error } of away) nodes[nodeNameOfMember(node)] = [silenceOf(node, error)];
      return { nodes };
    },
  };
}

/** Lists the members with the voters first, since the cluster depends on them most. */
const membersIn = ({ replica }: KontikiNodeStatus): string[] => [
  ...new Set([...replica.voters, ...replica.votersOutgoing, ...replica.learners]),
];

function neighboursIn(status: KontikiNodeStatus): DiagnosedPeer[] {
  const { replica, apis } = status;
  return membersIn(status).flatMap((id) => {
    const peer = replica.addresses[id];
    const api = apis[nodeNameOfMember(id)];
    if (id === replica.self || peer === undefined) return [];
    const link = status.peers.find(({ name }) => name === id);
    return [
      {
        name: nodeNameOfMember(id),
        peer,
        ...(api === undefined ? {} : { api }),
        ...(link === undefined ? {} : { link }),
      },
    ];
  });
}

/** Returns `kontiki doctor`'s results about the node's state, which `kontiki status` also shows. */
function stateFindings({ ready, unready, leaderless, replica }: KontikiNodeStatus): DiagnosticFinding[] {
  const alarms = replica.alarms.map((alarm): DiagnosticFinding => ({
    check: 'alarm',
    level: 'error',
    measured: alarm,
    remedy: 'docs/troubleshooting.md has the fix for each alarm',
  }));
  if (ready) return [{ check: 'node', level: 'ok', measured: 'ready' }, ...alarms];
  const why = leaderless ?? unready ?? 'not ready';
  return [{ check: 'node', level: 'error', measured: why, effect: 'the node does not serve now' }, ...alarms];
}
