/**
 * The guarantees that the simulation of website monitoring checks. They read only the notifications that a person gets,
 * and the model's ground truth.
 */
import { assertGuarantee } from '#src/search/modelled.ts';
import { SIM_SITE_PASSWORD, type SimApplications, type SimSite } from './applications.ts';

export const VISIT_RULES = {
  told: 'A lasting outage is told',
  once: 'An outage is told once',
  allClear: 'No all-clear while a site fails',
  quiet: 'No message about what is healthy',
  extent: 'A site that serves is not called down',
  secret: 'No Secret in a message',
  ended: 'What was told is resolved',
};

const TOLD_WITHIN_MS = 5 * 60_000;
/** An all-clear rests on a request of the last half minute, and cannot know what has happened since. */
const UNSEEN_MS = 35_000;
/** A message may arrive this long after its reason has ended: a hanging visit must time out before the next begins. */
const LATE_MS = 60_000;
/** A reboot, and the maintenance of a drained node, take less than this. */
const NODE_AWAY_MS = { lost: 150_000, drained: 50 * 60_000 };
/** A node that fails again sooner than this has not recovered, so its times of being down add up. */
const RETURN_MS = 120_000;

interface Watched {
  /** Since when requests show a failure. */
  failingSinceMs?: number | undefined;
  /** When no visitor would last have got a page. */
  downMs: number;
  /** When a request would last have failed, and when a Pod last could not start. */
  failedMs: number;
  flawedMs: number;
  isTold: boolean;
  /** The illness for which visitors' requests were quoted, while it lasts. */
  toldIllness?: SimSite['illness'];
}

export class SimVisitChecks {
  readonly #model: SimApplications;
  readonly #nowMs: () => number;
  readonly #sites: Map<SimSite, Watched>;
  /** When each node was last away for long enough to be told. */
  readonly #awayMs = new Map<string, number>();
  /** For how long each node was last down, and until when. */
  readonly #outages = new Map<string, { downMs: number; untilMs: number }>();
  /** The headline of each subject. */
  readonly #open = new Map<string, string>();
  readonly #texts: string[] = [];

  constructor(model: SimApplications, nowMs: () => number) {
    this.#model = model;
    this.#nowMs = nowMs;
    this.#sites = new Map(model.sites.map((site) => [site, { downMs: 0, failedMs: 0, flawedMs: 0, isTold: false }]));
  }

  /** Takes a message. It is judged at the next `check`, since the sender would take an error for a refusal. */
  receive(text: string): void {
    this.#texts.push(text);
  }

  /** Call this after each change of the model. Returns the headlines that have come. @throws BrokenGuarantee. */
  check(): string[] {
    const nowMs = this.#nowMs();
    for (const [site, watched] of this.#sites) {
      const share = this.#model.servedShare(site);
      // A site is not mended by its visitors staying away.
      const isKnown = site.illness !== undefined && site.illness === watched.toldIllness;
      if (!isKnown) watched.toldIllness = undefined;
      const isFailing = this.#model.showsFailure(site) || isKnown;
      if (share === 0) watched.downMs = nowMs;
      watched.failingSinceMs = isFailing ? (watched.failingSinceMs ?? nowMs) : undefined;
      if (share < 1) watched.failedMs = nowMs;
      if (site.version.cannotStart) watched.flawedMs = nowMs;
    }
    for (const { name, downSinceMs, isCordoned } of this.#model.nodes) {
      if (downSinceMs === undefined) continue;
      const last = this.#outages.get(name);
      const before = last !== undefined && downSinceMs - last.untilMs < RETURN_MS ? last : { downMs: 0, untilMs: 0 };
      const downMs = before.downMs + nowMs - Math.max(downSinceMs, before.untilMs);
      this.#outages.set(name, { downMs, untilMs: nowMs });
      if (downMs >= NODE_AWAY_MS[isCordoned ? 'drained' : 'lost']) this.#awayMs.set(name, nowMs);
    }
    const headlines = this.#texts.splice(0).flatMap((text) => {
      assertGuarantee(!text.includes(SIM_SITE_PASSWORD), VISIT_RULES.secret, text);
      for (const [site, watched] of this.#sites)
        if (new RegExp(`^PROBLEM ${site.host}.*\n(?:Visitors.*\n)?\\d+ of the last`, 'm').test(text))
          watched.toldIllness = site.illness;
      return text.match(/^(?:PROBLEM|RESOLVED) .*/gm) ?? [];
    });
    for (const headline of headlines) this.#judge(headline);
    for (const [{ host }, { failingSinceMs = nowMs, isTold }] of this.#sites)
      assertGuarantee(
        isTold || nowMs - failingSinceMs <= TOLD_WITHIN_MS,
        VISIT_RULES.told,
        `${host} has failed for five minutes, and nobody knows`,
      );
    return headlines;
  }

  #judge(headline: string): void {
    const nowMs = this.#nowMs();
    const isBeginning = headline.startsWith('PROBLEM');
    const [, subject = ''] = /^\w+ (\S+\.example|[^:]*)/.exec(headline) ?? [];
    const isDown = headline.includes(' is down ');
    const hasSpread = isDown && this.#open.get(subject)?.includes(' is partly down ') === true;
    assertGuarantee(
      hasSpread || this.#open.has(subject) !== isBeginning,
      VISIT_RULES.once,
      `it comes again: ${headline}`,
    );
    if (isBeginning) this.#open.set(subject, headline);
    else this.#open.delete(subject);
    const [site, watched] = [...this.#sites].find(([{ name }]) => subject.includes(name)) ?? [];
    const isOutage = subject === site?.host;
    if (watched !== undefined && isOutage) watched.isTold = isBeginning;
    if (!isBeginning) {
      const failingMs = isOutage ? nowMs - (watched?.failingSinceMs ?? nowMs) : 0;
      assertGuarantee(
        failingMs <= UNSEEN_MS,
        VISIT_RULES.allClear,
        `after ${failingMs / 1000} s of failures: ${headline}`,
      );
      return;
    }
    const ofSite = watched && (isOutage ? watched.failedMs : watched.flawedMs);
    const reasonMs = ofSite ?? this.#awayMs.get(subject.replace('Node ', '')) ?? 0;
    assertGuarantee(nowMs - reasonMs <= LATE_MS, VISIT_RULES.quiet, `nothing of the kind is wrong: ${headline}`);
    assertGuarantee(!isDown || nowMs - (watched?.downMs ?? 0) <= LATE_MS, VISIT_RULES.extent, headline);
  }

  get hasOpen(): boolean {
    return this.#open.size > 0;
  }

  /** Call this long after everything has healed. */
  requireAllResolved(): void {
    assertGuarantee(this.#open.size === 0, VISIT_RULES.ended, `still open: ${[...this.#open.keys()].join(', ')}`);
  }
}
