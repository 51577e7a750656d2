/**
 * Gathers the evidence on each rule of an Ingress or route, has the table of site-verdict.ts judge it, and explains the result.
 * Read next: site-verdict.ts, site-failures.ts (which request is quoted), failed-requests.ts (its cause).
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodActive, podReadySinceMs } from '#src/api/pod-state.ts';
import { assert } from '#src/base/errors.ts';
import type { IssueEvidence, SiteRule } from '../answers/answers.ts';
import type { SiteEvidence } from '../answers/site-verdicts.ts';
import {
  isFailureStatus,
  type LastRouteError,
  type RequestTally,
  type RouteAnswers,
  SERVED,
} from '#src/network/ingress/recent-answers.ts';
import type { RouteProxySettings } from '#src/network/ingress/route.ts';
import { readVisitAnnotations } from '#src/network/ingress/visits/visits.ts';
import { explainFailedRequest } from './failed-requests.ts';
import type { ExplanationSources, ObjectDiagnosis } from './finding.ts';
import { SETTLE_MS, warning, worstFindingOf } from './problem.ts';
import { type ExplainerObjectReader, type ExplanationFocus, unlessForbidden } from './read-objects.ts';
import type { CertificateStanding } from './served-certificates.ts';
import { describeWhatVisitorsSee, findSiteFailure, type JudgedRequests } from './site-failures.ts';
import { byAge, isSameSiteRule, mergeRecordsByRule, type ObservedRule, type SiteRuleName } from './site-rules.ts';
import { judgeSite, verdictFieldsOf, worstSiteRuleOf } from './site-verdict.ts';
import { readVisitors, unservedMsOf, type VisitorReading } from './site-visitors.ts';
import {
  downtimeMsOf,
  isStatusMisleading,
  type LastVisit,
  readVisits,
  siteVisitOf,
  visitEvidenceOf,
} from './site-visits.ts';
import { ownText } from './wording.ts';

/** A site that has worked may be down this long for a Pod that starts. It is then still told within five minutes. */
const START_DOWNTIME_MS = 210_000;

export interface ObservedSite {
  kind: string;
  object: KubeObject;
  /** The `HOST:PORT` of its backends; undefined if some are outside the cluster. */
  endpoints: ReadonlySet<string> | undefined;
  handling?: RouteProxySettings | undefined;
  /** Rules to judge even if no proxy has a record of them. */
  rules?: readonly SiteRuleName[];
  certificateOf?: (host: string) => CertificateStanding;
  /** Set if no node accepts its visitors yet. Visits begin inside a proxy, and work all the same. */
  hasNoAddress?: boolean;
  /** The rules whose requests all get 503, as the objects show. */
  unserved?: readonly SiteRuleName[];
  /** The server that holds the sites' address, if the site shows no other address. */
  holder?: string | undefined;
}

export interface SiteAnswers {
  /** `served` only if the site works. */
  verdict: string;
  /** What to append to a state, if the visits cannot see the site. */
  note: string;
  rules: Omit<SiteRule, 'isTls'>[];
  evidence: IssueEvidence[];
  finding: ObjectDiagnosis | undefined;
  isOverdue: boolean;
}

type Reading = { look: ExplainerObjectReader; sources: ExplanationSources };
/** A site with the Pods of its namespace. */
type SiteFacts = ObservedSite & { pods: readonly Pod[]; nowMs: number };

interface JudgedRule {
  shown: Omit<SiteRule, 'isTls'>;
  last: LastVisit | undefined;
  hasServed: boolean;
  finding: ObjectDiagnosis | undefined;
}

export const isRuleInFocus = (rule: SiteRuleName, focus: ExplanationFocus | undefined): boolean =>
  focus?.rule === undefined || isSameSiteRule(rule, focus.rule);

export async function explainRouteAnswers(site: ObservedSite, reading: Reading): Promise<SiteAnswers> {
  const { observe, nowMs, focus } = reading.sources;
  const { namespace = '', name, annotations } = site.object.metadata ?? {};
  const { records = [], isComplete = false } = (await observe?.routes(namespace)) ?? {};
  const all = records.filter((one) => one.kind === site.kind && one.name === name && isRuleInFocus(one, focus));
  const bystanders = failuresBesideHolder(all, site.holder);
  const failingNodes = [...new Set(bystanders.map(({ node = '' }) => node))].toSorted();
  const rules = mergeRecordsByRule([
    ...all.filter((one) => !bystanders.some((other) => other.node === one.node && isSameSiteRule(other, one))),
    ...(site.rules ?? []).map((rule) => ({ ...rule, kind: site.kind, name: '', recent: [], errors: [] })),
  ]);
  const needsPods = rules.some((rule) => rule.errors.length > 0 || rule.records.some(({ visit }) => visit?.failures));
  const pods = (needsPods && (await unlessForbidden(reading.look.list<Pod>('pods', namespace)))) || [];
  const judged = await Promise.all(rules.map((rule) => judgeRule(rule, { ...site, pods, nowMs }, reading)));
  const visits = judged.flatMap((one) => one.last ?? []);
  const [answer] = rules.flatMap(({ recent }) => recent).toSorted(byAge);
  const { flaw } = readVisitAnnotations(annotations);
  return {
    verdict: describeVerdict(judged, isComplete),
    note: [
      visits.some(({ verdict }) => verdict === 'guarded') ? '; health checks see only its protection' : '',
      failingNodes.length > 0
        ? `; health checks through ${failingNodes.join(', ')} fail, but ${site.holder} holds its address`
        : '',
    ].join(''),
    rules: judged.map(({ shown }) => shown),
    evidence: [
      ...visits.map((last) => visitEvidenceOf(last, nowMs)),
      ...(answer ? [{ atMs: nowMs - answer.agoMs, text: `the last request got ${answer.status}` }] : []),
    ],
    finding: worstFindingOf([
      ...judged.map(({ finding }) => finding),
      flaw === undefined
        ? undefined
        : {
            state: 'with an annotation that has no effect',
            remedy: 'correct the annotation, or remove it',
            problem: warning('BadVisitAnnotation', ownText(`its annotation ${flaw}`)),
          },
    ]),
    isOverdue: judged.some(({ shown }) => (shown.outage?.downtimeMs ?? 0) >= START_DOWNTIME_MS),
  };
}

/**
 * Returns the records of other servers whose visits fail while the holder's work. No visitor of the sites' address passes their proxies.
 * The holder's visit must be younger than the failure: the others may simply be the first to see a real outage.
 */
function failuresBesideHolder(records: readonly RouteAnswers[], holder: string | undefined): RouteAnswers[] {
  if (holder === undefined) return [];
  return records.filter((one) => {
    const own = records.find((other) => other.node === holder && isSameSiteRule(other, one) && other.visit)?.visit
      ?.last;
    const isGood = own?.verdict === 'page' || own?.verdict === 'answer';
    return (
      isGood && one.visit?.last?.verdict === 'failed' && isOfProxy(one.visit.last) && own.agoMs < one.visit.failingForMs
    );
  });
}

/** What a Pod has answered is the same through every server. */
const isOfProxy = ({ status, why }: Pick<LastVisit, 'status' | 'why'>): boolean => status === 0 || why !== undefined;

/** The state of a site in which no problem was found. */
function describeVerdict(judged: readonly JudgedRule[], isComplete: boolean): string {
  const worst = worstSiteRuleOf(judged.map(({ shown, last }) => ({ ...shown, last })));
  if (worst?.verdict?.is === 'works') return 'served';
  if (worst?.last?.verdict === 'failed') return 'not known to work since a health check failed,';
  if (worst?.last?.verdict === 'answer')
    return `answers health checks with ${worst.last.status}${worst.verdict?.evidence.visits === 'login' ? ' and a login' : ''}`;
  const answers = judged.flatMap(({ shown }) => shown.recent);
  if (worst?.last?.verdict === 'page' || judged.some(({ hasServed }) => hasServed))
    return `not known to work, as ${worst?.verdict?.because},`;
  if (answers.length === 0) return isComplete ? 'no requests yet' : 'not observed';
  return answers.every(({ status }) => status < 400) ? 'only redirects so far' : 'no successful request yet';
}

/** Names endpoints as the proxy does. */
export const endpointNamesOf = (endpoints: readonly { host: string; port: number }[]): Set<string> =>
  new Set(endpoints.map(({ host, port }) => `${host}:${port}`));

function judgeRequests(observed: ObservedRule, site: SiteFacts): JudgedRequests {
  const rule = {
    ...observed,
    errors: observed.errors.filter((error) => isErrorCurrent(error, observed, site)),
    // The objects tell whether Pods are missing now.
    tallies: observed.tallies.filter((one) => !isWithoutPod(one) || site.endpoints === undefined),
  };
  const visits = readVisits(rule, (last) => isVisitOutdated(last, site));
  const recoveredAgoMs = Math.min(...rule.records.map(({ visit }) => visit?.recoveredAgoMs ?? Infinity));
  const reading = readVisitors(rule, {
    isCurrent: (one) => isOfPresentPod(one, site) && (one.status === SERVED || one.agoMs < recoveredAgoMs),
    servedWithinMs: isStatusMisleading(visits) ? 0 : visits.is === 'fail' ? visits.failingForMs : Infinity,
  });
  const isPathSecret = readVisitAnnotations(site.object.metadata?.annotations).wishes?.path !== undefined;
  // A few requests can all fail by chance. A home page that is served shows that some succeed; a path made for checks does not.
  const isHomeServed = visits.is === 'page' && !isPathSecret;
  const visitors: VisitorReading = isHomeServed && reading.is === 'fail' ? { ...reading, is: 'some fail' } : reading;
  const verdict = judgeSite({ entrance: 'open', visitors: visitors.is, visits: visits.is }).is;
  return { rule, visits, visitors, verdict, isPathSecret, nowMs: site.nowMs };
}

function entranceOf({ host }: SiteRuleName, { certificateOf, hasNoAddress }: ObservedSite): SiteEvidence['entrance'] {
  const certificate = certificateOf?.(host);
  if (certificate === 'refused') return 'closed';
  return certificate === 'unknown' || hasNoAddress === true ? 'doubtful' : 'open';
}

async function judgeRule(rule: ObservedRule, site: SiteFacts, reading: Reading): Promise<JudgedRule> {
  const { nowMs, handling } = site;
  const requests = judgeRequests(rule, site);
  const { visits, visitors } = requests;
  const failed = findSiteFailure(requests);
  const isUnserved = site.unserved?.some((one) => isSameSiteRule(one, rule)) === true;
  const entrance = isUnserved ? 'closed' : entranceOf(rule, site);
  const { verdict, standing } = verdictFieldsOf({ entrance, visitors: visitors.is, visits: visits.is });
  const outageOf = (): NonNullable<SiteRule['outage']> => {
    const ofVisitors = visitors.lasting ? [visitors.lasting.lastedMs, unservedMsOf(rule)] : [];
    const downtimeMs = Math.max(downtimeMsOf(rule.records), ...ofVisitors);
    if (entrance === 'closed')
      return { seen: isUnserved ? 'get error 503' : 'get a certificate error', downtimeMs, seenBy: 'objects' };
    assert(failed?.weight === 'problem', `${rule.host} is ${verdict.is}, but no request shows that`);
    const seen = describeWhatVisitorsSee(failed) + (visits.onlyNode ? ` through node ${visits.onlyNode}` : '');
    return { seen, downtimeMs, seenBy: failed.seenBy, ...(verdict.is === 'partly' && { isPartial: true }) };
  };
  const timed = <T extends { agoMs: number }>({ agoMs, ...rest }: T) => ({ ...rest, atMs: nowMs - agoMs });
  return {
    last: visits.last,
    hasServed: rule.servedAgoMs < Infinity,
    finding: failed && (await explainFailedRequest({ ...failed, pod: podOf(failed.error, site), handling }, reading)),
    shown: {
      host: rule.host,
      path: rule.path || '/',
      recent: rule.recent.map(timed),
      errors: rule.errors.map(({ endpoint: _, isOnlyPath: _only, ...error }) => timed(error)),
      verdict,
      standing,
      ...(standing === 'down' && { outage: outageOf() }),
      ...(visits.last && { visit: siteVisitOf(visits.last, nowMs) }),
    },
  };
}

const podOf = ({ endpoint }: { endpoint: string }, { pods }: SiteFacts): Pod | undefined =>
  pods.find((pod) => isPodActive(pod) && endpoint.startsWith(`${pod.status?.podIP}:`));

const readyForMs = (pod: Pod | undefined, { nowMs }: SiteFacts): number =>
  pod === undefined ? Infinity : nowMs - podReadySinceMs(pod);

type PastRequest = Omit<RequestTally, 'count'>;

const isWithoutPod = ({ endpoint, status }: PastRequest): boolean => endpoint === '' && status === 503;

/** A request says nothing about today if its Pod has since been replaced or restarted. */
const isOfPresentPod = (request: PastRequest, site: SiteFacts): boolean =>
  request.endpoint === '' ||
  (site.endpoints?.has(request.endpoint) !== false && request.agoMs <= readyForMs(podOf(request, site), site));

/** Whether the Pod that a visit has asked is gone or restarted, or a Pod that it lacked has come. */
function isVisitOutdated({ endpoint, status, agoMs }: LastVisit, site: SiteFacts): boolean {
  if (endpoint !== '') return !isOfPresentPod({ endpoint, status, agoMs }, site);
  // The proxy learns of a new Pod a moment after the judge.
  const isNew = (one: string): boolean => agoMs + SETTLE_MS > readyForMs(podOf({ endpoint: one }, site), site);
  return status === 503 && site.endpoints?.values().some(isNew) === true;
}

function isErrorCurrent(error: LastRouteError, rule: ObservedRule, site: SiteFacts): boolean {
  if (isWithoutPod(error)) return site.handling?.limits !== undefined || site.endpoints === undefined;
  const { status } = error;
  const pod = podOf(error, site);
  // Scanners ask for paths that no site has. They prove nothing against a Pod that has served a page.
  const mayBeScan = !isFailureStatus(status) && status !== 429 && !rule.tallies.some((one) => one.status === status);
  return isOfPresentPod(error, site) && !(mayBeScan && pod !== undefined && rule.servedAgoMs <= readyForMs(pod, site));
}
