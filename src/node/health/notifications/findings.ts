/** Turns diagnoses and firing alerts into the findings from which incidents are made. Pure. */
import type { ObjectIssue } from '#src/dashboard/answers.ts';
import { issueTitleOf } from '#src/dashboard/issue-texts.ts';
import { createExplainedAlertCheck, isQuietAlert, objectOfAlert } from '../why/alerts.ts';
import { issueObjectKeyOf } from '../why/diagnosis.ts';
import type { FiringAlert } from '../why/observations.ts';
import { type AffectedObject, type Finding, INCIDENTS_MAX } from './incidents.ts';

/** By default three minutes: longer than a reboot takes, and short enough to be told within five minutes of a crash. */
const NODE_DELAYS = 1.5;
const TEXT_CHARACTERS_MAX = 600;

/** The states, problems of nodes and built-in alerts that the loss of a node causes. */
const NODE_EFFECTS = new Set([
  ...['Unschedulable', 'NotScheduled', 'Terminating', 'ClaimInUse', 'NoReadyPod', 'NotScaling', 'FailedAttachVolume'],
  ...['pod-routes', 'volumes'],
  ...['NoFurtherLossSurvived', 'VolumeLacksCopy', 'MetricsAreMissing'],
]);
/** These alerts only repeat the diagnosis of a node, without its cause and without regard to the delay. */
const NODE_ALERTS = ['NodeIsNotReady', 'NodeHasProblem'];
const FROM_REPORTS = /^(?:Answers\d+|RedirectLoop|NotListening|VolumeFull)$/;
/** Their names mean nothing to a reader, and change with each rollout. */
const UNNAMED_KINDS = ['Pod', 'ReplicaSet', 'Job'];

const cut = (text: string): string =>
  text.length > TEXT_CHARACTERS_MAX ? `${text.slice(0, TEXT_CHARACTERS_MAX)}…`.toWellFormed() : text;

export const describeObject = ({ kind, namespace, name }: AffectedObject): string =>
  `${kind} ${namespace === undefined ? '' : `${namespace}/`}${name}`;

export function findingsOfSurvey(survey: {
  diagnoses: readonly ObjectIssue[];
  alerts: readonly FiringAlert[];
  /** Returns the first host name of an Ingress. */
  hostOf: (object: AffectedObject) => string | undefined;
}): Finding[] {
  const diagnoses = survey.diagnoses.filter(({ isAlert }) => isAlert !== true);
  // A warning is not sent, so it does not stand for an alert.
  const isExplained = createExplainedAlertCheck(diagnoses.filter(({ severity }) => severity === 'bad'));
  // A failing receiver is already a problem of its node.
  const isUndelivered = diagnoses.some(({ part }) => part === 'alert-delivery');
  const isRepetition = ({ labels }: FiringAlert): boolean =>
    NODE_ALERTS.includes(labels['alertname'] ?? '') ||
    isExplained(labels) ||
    (isUndelivered && labels['alertname'] === 'ReceiverFails' && labels['what'] === 'alerts');
  const all = [
    ...diagnoses.map((one) => findingOfDiagnosis(one, survey.hostOf)),
    ...survey.alerts.filter((one) => !isQuietAlert(one)).map((one) => findingOfAlert(one, isRepetition(one))),
  ];
  const { loud = [], quiet = [] } = Object.groupBy(all, ({ isQuiet }) => (isQuiet === true ? 'quiet' : 'loud'));
  if (loud.length <= INCIDENTS_MAX) return all;
  const surplus = loud.slice(INCIDENTS_MAX).map((one) => ({ ...one, isQuiet: true }));
  return [tooManyProblems(loud.length), ...loud.slice(0, INCIDENTS_MAX), ...surplus, ...quiet];
}

function findingOfDiagnosis(issue: ObjectIssue, hostOf: (object: AffectedObject) => string | undefined): Finding {
  const { kind, namespace, name, state, part, reason, reasonWithoutOutput, lines = [], remedy } = issue;
  const isNodeDown = kind === 'Node' && (state === 'Silent' || state === 'NotReady');
  const isDistinct = kind === 'Node' || state === 'Expiring';
  const affects = issue.affects
    .filter((one) => !UNNAMED_KINDS.includes(one.kind) || issueObjectKeyOf(one) === issueObjectKeyOf(issue))
    .map((one) => {
      const host = hostOf(one);
      return host === undefined ? one : { ...one, host };
    });
  const hasOutput = reasonWithoutOutput !== undefined || lines.length > 0;
  return {
    key: `${issueObjectKeyOf(issue)} ${isNodeDown ? 'down' : (part ?? state)}`,
    text: {
      labels: {
        alertname: state,
        severity: 'critical',
        kind,
        name,
        ...(namespace && { namespace }),
        ...(part && { part }),
      },
      summary: `${describeObject(issue)}: ${issueTitleOf(issue)}`,
      cause: cut(reasonWithoutOutput ?? reason),
      ...(remedy && { remedy: cut(remedy) }),
      ...(hasOutput && { output: { cause: cut(reason), lines: lines.join('\n').slice(-TEXT_CHARACTERS_MAX) } }),
    },
    affects,
    sinceMs: issue.sinceMs,
    delays: isNodeDown ? NODE_DELAYS : 1,
    type: isNodeDown ? 'node' : isDistinct ? 'distinct' : 'symptom',
    isQuiet: issue.severity !== 'bad',
    mayFollowNode: NODE_EFFECTS.has(part ?? state),
    needsReports: FROM_REPORTS.test(state),
  };
}

function findingOfAlert({ labels, summary, description, sinceMs }: FiringAlert, isExplained: boolean): Finding {
  const { alertname = '' } = labels;
  const object = objectOfAlert(labels);
  const sorted = Object.entries(labels).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return {
    key: JSON.stringify(sorted),
    text: {
      labels: { ...labels },
      summary: alertname,
      cause: cut(summary),
      ...(description && { remedy: cut(description) }),
    },
    affects: object === undefined || UNNAMED_KINDS.includes(object.kind) ? [] : [object],
    sinceMs,
    // The rule's own `for` has passed.
    delays: 0,
    type: 'alert',
    isQuiet: isExplained,
    mayFollowNode: NODE_EFFECTS.has(alertname),
  };
}

const clusterFinding = (alertname: string, text: Omit<Finding['text'], 'labels'>, labels = {}): Finding => ({
  key: alertname,
  text: { labels: { alertname, severity: 'critical', ...labels }, ...text },
  affects: [],
  sinceMs: 0,
  delays: NODE_DELAYS,
  type: 'distinct',
});

const tooManyProblems = (count: number): Finding =>
  clusterFinding('TooManyProblems', {
    summary: 'Cluster: Too many problems to send',
    cause: `there are ${count} problems, and only the first ${INCIDENTS_MAX} are sent`,
    remedy: 'the dashboard lists all of them',
  });

export const lostMajorityFinding = (node: string, why: string): Finding =>
  clusterFinding(
    'NoMajority',
    {
      summary: `Node ${node}: Has lost the majority of the servers`,
      cause: `${cut(why)}. Running Pods go on, but nothing can be changed or moved, and no other problem is seen`,
      remedy:
        'start the other servers, or repair the network between them; if they are gone for good, see `kontiki recover`',
    },
    { node },
  );
