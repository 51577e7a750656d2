/** How the sites stood in one survey. Pure. */
import type { IssueObjectName, SiteRule } from '#src/dashboard/answers.ts';
import { issueObjectKeyOf } from '../why/diagnosis.ts';
import type { Incident, RuleStanding } from './incidents.ts';

export const outageKeyOf = (site: IssueObjectName, { host, path }: Pick<SiteRule, 'host' | 'path'>): string =>
  `${issueObjectKeyOf(site)} down ${host}${path}`;

export class SurveyedSites {
  readonly #sites = new Map<string, { site: IssueObjectName; rules: readonly SiteRule[] | undefined }>();

  /** `rules` is undefined if the judge could not tell them. */
  add(site: IssueObjectName, rules: readonly SiteRule[] | undefined): void {
    this.#sites.set(issueObjectKeyOf(site), { site, rules });
  }

  /** Returns the first host name of an Ingress or route. */
  hostOf(object: IssueObjectName): string | undefined {
    return this.#sites.get(issueObjectKeyOf(object))?.rules?.[0]?.host || undefined;
  }

  standingOf({ site, keys }: Pick<Incident, 'site' | 'keys'>): RuleStanding | undefined {
    const found = site && this.#sites.get(issueObjectKeyOf(site));
    if (found === undefined) return undefined;
    if (found.rules === undefined) return { is: 'unknown' };
    const { standing, visit } = found.rules.find((rule) => keys.includes(outageKeyOf(found.site, rule))) ?? {};
    const isSeeing = visit?.verdict === 'page' || visit?.verdict === 'answer';
    return standing && { is: standing, ...(isSeeing && { visitedMs: visit.atMs }) };
  }

  /** Whether there are sites, in a namespace or anywhere, and a visit has just found each of them working. */
  areAllUp(namespace: string | undefined): boolean {
    const sites = [...this.#sites.values()].filter(({ site }) => (namespace ?? site.namespace) === site.namespace);
    const isUp = (rules: readonly SiteRule[]): boolean =>
      rules.some(
        ({ standing, visit }) => standing === 'up' && (visit?.verdict === 'page' || visit?.verdict === 'answer'),
      ) && rules.every(({ standing }) => standing === 'up' || standing === 'unseen');
    return sites.length > 0 && sites.every(({ rules = [] }) => isUp(rules));
  }
}
