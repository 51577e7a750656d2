/**
 * Judges the rules of an Ingress or route by the cluster's own visits, and by what the proxies have answered visitors.
 *
 * Visitors' errors say where to look, and a visit decides. Strangers ask for anything at any time, so their requests can
 * neither prove an outage of a site that answers its visits, nor end one by staying away. Only where visits see nothing,
 * as behind a login, are visitors the best evidence that there is.
 * Read next: site-visits.ts (the visits of several nodes), failed-requests.ts (the cause of a failed request).
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodActive, podReadySinceMs } from '#src/api/pod-state.ts';
import type { IssueEvidence, SiteRule } from '#src/dashboard/answers.ts';
import {
  CLIENT_GAVE_UP,
  isPageStatus,
  type LastRouteError,
  RECENT_ANSWERS_MAX,
  REDIRECT_LOOP,
  type RouteAnswers,
} from '#src/network/ingress/recent-answers.ts';
import type { RouteProxySettings } from '#src/network/ingress/route.ts';
import { readVisitAnnotations } from '#src/network/ingress/visits/visits.ts';
import { explainFailedRequest, type FailedRequest } from './failed-requests.ts';
import type { ExplanationSources, ObjectDiagnosis } from './finding.ts';
import { RECENT_MS, SETTLE_MS, warning, worstFindingOf } from './problem.ts';
import { type ExplainerObjectReader, type ExplanationFocus, unlessForbidden } from './read-objects.ts';
import {
  describeVisitResult,
  downtimeMsOf,
  judgeVisits,
  type LastVisit,
  siteVisitOf,
  type VisitJudgement,
} from './site-visits.ts';
import { foreignText, ownText, words } from './wording.ts';

/** This many server errors in a row are an outage, and this many among the last answers a warning. */
const FAILURES_MIN = 3;
/** With this many among the last answers, and for several pages, a site has a problem although its home page works. */
const WIDESPREAD_FAILURES = 10;
/** They must also go on. Otherwise the errors of a short failure would be told while the site has long worked again. */
const ONGOING_MS = 40_000;
/** Any visitor can cause a 404. It takes this many, and no other answer, to suspect the rule. */
const REFUSALS_MIN = 5;
/** Errors are over after this many answers without them. */
const RECOVERED_ANSWERS = 5;
/** A browser may be redirected twice on its way to an error, so one error in this many answers can be every visit. */
const ANSWERS_PER_VISIT = 3;
/** A site that has worked may be down this long for a Pod that starts. It is then still told within five minutes. */
const START_DOWNTIME_MS = 210_000;

export interface ObservedSite {
  kind: string;
  object: KubeObject;
  /** The `HOST:PORT` of its backends; undefined if some are outside the cluster. */
  endpoints: ReadonlySet<string> | undefined;
  handling?: RouteProxySettings | undefined;
  /** The rules whose requests all get 503, as the objects show. */
  unserved?: readonly RuleName[];
  /** The server that holds the sites' address, if the site shows no other address. */
  holder?: string | undefined;
}

export interface SiteAnswers {
  /** `served` only if a visit got a page, or a visitor did and no visit speaks against it. */
  verdict: string;
  /** What to append to a state, if the visits cannot see the site. */
  note: string;
  rules: Omit<SiteRule, 'isTls'>[];
  evidence: IssueEvidence[];
  finding: ObjectDiagnosis | undefined;
  isOverdue: boolean;
}

type RuleName = Pick<RouteAnswers, 'host' | 'path'>;
type Rule = RuleName & Pick<RouteAnswers, 'recent' | 'errors'> & { servedAgoMs: number; records: RouteAnswers[] };
type Reading = { look: ExplainerObjectReader; sources: ExplanationSources };
/** A site with the Pods of its namespace. */
type SiteFacts = ObservedSite & { pods: readonly Pod[]; nowMs: number };

interface JudgedRule extends Pick<SiteRule, 'standing' | 'outage'> {
  rule: Rule;
  visits: VisitJudgement;
  finding: ObjectDiagnosis | undefined;
}

/** The table has '' for the path that users write as `/`. */
const isSameRule = (a: RuleName, b: RuleName): boolean => a.host === b.host && (a.path || '/') === (b.path || '/');

export const isRuleInFocus = (rule: RuleName, focus: ExplanationFocus | undefined): boolean =>
  focus?.rule === undefined || isSameRule(rule, focus.rule);

export async function explainRouteAnswers(site: ObservedSite, reading: Reading): Promise<SiteAnswers> {
  const { observe, nowMs, focus } = reading.sources;
  const { namespace = '', name, annotations } = site.object.metadata ?? {};
  const { records = [], isComplete = false } = (await observe?.routes(namespace)) ?? {};
  const all = records.filter((one) => one.kind === site.kind && one.name === name && isRuleInFocus(one, focus));
  const bystanders = failuresBesideHolder(all, site.holder);
  const failingNodes = [...new Set(bystanders.map(({ node = '' }) => node))].toSorted();
  const rules = mergeByRule([
    ...all.filter((one) => !bystanders.some((other) => other.node === one.node && isSameRule(other, one))),
    ...(site.unserved ?? []).map((rule) => ({ ...rule, kind: site.kind, name: '', recent: [], errors: [] })),
  ]);
  const needsPods = rules.some((rule) => rule.errors.length > 0 || rule.records.some(({ visit }) => visit?.failures));
  const pods = (needsPods && (await unlessForbidden(reading.look.list<Pod>('pods', namespace)))) || [];
  const judged = await Promise.all(rules.map((rule) => judgeRule(rule, { ...site, pods, nowMs }, reading)));
  const visits = judged.flatMap((one) => ('last' in one.visits ? one.visits.last : []));
  const [answer] = rules.flatMap(({ recent }) => recent).toSorted(byAge);
  const timed = <T extends { agoMs: number }>({ agoMs, ...rest }: T) => ({ ...rest, atMs: nowMs - agoMs });
  const { flaw } = readVisitAnnotations(annotations);
  return {
    verdict: verdictOf(judged, isComplete),
    note: [
      visits.some(({ verdict }) => verdict === 'guarded') ? '; visits see only its protection' : '',
      failingNodes.length > 0
        ? `; visits through ${failingNodes.join(', ')} fail, but ${site.holder} holds its address`
        : '',
    ].join(''),
    rules: judged.map(({ rule: { host, path, recent, errors }, visits: own, standing, outage }) => ({
      host,
      path: path || '/',
      recent: recent.map(timed),
      errors: errors.map(({ endpoint: _, isOnlyPath: _only, ...error }) => timed(error)),
      ...(standing && { standing }),
      ...(outage && { outage }),
      ...('last' in own && { visit: siteVisitOf(own.last, nowMs) }),
    })),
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
    isOverdue: judged.some(({ outage }) => (outage?.downtimeMs ?? 0) >= START_DOWNTIME_MS),
  };
}

/**
 * Returns the records of other servers whose visits fail while the holder's work. No visitor of the sites' address passes their proxies.
 * The holder's visit must be younger than the failure: the others may simply be the first to see a real outage.
 */
function failuresBesideHolder(records: readonly RouteAnswers[], holder: string | undefined): RouteAnswers[] {
  if (holder === undefined) return [];
  return records.filter((one) => {
    const own = records.find((other) => other.node === holder && isSameRule(other, one) && other.visit)?.visit?.last;
    const isGood = own?.verdict === 'page' || own?.verdict === 'answer';
    return isGood && one.visit?.last?.verdict === 'failed' && own.agoMs < one.visit.failingForMs;
  });
}

function visitEvidenceOf(last: LastVisit, nowMs: number): IssueEvidence {
  const { atMs, text } = siteVisitOf(last, nowMs);
  return { atMs, text };
}

function verdictOf(judged: readonly JudgedRule[], isComplete: boolean): string {
  if (judged.some(({ visits }) => visits.is === 'doubtful')) return 'not known to work since a visit failed,';
  const good = judged.flatMap(({ visits }) => (visits.is === 'works' ? visits.last : []));
  if (good.some(({ verdict }) => verdict === 'page') || judged.some(({ rule }) => rule.servedAgoMs < Infinity))
    return 'served';
  if (good[0] !== undefined) return `answers visits with ${good[0].status}`;
  const answers = judged.flatMap(({ rule }) => rule.recent);
  if (answers.length === 0) return isComplete ? 'no requests yet' : 'not observed';
  return answers.every(({ status }) => status < 400) ? 'only redirects so far' : 'no successful request yet';
}

/** Names endpoints as the proxy does. */
export const endpointNamesOf = (endpoints: readonly { host: string; port: number }[]): Set<string> =>
  new Set(endpoints.map(({ host, port }) => `${host}:${port}`));

const byAge = (a: { agoMs: number }, b: { agoMs: number }): number => a.agoMs - b.agoMs;
const isFailure = (status: number): boolean => status >= CLIENT_GAVE_UP;

/** Joins the records of all nodes and workers. */
function mergeByRule(records: readonly RouteAnswers[]): Rule[] {
  return [...Map.groupBy(records, ({ host, path }) => `${host} ${path}`).values()].map((same) => {
    const errors = same.flatMap((one) => one.errors).toSorted(byAge);
    const pages = same.flatMap(({ recent, servedAgoMs }) => [
      servedAgoMs ?? recent.find(({ status }) => isPageStatus(status))?.agoMs ?? Infinity,
    ]);
    return {
      records: same,
      servedAgoMs: Math.min(...pages),
      host: same[0]?.host ?? '',
      path: same[0]?.path ?? '',
      recent: same
        .flatMap((one) => one.recent)
        .toSorted(byAge)
        .slice(0, RECENT_ANSWERS_MAX),
      errors: [...Map.groupBy(errors, ({ status }) => status).values()].flatMap(newestError),
    };
  });
}

/** Of the errors with one status, the newest first, returns that. It is for only one page if the recent ones all are. */
function newestError([newest, ...others]: readonly LastRouteError[]): LastRouteError[] {
  if (newest?.isOnlyPath !== true) return newest ? [newest] : [];
  const recent = others.filter(({ agoMs }) => agoMs - newest.agoMs <= RECENT_MS);
  return [
    { ...newest, isOnlyPath: recent.every(({ path, isOnlyPath }) => isOnlyPath === true && path === newest.path) },
  ];
}

async function judgeRule(rule: Rule, site: SiteFacts, reading: Reading): Promise<JudgedRule> {
  const visits = judgeVisits(rule.records, (last) => isVisitOutdated(last, site));
  const failed = visits.is === 'down' ? failedVisitOf(rule, visits, site) : failedVisitorsOf(rule, visits, site);
  const finding =
    failed &&
    (await explainFailedRequest({ ...failed, pod: podOf(failed.error, site), handling: site.handling }, reading));
  const isUnserved = site.unserved?.some((one) => isSameRule(one, rule)) === true;
  const downtimeMs = downtimeMsOf(rule.records);
  if (isUnserved || failed?.isOutage === true) {
    const seen = isUnserved || failed === undefined ? 'get error 503' : describeWhatVisitorsSee(failed);
    const seenBy = isUnserved ? 'objects' : visits.is === 'down' ? 'visits' : 'visitors';
    const through =
      visits.is === 'down' && visits.isPartial && !isUnserved ? ` through node ${visits.nodes.join()}` : '';
    return {
      rule,
      visits,
      finding,
      standing: 'down',
      outage: { seen: seen + through, downtimeMs, seenBy },
    };
  }
  if (visits.is === 'works') return { rule, visits, finding, standing: 'up' };
  if (visits.is === 'doubtful' || visits.is === 'pending') return { rule, visits, finding, standing: 'unknown' };
  // A login prompt of the proxy is a page to its visitor, but shows nothing of the Pods.
  const last = rule.recent.find(({ status }) => status < 300 || status === 304 || isFailure(status));
  return { rule, visits, finding, standing: last !== undefined && !isFailure(last.status) ? 'up' : 'unseen' };
}

function describeWhatVisitorsSee({ error: { status, why }, reason }: Failure): string {
  if (reason === 'WrongPage') return 'do not get the expected page';
  if (why === REDIRECT_LOOP.why) return 'are redirected in a loop';
  return status === CLIENT_GAVE_UP ? 'get no answer' : `get error ${status}`;
}

const podOf = ({ endpoint }: { endpoint: string }, { pods }: SiteFacts): Pod | undefined =>
  pods.find((pod) => isPodActive(pod) && endpoint.startsWith(`${pod.status?.podIP}:`));

const readyForMs = (pod: Pod | undefined, { nowMs }: SiteFacts): number =>
  pod === undefined ? Infinity : nowMs - podReadySinceMs(pod);

/** Whether the Pod that a visit has asked is gone or restarted, or a Pod that it lacked has come. */
function isVisitOutdated({ endpoint, status, agoMs }: LastVisit, site: SiteFacts): boolean {
  if (endpoint !== '')
    return site.endpoints?.has(endpoint) === false || agoMs > readyForMs(podOf({ endpoint }, site), site);
  // The proxy learns of a new Pod a moment after the judge.
  const isNew = (one: string): boolean => agoMs + SETTLE_MS > readyForMs(podOf({ endpoint: one }, site), site);
  return status === 503 && site.endpoints?.values().some(isNew) === true;
}

type Failure = Omit<FailedRequest, 'pod' | 'handling'> & { isOutage: boolean };

function failedVisitOf(rule: Rule, visits: Extract<VisitJudgement, { is: 'down' }>, { nowMs }: SiteFacts): Failure {
  const { last, nodes, isPartial } = visits;
  const { status, why, flaw, endpoint, agoMs, place } = last;
  const shown =
    flaw === 'loop' ? REDIRECT_LOOP : flaw === 'timeout' ? { status: CLIENT_GAVE_UP } : { status, ...(why && { why }) };
  const failingForMs = Math.max(...rule.records.map(({ visit }) => visit?.failingForMs ?? 0));
  return {
    error: { ...shown, path: '', endpoint, agoMs },
    subject: words`a visit to ${place}${isPartial ? words` through node ${nodes}` : ''}`,
    result: describeVisitResult(last),
    aside: isPartial ? words`; visits through the other nodes work` : undefined,
    reason: shown.status < CLIENT_GAVE_UP ? 'WrongPage' : undefined,
    isProblem: true,
    isOutage: true,
    sinceMs: nowMs - failingForMs,
    evidence: [visitEvidenceOf(last, nowMs)],
  };
}

/** An error says nothing about today if its Pod has since been replaced or restarted, or if Pods were missing then. */
function isErrorCurrent(error: LastRouteError, rule: Rule, site: SiteFacts): boolean {
  const { status, endpoint, agoMs } = error;
  const pod = podOf(error, site);
  if (agoMs > readyForMs(pod, site)) return false;
  // Scanners ask for paths that no site has. They prove nothing against a Pod that has served a page.
  if (!isFailure(status) && status !== 429 && pod !== undefined && rule.servedAgoMs <= readyForMs(pod, site))
    return false;
  if (endpoint === '') return status !== 503 || site.handling?.limits !== undefined || site.endpoints === undefined;
  return site.endpoints?.has(endpoint) !== false;
}

function failedVisitorsOf(rule: Rule, visits: VisitJudgement, site: SiteFacts): Failure | undefined {
  const { nowMs } = site;
  const visit = visits.is === 'works' ? visits.last : undefined;
  const errors = rule.errors.filter(
    (error) =>
      isErrorCurrent(error, rule, site) &&
      // Clients of a site that answers leave their long polls, and scanners miss its pages.
      !(visit !== undefined && error.status === CLIENT_GAVE_UP) &&
      !(visit?.verdict === 'page' && error.status === 404),
  );
  const isRecent = ({ agoMs }: { agoMs: number }): boolean => agoMs <= RECENT_MS;
  const streak = findOutage(rule, visit === undefined ? errors : errors.filter(isRecent));
  const recent = streak === undefined ? rule.recent.filter(isRecent) : rule.recent;
  const error = streak ?? pickError(recent, errors.filter(isRecent));
  if (error === undefined) return undefined;
  const { status, why, agoMs } = error;
  const same = recent.filter((one) => one.status === status);
  // A client that exceeds its limit is refused on purpose, and others may still be served.
  const isLimited = error.endpoint === '' && status === 503 && site.handling?.limits !== undefined;
  // No crawler gets past a login, so many failures behind one are those of real users, also at a single page.
  const isOfUsers = visits.is === 'guarded' && same.length >= WIDESPREAD_FAILURES;
  const isWorking = visit !== undefined || (rule.servedAgoMs < Infinity && !isOfUsers);
  const isOnePage =
    isWorking && isFailure(status) && !isLimited && error.isOnlyPath === true && error.path !== (rule.path || '/');
  // An outage that no later request has confirmed or ended stays as a warning.
  const isOutage = visit === undefined && streak !== undefined && isRecent(streak) && !isOnePage && !isLimited;
  const isWidespread =
    agoMs <= ONGOING_MS &&
    isFailure(status) &&
    error.isOnlyPath === false &&
    !isLimited &&
    same.filter(isRecent).length >= WIDESPREAD_FAILURES;
  const share = same.length === 0 ? words`a request` : words`${same.length} of the last ${recent.length} requests`;
  const page = foreignText(`${rule.host}${printable(error.path)}`, words`one page of ${rule.host}`);
  const result =
    why === REDIRECT_LOOP.why
      ? `got ${why}`
      : status === CLIENT_GAVE_UP
        ? 'were given up without an answer'
        : `got ${status}`;
  const detail = why === undefined || why === REDIRECT_LOOP.why ? '' : `: ${why}`;
  return {
    error,
    subject: isOnePage ? words`${share}, all for ${page},` : words`${share} for ${rule.host}${rule.path || '/'}`,
    result,
    aside: visit?.verdict === 'page' && isFailure(status) && !isLimited ? words`; ${visit.place} works` : undefined,
    reason: isOnePage ? 'BrokenPage' : undefined,
    isProblem: isOutage || isWidespread,
    isOutage,
    sinceMs: nowMs - (same.at(-1)?.agoMs ?? agoMs),
    evidence: [{ atMs: nowMs - agoMs, text: `${printable(error.path)} ${result.replace(/^were/, 'was')}${detail}` }],
  };
}

/** A path is a stranger's text, and is printed on terminals. */
const printable = (text: string): string => text.replaceAll(/[^!-~]|`/g, '_');

/** Returns the newest server error if visitors have ended up at such errors since the last page was served. */
function findOutage({ recent, servedAgoMs }: Rule, errors: readonly LastRouteError[]): LastRouteError | undefined {
  const since = recent.filter(({ agoMs, status }) => agoMs <= servedAgoMs && !isPageStatus(status));
  const failed = since.filter(({ status }) => isFailure(status));
  const error = errors.find(({ status }) => status === failed[0]?.status);
  if (error === undefined) return undefined;
  // Any stranger can cause one error. It counts only while it is recent, and all that is known of the site.
  const isEnough = failed.length >= FAILURES_MIN || (servedAgoMs === Infinity && error.agoMs <= RECENT_MS);
  const isEveryVisit = failed.length * ANSWERS_PER_VISIT >= since.length;
  const isInRow =
    failed.length >= FAILURES_MIN && since.slice(0, FAILURES_MIN).every(({ status }) => isFailure(status));
  return isInRow || (isEnough && isEveryVisit) ? error : undefined;
}

/** Picks the error that is worth a warning. */
function pickError(recent: Rule['recent'], errors: readonly LastRouteError[]): LastRouteError | undefined {
  const countIn = (answers: Rule['recent'], error: LastRouteError): number =>
    answers.filter(({ status }) => status === error.status).length;
  const frequent = errors.find(
    (one) =>
      (isFailure(one.status) || one.status === 429) &&
      countIn(recent, one) >= FAILURES_MIN &&
      countIn(recent.slice(0, RECOVERED_ANSWERS), one) > 0,
  );
  if (frequent !== undefined) return frequent;
  const final = recent.filter(({ status }) => status >= 400 || isPageStatus(status));
  const refusal = errors.find((one) => !isPageStatus(one.status) && countIn(final, one) === final.length);
  if (refusal !== undefined && final.length >= REFUSALS_MIN) return refusal;
  // A limit of the proxy hits few requests, such as uploads and reports, but each of those every time.
  return errors.find(({ status, endpoint, why }) => (status === 413 && endpoint === '') || (status === 504 && why));
}
