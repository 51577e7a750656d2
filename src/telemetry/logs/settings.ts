/** The user-defined log settings (docs/metrics.md). Without them nothing is forwarded, and no port is opened. */
import { parse } from 'yaml';
import {
  invalidFieldError,
  boundedListCheck,
  boundedStringCheck,
  objectShapeCheck,
  optionalCheck,
  type SettingsFields,
  validateSettingsFields,
  type ValueCheck,
} from '#src/base/shape.ts';
import {
  PASSWORD_SETTING_FIELD,
  resolvedSettingText,
  resolveSecretRefs,
  SERVER_SETTING_FIELDS,
  type StringOrSecretRef,
  URL_SETTING_FIELD,
} from '#src/telemetry/settings-object.ts';

interface Common {
  name?: string;
  /** The namespaces whose lines are sent. If absent, all are sent. */
  namespaces?: string[];
  headers?: Record<string, StringOrSecretRef>;
  /** The only CA certificates to trust for this destination, as PEM. If absent, the host's CAs are trusted. */
  ca?: StringOrSecretRef;
}

export type LogDestinationSettings = Common &
  (
    | { elasticsearch: string; index?: string }
    | { loki: string }
    | { otlp: string }
    | { forward: string; sharedKey?: StringOrSecretRef; tag?: string }
  );

export interface TelemetryLogSettings {
  leaveOut?: string[];
  send?: LogDestinationSettings[];
  receive?: {
    forward?: { port?: number; sharedKey?: StringOrSecretRef };
    otlp?: { port?: number; grpcPort?: number };
  };
}

const TEXT = boundedStringCheck(4096);
const isForward: ValueCheck = (value) => typeof value === 'string' && /^(tcp|tls):\/\/[^/:]+(:\d+)?$/.test(value);
const isPort: ValueCheck = (value) => Number.isInteger(value) && Number(value) > 0 && Number(value) < 65_536;
const isNameLike: ValueCheck = (value) => typeof value === 'string' && /^[\w.-]{1,100}$/.test(value);

const NAME_WANTED = 'letters, digits, dots and dashes';
const PORT: SettingsFields[string] = [optionalCheck(isPort), 'a port, from 1 to 65535'];
const COMMON: SettingsFields = {
  name: [optionalCheck(isNameLike), NAME_WANTED],
  namespaces: [optionalCheck(boundedListCheck(TEXT, 1000)), 'a list of namespaces'],
  ...SERVER_SETTING_FIELDS,
};
const SEND: Record<string, SettingsFields> = {
  elasticsearch: {
    ...COMMON,
    elasticsearch: URL_SETTING_FIELD,
    index: [optionalCheck(isNameLike), NAME_WANTED],
  },
  loki: { ...COMMON, loki: URL_SETTING_FIELD },
  otlp: { ...COMMON, otlp: URL_SETTING_FIELD },
  forward: {
    ...COMMON,
    forward: [isForward, 'tcp://HOST:PORT, or tls://HOST:PORT'],
    sharedKey: PASSWORD_SETTING_FIELD,
    tag: [optionalCheck(isNameLike), NAME_WANTED],
  },
};
const SEND_MAX = 10;
const TOP: SettingsFields = {
  leaveOut: [optionalCheck(boundedListCheck(TEXT, 50)), 'a list of at most 50 regular expressions'],
  send: [optionalCheck(boundedListCheck(() => true, SEND_MAX)), `a list, of at most ${SEND_MAX} receivers`],
  receive: [optionalCheck(objectShapeCheck({})), 'a mapping with forward or otlp'],
};
const RECEIVE = {
  forward: { port: PORT, sharedKey: PASSWORD_SETTING_FIELD },
  otlp: { port: PORT, grpcPort: PORT },
};

/** Reads the settings. @throws Error that names the field, its value, and what it must be. */
export function parseLogSettings(text: string): TelemetryLogSettings {
  const value = (parse(text) ?? {}) as TelemetryLogSettings;
  validateSettingsFields('', value, TOP);
  const { send = [], receive = {} } = value;
  for (const [at, one] of send.entries()) {
    const kind = Object.keys(SEND).find((name) => objectShapeCheck({})(one) && Object.hasOwn(one, name));
    if (kind === undefined)
      throw invalidFieldError(`send[${at}]`, one, `a mapping with one of ${Object.keys(SEND).join(', ')}`);
    validateSettingsFields(`send[${at}]`, one, SEND[kind]!);
  }
  const isMapping = optionalCheck(objectShapeCheck({}));
  validateSettingsFields('receive', receive, { forward: [isMapping, 'a mapping'], otlp: [isMapping, 'a mapping'] });
  for (const name of ['forward', 'otlp'] as const)
    validateSettingsFields(`receive.${name}`, receive[name] ?? {}, RECEIVE[name]);
  const names = send.map(logDestinationName);
  const twice = names.find((name, at) => names.indexOf(name) !== at);
  if (twice !== undefined)
    throw new Error(`'send' has two of the name '${twice}'; they must be of different names: add name to one`);
  return value;
}

/** Returns the name that identifies a destination across restarts. */
export const logDestinationName = (send: LogDestinationSettings): string =>
  send.name ??
  Object.entries(send)
    .find(([key]) => Object.hasOwn(SEND, key))?.[1]
    ?.toString() ??
  '';

export type LogSecretValues = Record<string, Record<string, string>>;

/**
 * Returns a setting's literal value, or the value of the Secret that it refers to. @throws Error that names a missing
 * Secret or key.
 */
export const resolveLogSecret = (value: StringOrSecretRef, secrets: LogSecretValues): string =>
  resolvedSettingText(resolveSecretRefs(value, (name, key) => secrets[name]?.[key]));
