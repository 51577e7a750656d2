/** The lines of `kontiki status` about applications: the diagnoses that `kontiki why` and the dashboard show, too. */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Problem } from '#src/base/problems.ts';
import type { DiagnosesResponse, ObjectIssue } from '#src/health/answers/answers.ts';
import { isBadLinkIssue, isDegradedMachineIssue } from '#src/health/why/machine-causes.ts';
import { formatDiagnosisHeadline, formatUnobserved } from '#src/health/why/print.ts';
import { readRequestCredentials, sendRequestToNode } from '#src/local/admin.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';

export const DIAGNOSES_PATH = '/ui/api/diagnoses';
const ANSWER_MS_MAX = 10_000;
const DIAGNOSES_SHOWN = 10;
/** The causes for which an administrator's `status` has lines of its own, with more detail. */
const SHOWN_ELSEWHERE = ['Evicted', 'MissingCopies'];
/** These alerts end up to a minute after those lines, and would contradict them meanwhile. */
const REPEATING_ALERTS = ['NoFurtherLossSurvived', 'NodeHasProblem'];

/** Returns undefined if `node` does not respond, or runs an earlier release. */
export async function fetchDiagnoses(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string,
): Promise<DiagnosesResponse | undefined> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  const request = { method: 'GET', path: DIAGNOSES_PATH, timeoutMs: ANSWER_MS_MAX };
  return (
    asked &&
    ((await sendRequestToNode(readRequestCredentials(layout), asked, request)) as DiagnosesResponse | undefined)
  );
}

/** Whether the lines about members, evictions and copies leave a diagnosis unsaid. */
export function isBeyondClusterLines(issue: ObjectIssue): boolean {
  if (issue.isAlert === true) return !REPEATING_ALERTS.includes(issue.state);
  if (issue.kind === 'Node') return isDegradedMachineIssue(issue) || issue.state === 'Cordoned';
  return !SHOWN_ELSEWHERE.includes(issue.state);
}

/** Leaves out the measurements of a degraded machine, since its verdict says more. Each begins with its node's name. */
export const withoutJudgedMachines = (
  measurements: readonly string[],
  diagnoses: readonly ObjectIssue[] = [],
): string[] =>
  measurements.filter(
    (line) => !diagnoses.some((one) => isDegradedMachineIssue(one) && line.startsWith(`${one.name} `)),
  );

/** Leaves out that Pods do not get across a bad link. Its advice on firewalls would contradict the machine's verdict. */
export function withoutEffectsOfBadLink(
  node: string,
  problems: readonly Problem[],
  diagnoses: readonly ObjectIssue[] = [],
): Problem[] {
  const bad = diagnoses.find(isBadLinkIssue)?.name;
  const isAcross = ({ cause }: Problem): boolean =>
    node === bad || cause.includes(FIXED_TEXTS.podNetworkOf + `${bad} `);
  return problems.filter((problem) => bad === undefined || problem.part !== 'pod-routes' || !isAcross(problem));
}

export function describeDiagnoses({
  diagnoses,
  unobserved,
}: Pick<DiagnosesResponse, 'diagnoses' | 'unobserved'>): string[] {
  const lines = diagnoses
    .slice(0, DIAGNOSES_SHOWN)
    .flatMap((one) => [formatDiagnosisHeadline(one), ...(one.remedy === undefined ? [] : [`  ${one.remedy}`])]);
  const more = diagnoses.length - DIAGNOSES_SHOWN;
  if (more > 0) lines.push(`and ${more} more; 'kontiki status --json' has all`);
  return unobserved.length === 0 ? lines : [...lines, formatUnobserved(unobserved)];
}
