/**
 * The receivers and silences that `kontiki notify` sets. A receiver's URL holds its token, so no message shows it. Pure.
 * Read next: deliver.ts (how each service is called), health/notifications/notifications.ts.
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

export const RECEIVER_TYPES = [
  'webhook',
  'mail',
  'slack',
  'discord',
  'telegram',
  'ntfy',
  'teams',
  'heartbeat',
] as const;
export type ReceiverType = (typeof RECEIVER_TYPES)[number];
export const RECEIVERS_MAX = 20;
const URL_CHARACTERS_MAX = 2000;
/** No URL has room for more addresses. */
export const DELIVERIES_MAX = (RECEIVERS_MAX * URL_CHARACTERS_MAX) / 4;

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
  /** What messages call the cluster; by default the names of its servers. */
  clusterName?: string | undefined;
  /** Where their links lead; by default to the address of the API. */
  dashboardUrl?: string | undefined;
}

/** One way of a receiver's messages, which succeeds or fails by itself. */
export interface Delivery {
  id: string;
  receiver: NotificationReceiver;
}

/** Each pattern is for the host name and the path. */
const TYPE_BY_PLACE: readonly (readonly [RegExp, ReceiverType])[] = [
  [/^hooks\.slack\.com\//, 'slack'],
  [/^(?:canary\.|ptb\.)?discord(?:app)?\.com\//, 'discord'],
  [/^api\.telegram\.org\//, 'telegram'],
  [/^ntfy\.sh\//, 'ntfy'],
  [/^[^/]+\.(?:logic\.azure|api\.powerplatform)\.com\//, 'teams'],
  // The second is Uptime Kuma's push monitor, at any host.
  [/^hc-ping\.com\/|^[^/]+\/api\/push\/\w+$/, 'heartbeat'],
];

/** Tells the service from a URL. Any other address is a webhook. */
export function guessReceiverType(url: string): ReceiverType {
  if (/^smtp/i.test(url)) return 'mail';
  const { hostname = '', pathname = '' } = URL.parse(url) ?? {};
  return TYPE_BY_PLACE.find(([pattern]) => pattern.test(hostname + pathname))?.[1] ?? 'webhook';
}

const ADDRESS = /^[^\s@,<>]+@[^\s@,<>]+$/;
const isHttp = ({ protocol }: URL): boolean => protocol === 'http:' || protocol === 'https:';
const ANY_URL = [isHttp, 'a URL that begins with http:// or https://'] as const;

export const mailRecipientsOf = ({ searchParams }: URL): string[] =>
  searchParams.getAll('to').flatMap((list) => list.replaceAll(' ', '+').split(','));
/** In a query, the + of an address such as ops+shop@example.com is read as a space. */
export const mailSenderOf = (url: URL): string =>
  url.searchParams.get('from')?.replaceAll(' ', '+') ?? mailRecipientsOf(url)[0] ?? '';

/**
 * A mail server takes or refuses each recipient by itself. With one mail for all, a closed mailbox would either go
 * unnoticed, or make the others get the same message at each retry. So each recipient has a delivery of its own.
 */
export function deliveriesOf(receiver: NotificationReceiver): Delivery[] {
  const url = new URL(receiver.url);
  const recipients = receiver.type === 'mail' ? [...new Set(mailRecipientsOf(url))] : [];
  if (recipients.length <= 1) return [{ id: receiver.name, receiver }];
  url.searchParams.set('from', mailSenderOf(url));
  return recipients.map((address) => {
    url.searchParams.set('to', address);
    return { id: `${receiver.name} (${address})`, receiver: { ...receiver, url: url.href } };
  });
}

const URL_FORMS: Readonly<Record<ReceiverType, readonly [(url: URL) => boolean, string]>> = {
  webhook: ANY_URL,
  slack: ANY_URL,
  discord: ANY_URL,
  teams: ANY_URL,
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
    'smtp://USER:PASSWORD@HOST:PORT?to=ADDRESS&from=ADDRESS, or the same with smtps://; in a password, write / as %2F, # as %23 and ? as %3F',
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
  const flaw = receiver.type === 'mail' ? mailParameterFlaw(url) : undefined;
  if (flaw !== undefined) throw new InvalidFieldError(`${prefix}url`, flaw);
  if (receiver.type === 'heartbeat' && receiver.namespace !== undefined)
    throw new InvalidFieldError(`${prefix}namespace`, 'must be left out: a heartbeat is for the whole cluster');
  return receiver;
};

function mailParameterFlaw({ searchParams, username }: URL): string | undefined {
  const tls = searchParams.get('tls');
  if (tls !== null && tls !== 'required' && tls !== 'never') return 'has a wrong tls: write tls=required or tls=never';
  if (tls === 'never' && username !== '') return 'has a password, which is sent only over TLS: remove it, or tls=never';
  return /^[\w.-]+$/.test(searchParams.get('helo') ?? 'none') ? undefined : 'has a wrong helo: write a host name';
}

export const validateNotificationSilence: Validator<NotificationSilence> = objectValidator({
  until: textValidator((text) => Date.parse(text) > 0, 'a time such as 2027-01-05T18:00:00Z'),
  namespace: optionalValidator(NAME),
});

const SETTINGS_FIELDS = objectValidator({
  receivers: defaultValidator(listValidator(validateNotificationReceiver, { max: RECEIVERS_MAX }), []),
  silences: defaultValidator(listValidator(validateNotificationSilence, { max: 100 }), []),
  delaySeconds: defaultValidator(integerRangeValidator(10, 3600), 120),
  clusterName: optionalValidator(textValidator(/^[\w.+-]{1,40}$/, 'at most 40 letters, digits, dots and hyphens')),
  dashboardUrl: optionalValidator(
    textValidator(
      /^https?:\/\/[\w.:[\]-]{1,100}(?:\/[\w./-]{0,100})?$/,
      'a URL such as https://cluster.example:6443/ui/',
    ),
  ),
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
