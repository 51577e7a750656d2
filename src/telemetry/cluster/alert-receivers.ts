/**
 * Reads the receivers of AlertmanagerConfigs, with the values of their Secrets filled in.
 * Source: prometheus-operator 0.93, api reference (Receiver).
 */
import { isApiError } from '#src/api/api-error.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { AlertDestination } from '#src/telemetry/notify/destinations.ts';
import { type KeySelector, parseScrapeAccessRefs, type ScrapeAuthFields } from './access-fields.ts';
import {
  readSecretWithoutTrailingNewlines,
  resolveScrapeAccess,
  resolveServiceUrl,
  type SecretValueResolver,
} from './access.ts';

interface HttpConfig extends ScrapeAuthFields {
  /** The older name of `proxyUrl`. */
  proxyURL?: string;
}

interface Common {
  sendResolved?: boolean;
  httpConfig?: HttpConfig;
}

type Texts = Record<string, string | boolean | undefined>;

interface WebhookConfig extends Common {
  url?: string;
  urlSecret?: KeySelector;
  maxAlerts?: number;
}

interface SlackConfig extends Common {
  apiURL?: KeySelector;
  fields?: { title?: string; value?: string; short?: boolean }[];
  shortFields?: boolean;
}

interface PagerDutyConfig extends Common {
  routingKey?: KeySelector;
  url?: string;
  details?: { key?: string; value?: string }[];
}

interface EmailConfig extends Common {
  to?: string;
  from?: string;
  smarthost?: string;
  authUsername?: string;
  authPassword?: KeySelector;
  requireTLS?: boolean;
  headers?: { key?: string; value?: string }[];
  text?: string;
  html?: string;
}

export interface AlertReceiverSpec {
  name?: string;
  webhookConfigs?: WebhookConfig[];
  slackConfigs?: SlackConfig[];
  pagerdutyConfigs?: PagerDutyConfig[];
  emailConfigs?: EmailConfig[];
}

interface Place {
  /** The path of the field, for error messages. */
  at: string;
  namespace: string;
  from: SecretValueResolver;
  /** Called for a configuration error that disables only this receiver. */
  wrong: (why: string) => void;
}

const KNOWN = ['webhookConfigs', 'slackConfigs', 'pagerdutyConfigs', 'emailConfigs'] as const;
const PAGERDUTY = 'https://events.pagerduty.com/v2/enqueue';

/** Converts a receiver into its destinations. @throws those of reading a Secret or ConfigMap. */
export async function readAlertReceiver(given: AlertReceiverSpec, place: Place): Promise<AlertDestination[]> {
  const found: AlertDestination[] = [];
  const each = async <T>(
    name: string,
    items: readonly T[] | undefined,
    read: (item: T, to: Place) => Promise<AlertDestination>,
  ) => {
    for (const [i, item] of (items ?? []).entries()) {
      const at = `${place.at}.${name}[${i}]`;
      try {
        found.push(await read(item, { ...place, at }));
      } catch (error) {
        if (isApiError(error)) throw error;
        place.wrong(`${at}: ${errorMessageOf(error)}`);
      }
    }
  };
  await each('webhookConfigs', given.webhookConfigs, webhook);
  await each('slackConfigs', given.slackConfigs, slack);
  await each('pagerdutyConfigs', given.pagerdutyConfigs, pagerDuty);
  await each('emailConfigs', given.emailConfigs, email);
  for (const [name, list] of Object.entries(given))
    if (Array.isArray(list) && list.length > 0 && !KNOWN.includes(name as 'slackConfigs'))
      place.wrong(`${place.at}.${name} is not supported; use ${KNOWN.join(', ')}`);
  return found;
}

const secretOf = async (from: KeySelector | undefined, { namespace, from: values }: Place): Promise<string> =>
  from?.key
    ? await readSecretWithoutTrailingNewlines(
        { kind: 'Secret', namespace, name: from.name ?? '', key: from.key, optional: false },
        values,
      )
    : '';

async function posted(
  url: string,
  field: string,
  { sendResolved, httpConfig = {} }: Common,
  { namespace, from }: Place,
  isReported: boolean,
): Promise<Pick<Extract<AlertDestination, { type: 'webhook' }>, 'url' | 'address' | 'access' | 'sendResolved'>> {
  // Errors do not quote the URL, because it is often a secret itself.
  if (!/^https?:\/\/[^/]/.test(url) || !URL.canParse(url))
    throw new Error(`${field} must be an address that begins with http:// or https://`);
  if (httpConfig.oauth2) throw new Error('httpConfig.oauth2 is not supported; use authorization or basicAuth');
  const { proxyURL: proxyUrl, ...fields } = httpConfig;
  const wants = parseScrapeAccessRefs({ ...fields, ...(proxyUrl && { proxyUrl }) }, namespace);
  const access = await resolveScrapeAccess(wants, true, from);
  return {
    url,
    ...resolveServiceUrl(url, from, namespace),
    ...(access && { access }),
    sendResolved: sendResolved ?? isReported,
  };
}

async function webhook(given: WebhookConfig, place: Place): Promise<AlertDestination> {
  const url = given.urlSecret?.key ? await secretOf(given.urlSecret, place) : (given.url ?? '');
  return { type: 'webhook', ...(await posted(url, 'url', given, place, true)), alertsMax: given.maxAlerts ?? 0 };
}

/** Maps the field names of the AlertmanagerConfig to those of Slack. */
const SLACK: Readonly<Record<string, string>> = {
  channel: 'channel',
  username: 'username',
  color: 'color',
  title: 'title',
  titleLink: 'title_link',
  pretext: 'pretext',
  text: 'text',
  footer: 'footer',
  fallback: 'fallback',
  iconEmoji: 'icon_emoji',
  iconURL: 'icon_url',
  imageURL: 'image_url',
  thumbURL: 'thumb_url',
  linkNames: 'link_names',
};

async function slack(given: SlackConfig, place: Place): Promise<AlertDestination> {
  const url = await secretOf(given.apiURL, place);
  const texts = Object.entries(SLACK).flatMap(([name, theirs]) => {
    const value = (given as Texts)[name];
    return value === undefined || value === '' ? [] : [[theirs, value] as const];
  });
  const extra = (given.fields ?? []).map(({ title = '', value = '', short = given.shortFields ?? false }) => ({
    title,
    value,
    short,
  }));
  const common = await posted(url, 'apiURL', given, place, false);
  return { type: 'slack', ...common, fields: Object.fromEntries(texts), extra };
}

const pairsOf = (list: readonly { key?: string; value?: string }[] = []): Record<string, string> =>
  Object.fromEntries(list.map(({ key = '', value = '' }) => [key, value]));

async function pagerDuty(given: PagerDutyConfig, place: Place): Promise<AlertDestination> {
  const routingKey = await secretOf(given.routingKey, place);
  if (routingKey === '')
    throw new Error('routingKey is missing; it names the key of a Secret (serviceKey is not supported)');
  const names = { client: 'client', clientURL: 'client_url', description: 'description', severity: 'severity' };
  const fields = Object.entries({ ...names, class: 'class', group: 'group', component: 'component', source: 'source' });
  const texts = fields.flatMap(([name, theirs]) => {
    const value = (given as Texts)[name];
    return typeof value === 'string' && value !== '' ? [[theirs, value] as const] : [];
  });
  const common = await posted(given.url || PAGERDUTY, 'url', given, place, true);
  return {
    type: 'pagerduty',
    ...common,
    routingKey,
    fields: Object.fromEntries(texts),
    details: pairsOf(given.details),
  };
}

async function email(given: EmailConfig, place: Place): Promise<AlertDestination> {
  const { to = '', from = '', smarthost: server = '', authUsername: user = '' } = given;
  for (const [field, value] of Object.entries({ to, from, smarthost: server }))
    if (value === '') throw new Error(`${field} is missing; mails need to, from and smarthost`);
  const password = await secretOf(given.authPassword, place);
  return {
    type: 'email',
    to,
    from,
    server,
    requiresTls: given.requireTLS ?? true,
    headers: pairsOf(given.headers),
    ...resolveServiceUrl(`http://${server}`, place.from, place.namespace),
    sendResolved: given.sendResolved ?? false,
    ...(user && { user, password }),
    ...(given.text && { text: given.text }),
    ...(given.html && { html: given.html }),
  };
}
