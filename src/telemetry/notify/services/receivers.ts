/**
 * The receivers and silences that `kontiki notify` sets. A receiver's URL holds its token, so no message shows it. Pure.
 * Read next: deliver.ts (how each service is called), ../../../node/health/notifications/notifications.ts.
 */
import {
  booleanValidator,
  createValidator,
  defaultValidator,
  enumValidator,
  integerRangeValidator,
  InvalidFieldError,
  listValidator,
  objectValidator,
  optionalValidator,
  textValidator,
  type Validator,
} from '#src/base/validators.ts';

export const RECEIVER_TYPES = ['webhook', 'mail', 'slack', 'discord', 'telegram', 'ntfy', 'heartbeat'] as const;
export type ReceiverType = (typeof RECEIVER_TYPES)[number];
export const RECEIVERS_MAX = 20;
const URL_CHARACTERS_MAX = 2000;

export interface NotificationReceiver {
  name: string;
  type: ReceiverType;
  url: string;
  /** If set, the receiver gets only what affects this namespace. */
  namespace?: string | undefined;
  /** If true, messages quote what containers have printed. */
  logs?: boolean | undefined;
  /** The only authority that is trusted there, as PEM. By default those of the machine are. */
  ca?: string | undefined;
}

export interface NotificationSilence {
  /** An RFC 3339 time. */
  until: string;
  /** If set, only problems of this namespace's objects are silenced. */
  namespace?: string | undefined;
}

export interface NotificationSettings {
  receivers: NotificationReceiver[];
  silences: NotificationSilence[];
  /** How long a problem must last before it is sent, and how long it must be gone before its end is. */
  delaySeconds: number;
}

const TYPE_BY_HOST: Readonly<Record<string, ReceiverType>> = {
  'hooks.slack.com': 'slack',
  'discord.com': 'discord',
  'discordapp.com': 'discord',
  'api.telegram.org': 'telegram',
  'ntfy.sh': 'ntfy',
  'hc-ping.com': 'heartbeat',
};

/** Tells the service from a URL. Any other address is a webhook. */
export function guessReceiverType(url: string): ReceiverType {
  const { protocol = '', hostname = '' } = URL.parse(url) ?? {};
  if (protocol.startsWith('smtp')) return 'mail';
  return (Object.hasOwn(TYPE_BY_HOST, hostname) ? TYPE_BY_HOST[hostname] : undefined) ?? 'webhook';
}

const ADDRESS = /^[^\s@,<>]+@[^\s@,<>]+$/;
const isHttp = ({ protocol }: URL): boolean => protocol === 'http:' || protocol === 'https:';
const ANY_URL = [isHttp, 'a URL that begins with http:// or https://'] as const;

export const mailRecipientsOf = ({ searchParams }: URL): string[] =>
  searchParams.getAll('to').flatMap((list) => list.replaceAll(' ', '+').split(','));
/** In a query, the + of an address such as ops+shop@example.com is read as a space. */
export const mailSenderOf = (url: URL): string =>
  url.searchParams.get('from')?.replaceAll(' ', '+') ?? mailRecipientsOf(url)[0] ?? '';

const URL_FORMS: Readonly<Record<ReceiverType, readonly [(url: URL) => boolean, string]>> = {
  webhook: ANY_URL,
  slack: ANY_URL,
  discord: ANY_URL,
  heartbeat: ANY_URL,
  ntfy: [(url) => isHttp(url) && /\/[\w-]{1,64}$/.test(url.pathname), 'https://HOST/TOPIC'],
  telegram: [
    (url) => isHttp(url) && /\/bot[^/]+\/sendMessage$/.test(url.pathname) && Boolean(url.searchParams.get('chat_id')),
    'https://api.telegram.org/botTOKEN/sendMessage?chat_id=ID',
  ],
  mail: [
    (url) =>
      /^smtps?:$/.test(url.protocol) &&
      url.hostname !== '' &&
      mailRecipientsOf(url).length > 0 &&
      [...mailRecipientsOf(url), mailSenderOf(url)].every((one) => ADDRESS.test(one)),
    'smtp://USER:PASSWORD@HOST:PORT?to=ADDRESS&from=ADDRESS, or the same with smtps://',
  ],
};

/** Returns the user and password of a URL; undefined if they are not percent-encoded correctly. */
export function loginOf({ username, password }: URL): { user: string; pass: string } | undefined {
  try {
    return { user: decodeURIComponent(username), pass: decodeURIComponent(password) };
  } catch {
    return undefined; // The validation reports it.
  }
}

const NAME = textValidator(
  /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/,
  'at most 63 lower-case letters, digits and hyphens',
);
const RECEIVER_FIELDS = objectValidator({
  name: NAME,
  type: enumValidator(RECEIVER_TYPES),
  url: createValidator<string>(
    (value) => typeof value === 'string' && value.length <= URL_CHARACTERS_MAX,
    `a URL of at most ${URL_CHARACTERS_MAX} characters`,
    'hidden',
  ),
  namespace: optionalValidator(NAME),
  logs: optionalValidator(booleanValidator),
  ca: optionalValidator(
    createValidator<string>(
      (value) => typeof value === 'string' && value.includes('-----BEGIN CERTIFICATE'),
      'a certificate in PEM',
      'hidden',
    ),
  ),
});

export const validateNotificationReceiver: Validator<NotificationReceiver> = (value, field) => {
  const receiver = RECEIVER_FIELDS(value, field);
  const prefix = field === '' ? '' : `${field}.`;
  const url = URL.parse(receiver.url);
  const [isValid, form] = URL_FORMS[receiver.type];
  if (url === null || !isValid(url)) throw new InvalidFieldError(`${prefix}url`, `must be ${form}`);
  if (loginOf(url) === undefined)
    throw new InvalidFieldError(`${prefix}url`, 'has a % in its user or password: write it as %25');
  if (receiver.type === 'heartbeat' && receiver.namespace !== undefined)
    throw new InvalidFieldError(`${prefix}namespace`, 'must be left out: a heartbeat is for the whole cluster');
  return receiver;
};

export const validateNotificationSilence: Validator<NotificationSilence> = objectValidator({
  until: textValidator((text) => Date.parse(text) > 0, 'a time such as 2027-01-05T18:00:00Z'),
  namespace: optionalValidator(NAME),
});

const SETTINGS_FIELDS = objectValidator({
  receivers: defaultValidator(listValidator(validateNotificationReceiver, { max: RECEIVERS_MAX }), []),
  silences: defaultValidator(listValidator(validateNotificationSilence, { max: 100 }), []),
  delaySeconds: defaultValidator(integerRangeValidator(10, 3600), 120),
});

/** @throws InvalidFieldError. */
export function validateNotificationSettings(value: unknown): NotificationSettings {
  const settings = SETTINGS_FIELDS(value, '');
  const names = settings.receivers.map(({ name }) => name);
  const twice = names.find((name, at) => names.indexOf(name) !== at);
  if (twice !== undefined) throw new InvalidFieldError('receivers', `has the name '${twice}' twice; choose another`);
  return settings;
}

/** Says where a receiver's messages go, without its token. */
export function describeReceiverPlace({ type, url }: NotificationReceiver): string {
  const parsed = new URL(url);
  return type === 'mail' ? mailRecipientsOf(parsed).join(', ') : parsed.host;
}
