/**
 * Turns what each survey finds into incidents: one for each cause and one for each site that is down. An incident begins
 * when its finding has lasted, and ends when it has been seen to be gone. Pure.
 *
 * An outage is an incident of its own, and not a part of its cause's. The cause may have been open for days while the
 * site worked, as with a rollout that is stuck, and it may outlast the outage. While a site is down, what leads to it is
 * held back, so that one failure is still one message.
 */
import { assert } from '#src/base/errors.ts';
import type { IssueObjectName, SiteRule } from '../answers/answers.ts';
import { issueObjectKeyOf } from '../why/diagnosis.ts';

const MINUTE_MS = 60_000;
/** A cause that has returned once is expected to do so again, so its second end waits longer. */
const FLAPPING_DELAYS = 15;
const FLAPPING_WITHIN_MS = 60 * MINUTE_MS;
/** How long an ended incident is kept, so that a receiver that was down or silenced still gets its end. */
const KEPT_MS = 6 * 60 * MINUTE_MS;
/** What begins this soon after the loss of a node is its effect. Pods are evicted after five minutes. */
const NODE_EFFECTS_MS = 15 * MINUTE_MS;
/** An alert outlasts its cause, because rules look back over five minutes. */
const ALERT_LAG_MS = 7 * MINUTE_MS;
/** A new leader's rules need some evaluations until they fire again. */
const RULES_START_MS = 3 * MINUTE_MS;
/** An all-clear waits for a visit that is no older than this. It must exceed the interval of surveys. */
const FRESH_VISIT_MS = 30_000;
export const INCIDENTS_MAX = 100;
const AFFECTED_MAX = 30;
const KEYS_MAX = 10;

export interface AffectedObject extends IssueObjectName {
  /** The host name of a site. */
  host?: string;
}

/** All of it but `output` has only our own words, names and numbers (../why/wording.ts). */
export interface IncidentText {
  /** They stay the same for the whole incident. */
  labels: Record<string, string>;
  /** For an outage: the host and path that are down. */
  place?: string;
  /** What visitors see, as a sentence. */
  visitors?: string;
  summary: string;
  cause: string;
  remedy?: string;
  /** The dashboard's view of the object at fault, as the fragment of a URL. */
  view?: string;
  /** The cause with its foreign text, and what containers have printed, for the receivers that ask for it. */
  output?: { cause: string; lines: string };
}

/** One diagnosis, outage or firing alert of a survey. */
export interface Finding {
  key: string;
  text: IncidentText;
  affects: AffectedObject[];
  sinceMs: number;
  /** How long it must last until somebody is told, as a multiple of the survey's `delayMs`. */
  delays: number;
  /** How long others have already seen it last. */
  lastedMs?: number;
  /**
   * `outage`: a site is down. `symptom`: a diagnosis, which may change into another while its trouble stays. `node`: a
   * node is down or sick. `alert`: a rule fires. `distinct`: it never stands for another finding.
   */
  type: 'outage' | 'symptom' | 'node' | 'alert' | 'distinct';
  /** For an outage: the Ingress or route. */
  site?: IssueObjectName;
  /** It is no news by itself: a warning, or what another finding explains. It only keeps its own incident open. */
  isQuiet?: boolean;
  /** The loss of a node causes such findings. */
  mayFollowNode?: boolean;
  /** Only a report of a proxy or kubelet shows it, so it is not known to be gone while one is missing. */
  needsReports?: boolean;
  /** Only visitors' requests show this outage, so one of those must succeed before it is over. */
  needsVisitor?: boolean;
  /** For an outage: some visitors are still served. */
  isPartial?: boolean;
}

export interface Incident extends Pick<
  Finding,
  'text' | 'affects' | 'type' | 'site' | 'needsReports' | 'needsVisitor' | 'isPartial'
> {
  /** The keys of the findings that it has stood for. */
  keys: string[];
  beganMs: number;
  /** Set once it has lasted. */
  firedMs?: number;
  /** Since when it has been seen to be gone. */
  goneSinceMs?: number;
  endedMs?: number;
  /** Set for an outage that has ended because the site was seen to work, and not because it was deleted or accepted. */
  isSeenUp?: boolean;
  isFlapping?: boolean;
  /** For an outage that was told as partial: since when the whole site is down. */
  wholeSinceMs?: number;
}

/** An incident that has not lasted yet. Its time counts from `countedSinceMs`, as if it had been there ever since. */
export type PendingIncident = Incident & { countedSinceMs: number };

export type SiteStanding = NonNullable<SiteRule['standing']>;

export interface RuleStanding {
  is: SiteStanding;
  /** The time of the last visit, if it found the site working. */
  visitedMs?: number;
  hasServedVisitor?: true;
}

export interface SurveyResult {
  findings: readonly Finding[];
  /** What could not be seen: `reports` of proxies and kubelets, or the `alerts`. */
  unknown: readonly ('reports' | 'alerts')[];
  /** Returns how the rule of an outage stands; undefined if it no longer exists, or its outage is accepted. */
  standingOf?: (outage: Pick<Incident, 'keys' | 'site'>) => RuleStanding | undefined;
  nowMs: number;
  /** The time since the last survey, on the monotonic clock. */
  elapsedMs: number;
  /** How long an ordinary cause must last, and how long any must be gone. */
  delayMs: number;
}

/** The durations are measured on this leader's monotonic clock. Each is undefined until its first survey. */
interface Tracked extends Incident {
  seenMs?: number;
  absentMs?: number;
  /** For an outage: how long surveys have named another cause than its text does. */
  otherCauseMs?: number;
  /** Set while the incident is present, is counted, and has not fired. */
  countedSinceMs?: number;
}

/**
 * A delay must survive elections: overloaded machines elect often, and that is when sites fail. So the tracker hands its
 * successor the wall-clock time since which each incident has been counted or gone. These times change only when the
 * incident comes or goes, so waiting costs no writes. The successor trusts none of them by itself. It counts the time
 * between only if its own first survey agrees, and a clock that has jumped can then only make a true message early.
 */
export class IncidentTracker {
  #all: Tracked[];
  #ageMs = 0;

  /** Takes what `incidents` and `pending` returned on an earlier leader. */
  constructor(stored: readonly Incident[] = [], pending: readonly PendingIncident[] = []) {
    this.#all = [...stored, ...pending].map((one) => ({ ...one }));
  }

  /** Returns the incidents that have lasted, including those that have ended recently. */
  incidents(): Incident[] {
    return this.#all.filter((one) => one.firedMs !== undefined).map(withoutDurations);
  }

  /** Leaves out their texts, which the next survey brings again and which may change with each. */
  pending(): PendingIncident[] {
    const text = { labels: {}, summary: '', cause: '' };
    return this.#all
      .flatMap(({ countedSinceMs, ...one }) =>
        countedSinceMs === undefined ? [] : { ...withoutDurations(one), text, countedSinceMs },
      )
      .slice(0, 2 * INCIDENTS_MAX);
  }

  take(survey: SurveyResult): void {
    const { findings, nowMs, elapsedMs, delayMs } = survey;
    this.#ageMs += elapsedMs;
    const present = new Set<Tracked>();
    const open = this.#all.filter(({ endedMs }) => endedMs === undefined);
    const byKey = new Map(open.flatMap((one) => one.keys.map((key) => [key, one] as const)));
    const own = new Set(findings.flatMap(({ key }) => byKey.get(key) ?? []));
    const downSites = new Set(
      [...open, ...findings].flatMap(({ site, isPartial }) => (site && !isPartial ? issueObjectKeyOf(site) : [])),
    );
    // Nodes come first, so that their effects find them.
    for (const finding of findings.toSorted((a, b) => Number(b.type === 'node') - Number(a.type === 'node'))) {
      const known = byKey.get(finding.key);
      if (finding.isQuiet === true && finding.type !== 'alert' && known?.firedMs === undefined) continue;
      const incident =
        known ?? open.find((one) => !own.has(one) && isSameTrouble(one, finding)) ?? this.#begin(finding, nowMs);
      if (present.has(incident)) continue;
      const node = finding.mayFollowNode === true ? findNodeBehind(finding, present) : undefined;
      present.add(incident);
      own.add(incident);
      if (!incident.keys.includes(finding.key)) incident.keys = [...incident.keys, finding.key].slice(-KEYS_MAX);
      Object.assign(incident, { absentMs: 0, affects: joined(incident.affects, finding.affects) });
      delete incident.goneSinceMs;
      if (finding.needsReports === true) incident.needsReports = true;
      if (node !== undefined) node.affects = joined(node.affects, finding.affects);
      if (incident.firedMs !== undefined) {
        followCause(incident, finding, survey);
        followExtent(incident, finding, survey);
        continue;
      }
      takeOver(incident, finding);
      const isPartOfOutage = finding.type === 'symptom' && leadsToSiteAmong(finding, downSites);
      if (node !== undefined || finding.isQuiet === true || isPartOfOutage) hold(incident);
      else if (count(incident, finding, survey) >= finding.delays * delayMs) this.#fire(incident, nowMs);
    }
    for (const incident of open) if (!present.has(incident)) this.#miss(incident, survey);
    this.#all = this.#all.filter(({ firedMs, endedMs, absentMs = 0 }) =>
      firedMs === undefined ? absentMs < delayMs : endedMs === undefined || nowMs - endedMs < KEPT_MS,
    );
  }

  #begin({ key, text, affects, type, site, lastedMs = 0 }: Finding, nowMs: number): Tracked {
    const beganMs = nowMs - lastedMs;
    const incident = { keys: [key], text, affects: joined([], affects), type, ...(site && { site }), beganMs };
    this.#all.push(incident);
    return incident;
  }

  /** An earlier incident of the same cause is replaced, because both would have the same labels. */
  #fire(incident: Tracked, nowMs: number): void {
    assert(incident.firedMs === undefined, `the incident ${incident.keys[0]} has already fired`);
    const earlier = this.#all.filter(
      ({ endedMs, keys }) => endedMs !== undefined && keys.some((key) => incident.keys.includes(key)),
    );
    this.#all = this.#all.filter((one) => !earlier.includes(one));
    if (this.#all.filter(({ firedMs }) => firedMs !== undefined).length >= 2 * INCIDENTS_MAX) {
      // Only an ended incident makes room. The survey itself reports that there are too many findings.
      const oldest = this.#all.findIndex(({ endedMs }) => endedMs !== undefined);
      if (oldest < 0) return;
      this.#all.splice(oldest, 1);
    }
    incident.firedMs = nowMs;
    delete incident.countedSinceMs;
    if (earlier.some(({ endedMs = 0 }) => nowMs - endedMs < FLAPPING_WITHIN_MS)) incident.isFlapping = true;
  }

  #miss(incident: Tracked, survey: SurveyResult): void {
    const { nowMs, elapsedMs, delayMs } = survey;
    if (incident.firedMs === undefined) {
      incident.seenMs ??= 0;
      incident.absentMs = (incident.absentMs ?? 0) + elapsedMs;
      delete incident.countedSinceMs;
      return;
    }
    if (survey.standingOf?.(incident)?.is === 'up') delete incident.wholeSinceMs;
    if (!this.#isSeenGone(incident, survey)) {
      incident.absentMs = 0;
      delete incident.goneSinceMs;
      return;
    }
    const inheritedMs = Math.max(0, nowMs - (incident.goneSinceMs ?? nowMs));
    incident.absentMs = incident.absentMs === undefined ? inheritedMs : incident.absentMs + elapsedMs;
    incident.goneSinceMs ??= nowMs;
    if (incident.absentMs < (incident.isFlapping === true ? FLAPPING_DELAYS * delayMs : delayMs)) return;
    const standing = incident.type === 'outage' ? survey.standingOf?.(incident) : undefined;
    if (incident.needsVisitor !== true && nowMs - (standing?.visitedMs ?? nowMs) > FRESH_VISIT_MS) return;
    incident.endedMs = nowMs;
    // Visitors of other pages do not show that the broken one is mended.
    if (standing?.is === 'up' && !(incident.isPartial && incident.needsVisitor)) incident.isSeenUp = true;
  }

  /** That a finding is missing does not yet show that its incident is over. */
  #isSeenGone(incident: Incident, { findings, unknown, standingOf }: SurveyResult): boolean {
    if (incident.type === 'alert') return !unknown.includes('alerts') && this.#ageMs >= RULES_START_MS;
    if (incident.needsReports === true && unknown.includes('reports')) return false;
    // An object has one diagnosis at a time, so a newer problem can hide this one.
    if (incident.type !== 'outage')
      return !findings.some((one) => one.isQuiet !== true && one.type !== 'alert' && hides(one, incident));
    const standing = standingOf?.(incident);
    switch (standing?.is) {
      case undefined:
        return true;
      // What visits have never seen, only a visitor can show to be mended.
      case 'up':
      case 'unseen':
        return incident.needsVisitor !== true || standing.hasServedVisitor === true;
      // A Pod is starting, or has replaced the one that failed.
      case 'down':
      case 'unknown':
        return false;
    }
  }
}

/** Until an incident is told, it is what the last survey has found. */
function takeOver(incident: Tracked, { type, text, isPartial = false, needsVisitor = false }: Finding): void {
  incident.text = text;
  if (type === 'outage') Object.assign(incident, { isPartial, needsVisitor });
}

/**
 * A team may live with a broken page for weeks, and must still hear when the whole site fails. After the usual delay the incident
 * then begins anew, which receivers take as news. Its labels stay, so a pager has one incident and one end.
 */
function followExtent(incident: Tracked, finding: Finding, { nowMs, delayMs }: SurveyResult): void {
  if (finding.needsVisitor === true) incident.needsVisitor = true;
  if (incident.isPartial !== true || finding.isPartial === true) {
    delete incident.wholeSinceMs;
    return;
  }
  incident.wholeSinceMs ??= nowMs;
  if (nowMs - incident.wholeSinceMs < delayMs) return;
  takeOver(incident, { ...finding, text: { ...finding.text, labels: incident.text.labels } });
  incident.beganMs = incident.wholeSinceMs;
  delete incident.wholeSinceMs;
}

const withoutDurations = ({
  seenMs: _s,
  absentMs: _a,
  otherCauseMs: _o,
  countedSinceMs: _c,
  ...incident
}: Tracked): Incident => incident;

/**
 * An outage can outlast its first cause, as when a corrected image then crashes, and reminders must not name a cause that
 * is gone. The labels stay, because a pager would take new ones for a second incident. Details such as a count of restarts
 * are not followed: each change of an incident is a write to the store.
 *
 * The first cause must have been gone for the usual delay. After a repair, a site still counts as down until its next visit,
 * and the all-clear would otherwise name that visit's error in place of what was repaired.
 */
function followCause(incident: Tracked, { type, text }: Finding, { elapsedMs, delayMs }: SurveyResult): void {
  if (type !== 'outage' || text.summary === incident.text.summary) delete incident.otherCauseMs;
  else incident.otherCauseMs = incident.otherCauseMs === undefined ? 0 : incident.otherCauseMs + elapsedMs;
  if (incident.otherCauseMs !== undefined && incident.otherCauseMs >= delayMs) {
    incident.text = { ...text, labels: incident.text.labels };
    delete incident.otherCauseMs;
  }
  // Nor may a reminder say that the sites still work when they no longer do. Once dropped, the sentence stays away.
  const { visitors, ...rest } = incident.text;
  if (type !== 'outage' && visitors !== undefined && visitors !== text.visitors)
    incident.text = { ...rest, ...(text.visitors !== undefined && { visitors: text.visitors }) };
}

/** Something else is told in its place, so its own time starts again when that is over. */
function hold(incident: Tracked): void {
  incident.seenMs = incident.type === 'alert' ? -ALERT_LAG_MS : 0;
  delete incident.countedSinceMs;
}

/** Adds this survey to the time that an incident has lasted, and returns that time. */
function count(incident: Tracked, { lastedMs = 0 }: Finding, { nowMs, elapsedMs }: SurveyResult): number {
  const inheritedMs = Math.max(0, nowMs - (incident.countedSinceMs ?? nowMs));
  const ownMs = incident.seenMs === undefined ? inheritedMs : incident.seenMs + elapsedMs;
  incident.seenMs = lastedMs > 0 ? Math.max(ownMs, lastedMs) : ownMs;
  if (incident.seenMs >= 0) incident.countedSinceMs ??= nowMs - incident.seenMs;
  return incident.seenMs;
}

/** A site of another namespace does not count, because its outage does not name this cause. */
function leadsToSiteAmong({ affects, text: { labels } }: Finding, sites: ReadonlySet<string>): boolean {
  return affects.some(
    (one) => sites.has(issueObjectKeyOf(one)) && (labels['namespace'] ?? one.namespace) === one.namespace,
  );
}

/** Whether a finding continues an incident whose own finding is gone, as when a crash loop turns into a failing probe. */
function isSameTrouble(incident: Incident, finding: Finding): boolean {
  if (incident.type !== 'symptom' || finding.type !== 'symptom') return false;
  const affected = new Set(incident.affects.map(issueObjectKeyOf));
  return finding.affects.some((one) => affected.has(issueObjectKeyOf(one)));
}

/** A certificate that still works hides nothing, and neither does anything else that is `distinct`. */
function hides(finding: Finding, { text: { labels } }: Incident): boolean {
  const { kind, namespace, name } = labels;
  const isSubject = (one: AffectedObject): boolean =>
    one.kind === kind && one.namespace === namespace && one.name === name;
  return finding.type !== 'distinct' && finding.affects.some(isSubject);
}

const findNodeBehind = ({ sinceMs }: Finding, present: ReadonlySet<Tracked>): Tracked | undefined =>
  present.values().find(({ type, beganMs }) => type === 'node' && sinceMs < beganMs + NODE_EFFECTS_MS);

/** Joins two lists. If they are too long, the first object of each namespace and the sites are kept first. */
function joined(known: readonly AffectedObject[], more: readonly AffectedObject[]): AffectedObject[] {
  const all = [...new Map([...known, ...more].map((one) => [issueObjectKeyOf(one), one])).values()];
  const sorted = all.toSorted((a, b) => Number(b.host !== undefined) - Number(a.host !== undefined));
  const firsts = [...Map.groupBy(sorted, ({ namespace }) => namespace).values()].flatMap((same) => same.slice(0, 1));
  return [...new Set([...firsts, ...sorted])].slice(0, AFFECTED_MAX);
}
