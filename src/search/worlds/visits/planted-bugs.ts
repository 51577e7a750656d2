/**
 * Bugs that website monitoring had in releases 0.6.0 and 0.7.0, which can be planted again to test the simulation's
 * checks. Each takes from the real code's inputs or outputs what that release did not have.
 */
import type { ObjectIssue } from '#src/health/answers/answers.ts';
import { CLIENT_GAVE_UP, type RouteAnswers } from '#src/network/ingress/recent-answers.ts';
import type { Survey } from '#src/health/notifications/notifications.ts';
import type { NotificationHistory } from '#src/health/notifications/store.ts';

export interface PlantedVisitsBug {
  records?(records: RouteAnswers[]): RouteAnswers[];
  diagnosis?(diagnosis: ObjectIssue): ObjectIssue;
  survey?(survey: Survey): Survey;
  history?(history: NotificationHistory): NotificationHistory;
}

const BUGS = {
  /** A site is judged by its visitors alone, except those who gave up, and no news counts as good news. */
  'sites-judged-by-strangers': {
    records: (records) =>
      records
        .filter(({ visit }) => visit === undefined)
        .map(({ tallies: _tallies, ...record }) => ({
          ...record,
          recent: record.recent.filter(({ status }) => status !== CLIENT_GAVE_UP),
          errors: record.errors
            .filter(({ status }) => status !== CLIENT_GAVE_UP)
            .map(({ isOnlyPath: _, ...error }) => error),
        })),
    diagnosis: ({ isUnconfirmed: _, ...diagnosis }) => diagnosis,
    survey: ({ standingOf: _, ...survey }) => survey,
  },
  /** Any answer to a visit outweighs what visitors get. */
  'visit-overrules-visitors': {
    records: (records) =>
      records.some(({ visit }) => visit?.last?.sort) ? records.filter(({ visit }) => visit) : records,
  },
  /** A site's 404 is as good as the page that it gave before. */
  'no-usual-answer': {
    records: (records) =>
      records.map(({ visit, ...record }) => ({
        ...record,
        ...(visit && {
          visit: visit.last?.usual ? { ...visit, failures: 0, last: { ...visit.last, verdict: 'answer' } } : visit,
        }),
      })),
  },
  /** The delay is a timer in the leader's memory. */
  'election-restarts-delay': {
    history: ({ pending: _, ...history }) => history,
    survey: (survey) => ({ ...survey, findings: survey.findings.map(({ lastedMs: _, ...finding }) => finding) }),
  },
  /** A cause is sent with the engine's error in it. */
  'engine-error-is-sent': { diagnosis: ({ reasonWithoutOutput: _, ...diagnosis }) => diagnosis },
} satisfies Record<string, PlantedVisitsBug>;

export type PlantedVisitsBugName = keyof typeof BUGS;
export const PLANTED_VISITS_BUGS: Readonly<Record<PlantedVisitsBugName, PlantedVisitsBug>> = BUGS;
export const PLANTED_VISITS_BUG_NAMES = Object.keys(BUGS) as PlantedVisitsBugName[];
