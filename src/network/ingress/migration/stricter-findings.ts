/**
 * Finds the sites that would refuse visitors whom they admitted. Such a site is `down`, or `unknown` if that depends on its Pods or its
 * visitors. It is never just `changed`, since that exits with 0. Pure.
 * Read next: requests.ts (protections that a request newly meets), login-findings.ts (the way to the login service).
 */
import { isCidrWithin, parseCidr } from '#src/base/cidr.ts';
import { annotationKeyOf } from '../annotations.ts';
import { parseHeaderSnippet } from '../header-snippets.ts';
import type { RouteProxySettings } from '../route.ts';
import type { OldController } from './controllers.ts';
import type { SiteFinding, SiteFindings } from './findings.ts';
import type { NewSite } from './requests.ts';

interface SiteFacts {
  now: RouteProxySettings;
  /** Reads an annotation of the Ingress. */
  own: (name: string) => string | undefined;
  /** Reads a key of the controller's ConfigMap. */
  setting: (key: string) => string | undefined;
  /** The nodes take the balancer for the client. */
  hidesClients: boolean;
}

const OTHER_CLASS = 'give it another class';

function areWithin(inner: readonly string[] = [], outer: readonly string[] = []): boolean {
  const wide = outer.flatMap((range) => parseCidr(range) ?? []);
  return inner.map(parseCidr).every((one) => one !== undefined && wide.some((range) => isCidrWithin(one, range)));
}

const hasExternalLogin = ({ now }: SiteFacts): boolean => (now.external ?? now.ofClass?.external) !== undefined;
const hasGlobalAllowlist = ({ setting }: SiteFacts): boolean =>
  (setting('whitelist-source-range') ?? setting('allowlist-source-range')) !== undefined;
const isOn = (text: string | undefined): boolean => text !== undefined && !/^(?:off|false|f|0)$/i.test(text);

/** Under ingress-nginx an annotation replaces the controller's setting, while a class's protection holds in addition. */
const RULES: readonly (SiteFinding & { when: (facts: SiteFacts) => boolean })[] = [
  {
    is: 'down',
    text: `the class's allowlist holds in addition to its own, and refuses some of its clients; ${OTHER_CLASS}`,
    when: (facts) => hasGlobalAllowlist(facts) && !areWithin(facts.now.allow, facts.now.ofClass?.allow),
  },
  {
    is: 'down',
    text: `the class's denylist holds in addition to its own, and refuses some of its clients; ${OTHER_CLASS}`,
    when: ({ now, setting }) =>
      setting('denylist-source-range') !== undefined &&
      now.deny !== undefined &&
      !areWithin(now.ofClass?.deny, now.deny),
  },
  {
    is: 'down',
    text: `the class's login holds for it too; to do without, ${OTHER_CLASS}`,
    when: ({ now: { external, ofClass }, own }) =>
      ofClass?.external !== undefined &&
      (external === undefined
        ? !isOn(own('enable-global-auth') ?? 'true')
        : external.url !== ofClass.external.url || external.signInUrl !== ofClass.external.signInUrl),
  },
  {
    is: 'down',
    text: `satisfy: any no longer lets clients past the protections of the class; ${OTHER_CLASS}`,
    when: (facts) =>
      facts.own('satisfy') === 'any' && (hasGlobalAllowlist(facts) || facts.now.ofClass?.external !== undefined),
  },
  {
    is: 'down',
    text: 'its allowlist judges the balancer instead of its clients, until the setting ingress.forwardedFrom lists that',
    when: ({ now, hidesClients }) => hidesClients && (now.allow ?? now.ofClass?.allow) !== undefined,
  },
  {
    is: 'unknown',
    text: "whether members can log in while the login service gets the balancer's address and scheme: set ingress.forwardedFrom",
    when: (facts) => facts.hidesClients && hasExternalLogin(facts),
  },
  {
    is: 'unknown',
    text: 'whether members can log in without the headers of proxy-set-headers',
    when: (facts) => hasExternalLogin(facts) && facts.setting('proxy-set-headers') !== undefined,
  },
  {
    is: 'unknown',
    text: 'whether members can log in without the error page for 401 (custom-http-errors)',
    when: (facts) => hasExternalLogin(facts) && facts.setting('custom-http-errors')?.includes('401') === true,
  },
  ...['configuration-snippet', 'server-snippet'].map((name) => ({
    is: 'unknown' as const,
    text: `whether members can log in without its ${name}`,
    when: (facts: SiteFacts) =>
      (hasExternalLogin(facts) || /cookie|auth/i.test(facts.own(name) ?? '')) &&
      typeof parseHeaderSnippet(facts.own(name) ?? '', { isOfServer: name === 'server-snippet' }) === 'string',
  })),
  // A Pod's own login depends on its cookies and redirects too.
  ...['auth-request-redirect', 'proxy-cookie-domain', 'proxy-cookie-path', 'proxy-redirect-from'].map((name) => ({
    is: 'unknown' as const,
    text: `whether members can log in without ${name}`,
    when: ({ own }: SiteFacts) => isOn(own(name)),
  })),
];

export function addStricterFindings(
  findings: SiteFindings,
  { site, ingress }: NewSite,
  { now, controller, isWritten }: { now: RouteProxySettings; controller: OldController; isWritten: boolean },
): void {
  const facts: SiteFacts = {
    now,
    own: (name) =>
      (controller.kind === 'nginx' && ingress.metadata.annotations?.[annotationKeyOf(name)]?.trim()) || undefined,
    setting: (key) => controller.configMap?.[key] || undefined,
    hidesClients: controller.nodeSettings.some(
      ({ key, value }) => key === 'forwardedFrom' && (!isWritten || value === undefined),
    ),
  };
  for (const { is, text, when } of RULES) if (when(facts)) findings.add(site, is, text);
}
