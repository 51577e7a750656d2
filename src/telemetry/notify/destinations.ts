/**
 * The receivers of AlertmanagerConfigs, and how each is notified. Anyone who may create such an object chooses the addresses,
 * so none may lead to the node itself. Sources: Alertmanager 0.34, notify; the documentation of Slack's incoming webhooks and
 * of PagerDuty's Events API v2.
 */
import { isRecord } from '#src/base/is-record.ts';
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
/** How much of a receiver's answer is read. Slack's answer to a message repeats that message. */
const ANSWER_BYTES_MAX = 1024 * 1024;
const QUOTED_CHARACTERS_MAX = 300;
/** PagerDuty refuses a larger event. */
const PAGERDUTY_EVENT_BYTES_MAX = 512_000;

/** Notifies one receiver. @throws Error if that fails. */
export type DeliverNotification = (to: AlertDestination, notice: AlertNotification) => Promise<void>;

export function createNotificationDelivery(options: {
  send: ScrapeRequester['send'];
  isForbidden?: (ip: string) => boolean;
}): DeliverNotification {
  const { send, isForbidden = isLocalAddress } = options;

  /** Returns the text of the answer. */
  async function post({ url, address, access }: Posted, body: object): Promise<string> {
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
    const chunks: Buffer[] = [];
    let bytes = 0;
    for await (const chunk of answer as AsyncIterable<Buffer>) {
      if (bytes < ANSWER_BYTES_MAX) chunks.push(chunk);
      bytes += chunk.length;
    }
    const text = Buffer.concat(chunks).toString();
    const { statusCode = 0 } = answer;
    if (statusCode < 200 || statusCode > 299) throw new Error(`it answered ${statusCode} ${quote(text)}`.trim());
    return text;
  }

  return async (to, notice) => {
    const texts = createAlertTemplateRenderer(notice);
    if (to.type === 'webhook') await post(to, webhookOf(notice, to.alertsMax));
    else if (to.type === 'slack') requireAcceptedBySlack(await post(to, slackOf(to, texts, notice)));
    else if (to.type === 'pagerduty') await post(to, pagerDutyOf(to, texts, notice));
    else await mail(to, texts, isForbidden);
  };
}

const quote = (answer: string): string => answer.slice(0, QUOTED_CHARACTERS_MAX);

/**
 * Slack also refuses with status 200: its Web API with `"ok": false`, and an incoming webhook with a text other than
 * `ok`. Servers that imitate its webhooks may answer with nothing, or with JSON of their own.
 */
export function requireAcceptedBySlack(answer: string): void {
  if (['', 'ok'].includes(answer.trim())) return;
  let parsed: unknown;
  try {
    parsed = JSON.parse(answer);
  } catch {
    // The text is then quoted below.
  }
  if (isRecord(parsed) && parsed['ok'] !== false) return;
  const reason = isRecord(parsed) && typeof parsed['error'] === 'string' ? parsed['error'] : answer;
  throw new Error(`Slack refused the message: ${quote(reason)}`);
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
  const event = {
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
  if (Buffer.byteLength(JSON.stringify(event)) <= PAGERDUTY_EVENT_BYTES_MAX) return event;
  const error = `The details were left out, because PagerDuty accepts at most ${PAGERDUTY_EVENT_BYTES_MAX} bytes.`;
  return { ...event, payload: { ...event.payload, custom_details: { error } } };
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
