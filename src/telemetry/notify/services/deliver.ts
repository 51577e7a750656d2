/**
 * Calls the services that `kontiki notify` knows. Whoever may create a Pod chooses parts of these texts, so each service
 * gets them in a form that has no markup and mentions nobody.
 * Sources: Slack, "Formatting text"; Discord, "Execute Webhook"; Telegram Bot API, sendMessage; ntfy, "Publishing";
 * Adaptive Cards, TextRun.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { sendMail } from '#src/drivers/egress/mail.ts';
import { requireAcceptedBySlack } from '../destinations.ts';
import { type AlertMessage, alertWebhookBody } from '../forms.ts';
import { postToAlertReceiver, ReceiverRefusal } from '../post.ts';
import { firstLinkOf, formatMessageText, formatMessageTitle } from './message.ts';
import { loginOf, mailRecipientsOf, mailSenderOf, type NotificationReceiver, type ReceiverType } from './receivers.ts';

export const DELIVERY_TIMEOUT_MS = 15_000;
const LONG_TEXT = { most: 100_000, sizeOf: (text: string): number => text.length };
const ZERO_WIDTH_SPACE = '\u200b';
/** Node ends the error for an unknown authority with a flag of its own, which our users cannot set. */
const NODE_ADVICE = /; if the root CA is installed locally.*/;
const DISCORD_SUPPRESS_EMBEDS = 4;

/**
 * Refusals that come with status 200: those of healthchecks.io for a check that it does not have or a ping that it drops,
 * and the `ok` or `success` of JSON APIs such as Telegram's and Rocket.Chat's.
 */
const REFUSALS_WITH_SUCCESS = /^OK \((?:not found|rate limited)\)|^\s*\{[^{]*"(?:ok|success)"\s*:\s*false/;

export interface AlertGroup {
  key: string;
  /** Every alert of the group that fires, and not only the new ones. */
  firing: AlertMessage['firing'];
}

interface Sending {
  /** What is news to the receiver. */
  message: AlertMessage;
  group: AlertGroup;
  /** The name of this node. */
  sender: string;
  receiver: NotificationReceiver;
}

interface ServiceRequest {
  query?: Record<string, string>;
  /** An object is sent as JSON. Without a body, the request is a GET. */
  body?: object | string;
}

/**
 * Breaks `@channel` and `[text](link)`, which servers that imitate Slack, such as Mattermost, render whatever the request
 * says. An address or an image's digest stays whole.
 */
const withoutMentions = (text: string): string =>
  text.replaceAll(/(?<![a-z0-9])@|\](?=[(:])/gi, `$&${ZERO_WIDTH_SPACE}`);

/** A link cannot be opened inside a preformatted block, so the first one is repeated after it. */
const linkLineOf = ({ message }: Sending): string => {
  const link = firstLinkOf(message);
  return link === undefined ? '' : `\n${link}`;
};

function escapedText({ message, sender }: Sending, most: number, escape: (text: string) => string): string {
  const escaped = (text: string): string => escape(withoutMentions(text));
  return escaped(formatMessageText(message, sender, { most, sizeOf: (text) => escaped(text).length }));
}

const escapeForSlack = (text: string): string =>
  text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');

const REQUESTS: Readonly<Record<Exclude<ReceiverType, 'mail'>, (sending: Sending) => ServiceRequest>> = {
  heartbeat: () => ({}),
  // People read `text`, which has the news. A pager reads the rest as Alertmanager means it: `resolved` says that nothing
  // with this `groupKey` fires any more, and closes the incident. So the alerts are always the whole group.
  webhook: ({ message, group, sender, receiver }) => ({
    body: {
      ...alertWebhookBody({ firing: group.firing, resolved: message.resolved }, {}, receiver.name),
      groupKey: group.key,
      text: withoutMentions(formatMessageText(message, sender, LONG_TEXT)),
    },
  }),
  slack: (sending) => ({
    body: { text: escapedText(sending, 4000, escapeForSlack), mrkdwn: false, unfurl_links: false, unfurl_media: false },
  }),
  discord: (sending) => ({
    // Without `wait`, Discord answers before it has saved the message, and reports no failure.
    query: { wait: 'true' },
    body: {
      content: `\`\`\`\n${escapedText(sending, 1990 - linkLineOf(sending).length, (text) => text.replaceAll(/`(?=`)/g, `\`${ZERO_WIDTH_SPACE}`))}\n\`\`\`${linkLineOf(sending)}`,
      allowed_mentions: { parse: [] },
      flags: DISCORD_SUPPRESS_EMBEDS,
    },
  }),
  telegram(sending) {
    const text = escapedText(sending, 4096 - linkLineOf(sending).length, (plain) => plain);
    // Telegram finds mentions, commands and links in plain text too, but not in a preformatted block.
    const entities = [{ type: 'pre', offset: 0, length: text.length }];
    const chat = new URL(sending.receiver.url).searchParams.get('chat_id');
    return {
      body: { chat_id: chat, text: text + linkLineOf(sending), entities, link_preview_options: { is_disabled: true } },
    };
  },
  // A workflow accepts any JSON, and shows only an Adaptive Card. A TextRun has no markup.
  teams(sending) {
    const lines = escapedText(sending, 4000, (plain) => plain).split('\n');
    const body = lines.map((text) => ({
      type: 'RichTextBlock',
      spacing: 'None',
      inlines: [{ type: 'TextRun', text: text || ' ' }],
    }));
    const url = firstLinkOf(sending.message);
    const actions = url === undefined ? [] : [{ type: 'Action.OpenUrl', title: 'Open the dashboard', url }];
    const content = { type: 'AdaptiveCard', version: '1.2', body, actions };
    return {
      body: { type: 'message', attachments: [{ contentType: 'application/vnd.microsoft.card.adaptive', content }] },
    };
  },
  ntfy: ({ message, sender }) => ({
    query: {
      title: formatMessageTitle(message),
      priority: message.firing.length > 0 ? 'high' : 'default',
      click: firstLinkOf(message) ?? '',
    },
    // A body of 4,096 bytes or more would become an attachment.
    body: formatMessageText(message, sender, { most: 4000, sizeOf: (text) => Buffer.byteLength(text) }),
  }),
};

/** Sends one message. @throws ReceiverRefusal with the reason, which holds no token. */
export async function deliverToReceiver(sending: Sending): Promise<void> {
  const { type, url } = sending.receiver;
  try {
    await (type === 'mail' ? mail(sending) : post(sending.receiver, REQUESTS[type](sending)));
  } catch (error) {
    // Servers often repeat the path that they refuse.
    const { pathname, search, password } = new URL(url);
    const secrets = [search, pathname, password].filter((one) => one.length > 3);
    const reason = secrets.reduce((text, one) => text.replaceAll(one, '…'), errorMessageOf(error));
    const hint =
      type === 'mail' && /certificate/i.test(reason) ? '; for an authority of your own, add --authority FILE' : '';
    const retryAfterMs = error instanceof ReceiverRefusal ? error.retryAfterMs : undefined;
    throw new ReceiverRefusal(
      reason
        .replace(NODE_ADVICE, '')
        .replaceAll(/\p{Cc}+/gu, ' ')
        .slice(0, 300) + hint,
      retryAfterMs,
    );
  }
}

async function post(receiver: NotificationReceiver, { query = {}, body }: ServiceRequest): Promise<void> {
  const url = new URL(receiver.url);
  const { user = '', pass = '' } = loginOf(url) ?? {};
  Object.assign(url, { username: '', password: '' });
  for (const [name, value] of Object.entries(query)) if (value !== '') url.searchParams.set(name, value);
  const type = typeof body === 'string' ? 'text/plain; charset=utf-8' : 'application/json';
  const { status, said, retryAfterMs } = await postToAlertReceiver(url.href, {
    method: body === undefined ? 'GET' : 'POST',
    headers: {
      'user-agent': 'Kontiki',
      ...(body !== undefined && { 'content-type': type }),
      ...(user + pass !== '' && { authorization: `Basic ${Buffer.from(`${user}:${pass}`).toString('base64')}` }),
    },
    body: typeof body === 'object' ? JSON.stringify(body) : (body ?? ''),
    timeoutMs: DELIVERY_TIMEOUT_MS,
    trust: receiver.ca === undefined ? {} : { ca: receiver.ca },
  });
  if (status >= 200 && status <= 299) {
    if (receiver.type === 'slack') requireAcceptedBySlack(said);
    if (REFUSALS_WITH_SUCCESS.test(said))
      throw new ReceiverRefusal(`it answered ${status}, but with a refusal: ${said}`);
    return;
  }
  // Telegram and Discord put the seconds to wait into the body.
  const [, seconds] = /"retry_after": ?([\d.]+)/.exec(said) ?? [];
  const reason = status >= 300 && status < 400 ? 'which is a redirect: give the final URL' : said;
  throw new ReceiverRefusal(`it answered ${status} ${reason}`.trim(), Number(seconds) * 1000 || retryAfterMs);
}

async function mail({ message, sender, receiver }: Sending): Promise<void> {
  const url = new URL(receiver.url);
  const isSecure = url.protocol === 'smtps:';
  const login = url.username === '' ? undefined : loginOf(url);
  // Without a password or an authority the mail would also go in plain text, so an unknown certificate is no reason to stop.
  const isVerified = login !== undefined || receiver.ca !== undefined || url.searchParams.get('tls') === 'required';
  const startTls = url.searchParams.get('tls') === 'never' ? 'never' : isVerified ? 'required' : 'opportunistic';
  const { rejected } = await sendMail(
    {
      host: url.hostname.replace(/^\[|\]$/g, ''),
      port: Number(url.port) || (isSecure ? 465 : 587),
      tls: isSecure ? 'implicit' : startTls,
      trust: { authorityPem: receiver.ca },
      login,
      greeting: url.searchParams.get('helo') ?? undefined,
      timeoutMs: DELIVERY_TIMEOUT_MS,
    },
    {
      from: mailSenderOf(url),
      to: mailRecipientsOf(url),
      subject: formatMessageTitle(message),
      text: formatMessageText(message, sender, LONG_TEXT),
    },
  );
  if (rejected.length > 0) throw new ReceiverRefusal(`the server refuses ${rejected.join('; ')}`);
}
