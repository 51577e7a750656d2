/**
 * Turns what each survey finds into incidents: one for each cause, which begins when the cause has lasted and ends when it
 * has been seen to be gone. Pure.
 */
import type { IssueObjectName } from '#src/dashboard/answers.ts';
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
export const INCIDENTS_MAX = 100;
const AFFECTED_MAX = 30;
const KEYS_MAX = 10;

export interface AffectedObject extends IssueObjectName {
  /** The host name of a site. */
  host?: string;
}

export interface IncidentText {
  /** They stay the same for the whole incident. */
  labels: Record<string, string>;
  summary: string;
  cause: string;
  remedy?: string;
  /** What containers have printed, for the receivers that ask for it. */
  output?: { cause: string; lines: string };
}

/** One diagnosis or firing alert of a survey. */
export interface Finding {
  key: string;
  text: IncidentText;
  affects: AffectedObject[];
  sinceMs: number;
  /** How long it must last until somebody is told, as a multiple of the survey's `delayMs`. */
  delays: number;
  /**
   * `symptom`: one of several faces that the same trouble may show. `node`: a node is down. `alert`: a rule fires.
   * `distinct`: it never stands for another finding.
   */
  type: 'symptom' | 'node' | 'alert' | 'distinct';
  /** It is no news by itself: a warning, or an alert that a diagnosis explains. It only keeps its own incident open. */
  isQuiet?: boolean;
  /** The loss of a node causes such findings. */
  mayFollowNode?: boolean;
  /** Only a report of a proxy or kubelet shows it, so it is not known to be gone while one is missing. */
  needsReports?: boolean;
}

export interface Incident extends Pick<Finding, 'text' | 'affects' | 'type' | 'needsReports'> {
  /** The keys of the findings that it has stood for. */
  keys: string[];
  beganMs: number;
  /** Set once it has lasted. */
  firedMs?: number;
  endedMs?: number;
  isFlapping?: boolean;
}

export interface SurveyResult {
  findings: readonly Finding[];
  /** What could not be seen: `reports` of proxies and kubelets, or the `alerts`. */
  unknown: readonly ('reports' | 'alerts')[];
  nowMs: number;
  /** The time since the last survey, on the monotonic clock. */
  elapsedMs: number;
  /** How long an ordinary cause must last, and how long any must be gone. */
  delayMs: number;
}

interface Tracked extends Incident {
  seenMs: number;
  absentMs: number;
}

export class IncidentTracker {
  #all: Tracked[];
  #ageMs = 0;

  /** `stored` is what `incidents` returned on an earlier leader. */
  constructor(stored: readonly Incident[] = []) {
    this.#all = stored.map((one) => ({ ...one, seenMs: 0, absentMs: 0 }));
  }

  /** Returns the incidents that have lasted, including those that have ended recently. */
  incidents(): Incident[] {
    return this.#all.filter((one) => one.firedMs !== undefined).map(({ seenMs: _s, absentMs: _a, ...rest }) => rest);
  }

  take(survey: SurveyResult): void {
    const { findings, nowMs, elapsedMs, delayMs } = survey;
    this.#ageMs += elapsedMs;
    const present = new Set<Tracked>();
    const open = this.#all.filter(({ endedMs }) => endedMs === undefined);
    const byKey = new Map(open.flatMap((one) => one.keys.map((key) => [key, one] as const)));
    const own = new Set(findings.flatMap(({ key }) => byKey.get(key) ?? []));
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
      if (node !== undefined) node.affects = joined(node.affects, finding.affects);
      if (incident.firedMs !== undefined) continue;
      incident.text = finding.text;
      if (node !== undefined || finding.isQuiet === true)
        incident.seenMs = finding.type === 'alert' ? -ALERT_LAG_MS : 0;
      else if (incident.beganMs !== nowMs) incident.seenMs += elapsedMs;
      if (incident.seenMs >= finding.delays * delayMs && node === undefined) this.#fire(incident, nowMs);
    }
    for (const incident of open) if (!present.has(incident)) this.#miss(incident, survey);
    this.#all = this.#all.filter(({ firedMs, endedMs, absentMs }) =>
      firedMs === undefined ? absentMs < delayMs : endedMs === undefined || nowMs - endedMs < KEPT_MS,
    );
  }

  #begin({ key, text, affects, type, needsReports }: Finding, nowMs: number): Tracked {
    const times = { beganMs: nowMs, seenMs: 0, absentMs: 0 };
    const incident = {
      keys: [key],
      text,
      affects: joined([], affects),
      type,
      ...(needsReports && { needsReports }),
      ...times,
    };
    this.#all.push(incident);
    return incident;
  }

  /** An earlier incident of the same cause is replaced, because both would have the same labels. */
  #fire(incident: Tracked, nowMs: number): void {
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
    if (earlier.some(({ endedMs = 0 }) => nowMs - endedMs < FLAPPING_WITHIN_MS)) incident.isFlapping = true;
  }

  #miss(incident: Tracked, { findings, unknown, nowMs, elapsedMs, delayMs }: SurveyResult): void {
    if (incident.firedMs === undefined) {
      incident.absentMs += elapsedMs;
      return;
    }
    const isUnknown =
      incident.type === 'alert'
        ? unknown.includes('alerts') || this.#ageMs < RULES_START_MS
        : incident.needsReports === true && unknown.includes('reports');
    // An object has one diagnosis at a time, so a newer problem can hide this one.
    const isHidden =
      incident.type !== 'alert' &&
      findings.some((one) => one.isQuiet !== true && one.type !== 'alert' && hides(one, incident));
    incident.absentMs = isUnknown || isHidden ? 0 : incident.absentMs + elapsedMs;
    if (incident.absentMs >= (incident.isFlapping === true ? FLAPPING_DELAYS * delayMs : delayMs))
      incident.endedMs = nowMs;
  }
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
