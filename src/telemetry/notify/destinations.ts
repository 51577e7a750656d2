/**
 * The receivers of AlertmanagerConfigs, and how each is notified. Anyone who may create such an object chooses the addresses,
 * so none may lead to the node itself. Sources: Alertmanager 0.34, notify; the documentation of Slack's incoming webhooks and
 * of PagerDuty's Events API v2.
 */
import type { ScrapeRequester } from '../scrape/request.ts';
import type { ScrapeCredentials } from '../scrape/target.ts';
import { type MailServer, sendMail } from '#src/drivers/egress/mail.ts';
import { isLocalAddress } from '#src/drivers/trust.ts';
import type { SeriesLabels } from '../series/series.ts';
import { type AlertNotification, alertWebhookBody } from './forms.ts';
import { createAlertTemplateRenderer, type RenderAlertTemplate } from './texts.ts';

interface Common {
  /** False if the receiver is not notified of resolved alerts. */
  sendResolved: boolean;
}

interface Posted extends Common {
  url: string;
  /** The address of the Service that the URL names. */
  address?: string;
  access?: ScrapeCredentials;
}

/** A receiver of alert notifications. Its text fields are Alertmanager templates. */
export type AlertDestination =
  | (Posted & {
      type: 'webhook';
      /** The maximum number of alerts in a notification. 0 means no limit. */ alertsMax: number;
    })
  | (Posted & { type: 'slack'; fields: Readonly<Record<string, string | boolean>>; extra: readonly SlackField[] })
  | (Posted & {
      type: 'pagerduty';
      routingKey: string;
      fields: Readonly<Record<string, string>>;
      details: SeriesLabels;
    })
  | (Common & {
      type: 'email';
      to: string;
      from: string;
      /** The SMTP server, as HOST:PORT. */
      server: string;
      address?: string;
      user?: string;
      password?: string;
      requiresTls: boolean;
      headers: SeriesLabels;
      text?: string;
      html?: string;
    });

export interface SlackField {
  title: string;
  value: string;
  short: boolean;
}

const TIMEOUT_MS = 15_000;
const SAID_CHARS_MAX = 300;

/** Notifies one receiver. @throws Error if that fails. */
export type DeliverNotification = (to: AlertDestination, notice: AlertNotification) => Promise<void>;

export function createNotificationDelivery(options: {
  send: ScrapeRequester['send'];
  isForbidden?: (ip: string) => boolean;
}): DeliverNotification {
  const { send, isForbidden = isLocalAddress } = options;

  async function post({ url, address, access }: Posted, body: object): Promise<void> {
    const authorization = access?.authorization;
    const answer = await send({
      url,
      server: address === undefined ? {} : { address },
      tls: access ?? { isVerified: true },
      proxy: access?.proxy,
      timeoutMs: TIMEOUT_MS,
      body: JSON.stringify(body),
      headers: {
        'content-type': 'application/json',
        ...(authorization !== undefined && { authorization }),
      },
    });
    let said = '';
    for await (const chunk of answer as AsyncIterable<Buffer>)
      if (said.length < SAID_CHARS_MAX) said = (said + chunk.toString()).slice(0, SAID_CHARS_MAX);
    const { statusCode = 0 } = answer;
    if (statusCode < 200 || statusCode > 299) throw new Error(`it answered ${statusCode} ${said}`.trim());
  }

  return async (to, notice) => {
    const texts = createAlertTemplateRenderer(notice);
    if (to.type === 'webhook') await post(to, webhookOf(notice, to.alertsMax));
    else if (to.type === 'slack') await post(to, slackOf(to, texts, notice));
    else if (to.type === 'pagerduty') await post(to, pagerDutyOf(to, texts, notice));
    else await mail(to, texts, isForbidden);
  };
}

function webhookOf(
  { message, external, externalUrl, receiver, groupLabels, groupKey }: AlertNotification,
  alertsMax: number,
): object {
  const { firing, resolved } = message;
  const all = firing.length + resolved.length;
  const most = alertsMax > 0 ? alertsMax : all;
  const kept = { firing: firing.slice(0, most), resolved: resolved.slice(0, Math.max(0, most - firing.length)) };
  const body = alertWebhookBody(kept, external, receiver);
  return { ...body, groupKey, groupLabels, externalURL: externalUrl, truncatedAlerts: Math.max(0, all - most) };
}

/** The fields that belong to a Slack attachment. All other fields belong to the top level of the message. */
const IN_ATTACHMENT = [
  'title',
  'title_link',
  'pretext',
  'text',
  'fallback',
  'color',
  'footer',
  'image_url',
  'thumb_url',
];

function slackOf(
  { fields, extra }: Extract<AlertDestination, { type: 'slack' }>,
  texts: RenderAlertTemplate,
  { message }: AlertNotification,
): object {
  const all: Record<string, string | boolean> = {
    title: '{{ template "slack.default.title" . }}',
    fallback: '{{ template "slack.default.title" . }}',
    text: '{{ template "slack.default.text" . }}',
    color: message.firing.length > 0 ? 'danger' : 'good',
    ...fields,
  };
  const filled = Object.entries(all).map(
    ([name, value]) => [name, typeof value === 'string' ? texts(value) : value] as const,
  );
  const within = filled.filter(([name]) => IN_ATTACHMENT.includes(name));
  const shown = extra.map(({ title, value, short }) => ({ title: texts(title), value: texts(value), short }));
  return {
    ...Object.fromEntries(filled.filter(([name]) => !IN_ATTACHMENT.includes(name))),
    attachments: [
      {
        ...Object.fromEntries(within),
        ...(shown.length > 0 && { fields: shown }),
        mrkdwn_in: ['fallback', 'pretext', 'text'],
      },
    ],
  };
}

function pagerDutyOf(
  { routingKey, fields, details }: Extract<AlertDestination, { type: 'pagerduty' }>,
  texts: RenderAlertTemplate,
  { message, groupKey }: AlertNotification,
): object {
  const { client = 'Kontiki', client_url = '', description, ...payload } = fields;
  const filled = Object.fromEntries(
    Object.entries({ source: 'Kontiki', severity: 'error', ...payload }).map(([name, text]) => [name, texts(text)]),
  );
  const allDetails = {
    firing: '{{ template "details" .Alerts.Firing }}',
    resolved: '{{ template "details" .Alerts.Resolved }}',
    ...details,
  };
  return {
    routing_key: routingKey,
    dedup_key: groupKey,
    client: texts(client),
    client_url: texts(client_url),
    event_action: message.firing.length > 0 ? 'trigger' : 'resolve',
    payload: {
      ...filled,
      summary: texts(description ?? '{{ template "title" . }}').slice(0, 1024),
      custom_details: Object.fromEntries(Object.entries(allDetails).map(([name, text]) => [name, texts(text)])),
    },
  };
}

async function mail(
  to: Extract<AlertDestination, { type: 'email' }>,
  texts: RenderAlertTemplate,
  isForbidden: (ip: string) => boolean,
): Promise<void> {
  const [, host = to.server, port = '587'] = /^\[?(.*?)\]?(?::(\d+))?$/.exec(to.server) ?? [];
  const refusal = (): Error => new Error(`${host} is an address of the node itself`);
  const startTls = to.requiresTls ? 'required' : 'never';
  const server: MailServer = {
    host,
    port: Number(port),
    tls: port === '465' ? 'implicit' : startTls,
    login: to.user === undefined ? undefined : { user: to.user, pass: to.password ?? '' },
    route: { address: to.address, guard: { refusal, isForbidden } },
    timeoutMs: TIMEOUT_MS,
  };
  const { Subject: subject = '{{ template "title" . }}', ...headers } = to.headers;
  await sendMail(server, {
    from: texts(to.from),
    to: texts(to.to),
    subject: texts(subject)
      .replaceAll(/[\r\n]+/g, ' ')
      .slice(0, 200),
    headers: Object.fromEntries(Object.entries(headers).map(([key, text]) => [key, texts(text)])),
    text: texts(to.text ?? '{{ template "text" . }}'),
    ...(to.html && { html: texts(to.html) }),
  });
}
