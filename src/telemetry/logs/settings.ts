/** The user-defined log settings (docs/metrics.md). Without them nothing is forwarded, and no port is opened. */
import { parse } from 'yaml';
import {
  invalidFieldError,
  isListOf,
  isText,
  matchesShape,
  optionalCheck,
  requireFields,
  type SettingsFields,
  type ValueCheck,
} from '#src/base/shape.ts';
import {
  type Hidden,
  PASSWORD,
  revealed as withSecrets,
  SERVER,
  textOf,
  URL_FIELD,
} from '#src/telemetry/settings-object.ts';

interface Common {
  name?: string;
  /** The namespaces whose lines are sent. If absent, all are sent. */
  namespaces?: string[];
  headers?: Record<string, Hidden>;
  /** The only CA certificates to trust for this destination, as PEM. If absent, the host's CAs are trusted. */
  ca?: Hidden;
}

export type SendSettings = Common &
  (
    | { elasticsearch: string; index?: string }
    | { loki: string }
    | { otlp: string }
    | { forward: string; sharedKey?: Hidden; tag?: string }
  );

export interface LogSettings {
  leaveOut?: string[];
  send?: SendSettings[];
  receive?: {
    forward?: { port?: number; sharedKey?: Hidden };
    otlp?: { port?: number; grpcPort?: number };
  };
}

const TEXT = isText(4096);
const isForward: ValueCheck = (value) => typeof value === 'string' && /^(tcp|tls):\/\/[^/:]+(:\d+)?$/.test(value);
const isPort: ValueCheck = (value) => Number.isInteger(value) && Number(value) > 0 && Number(value) < 65_536;
const isNameLike: ValueCheck = (value) => typeof value === 'string' && /^[\w.-]{1,100}$/.test(value);

const NAME_WANTED = 'letters, digits, dots and dashes';
const PORT: SettingsFields[string] = [optionalCheck(isPort), 'a port, from 1 to 65535'];
const COMMON: SettingsFields = {
  name: [optionalCheck(isNameLike), NAME_WANTED],
  namespaces: [optionalCheck(isListOf(TEXT, 1000)), 'a list of namespaces'],
  ...SERVER,
};
const SEND: Record<string, SettingsFields> = {
  elasticsearch: {
    ...COMMON,
    elasticsearch: URL_FIELD,
    index: [optionalCheck(isNameLike), NAME_WANTED],
  },
  loki: { ...COMMON, loki: URL_FIELD },
  otlp: { ...COMMON, otlp: URL_FIELD },
  forward: {
    ...COMMON,
    forward: [isForward, 'tcp://HOST:PORT, or tls://HOST:PORT'],
    sharedKey: PASSWORD,
    tag: [optionalCheck(isNameLike), NAME_WANTED],
  },
};
const SEND_MAX = 10;
const TOP: SettingsFields = {
  leaveOut: [optionalCheck(isListOf(TEXT, 50)), 'a list of at most 50 regular expressions'],
  send: [optionalCheck(isListOf(() => true, SEND_MAX)), `a list, of at most ${SEND_MAX} receivers`],
  receive: [optionalCheck(matchesShape({})), 'a mapping with forward or otlp'],
};
const RECEIVE = {
  forward: { port: PORT, sharedKey: PASSWORD },
  otlp: { port: PORT, grpcPort: PORT },
};

/** Reads the settings. @throws Error that names the field, its value, and what it must be. */
export function parseLogSettings(text: string): LogSettings {
  const value = (parse(text) ?? {}) as LogSettings;
  requireFields('', value, TOP);
  const { send = [], receive = {} } = value;
  for (const [at, one] of send.entries()) {
    const kind = Object.keys(SEND).find((name) => matchesShape({})(one) && Object.hasOwn(one, name));
    if (kind === undefined)
      throw invalidFieldError(`send[${at}]`, one, `a mapping with one of ${Object.keys(SEND).join(', ')}`);
    requireFields(`send[${at}]`, one, SEND[kind]!);
  }
  const isMapping = optionalCheck(matchesShape({}));
  requireFields('receive', receive, { forward: [isMapping, 'a mapping'], otlp: [isMapping, 'a mapping'] });
  for (const name of ['forward', 'otlp'] as const) requireFields(`receive.${name}`, receive[name] ?? {}, RECEIVE[name]);
  const names = send.map(nameOf);
  const twice = names.find((name, at) => names.indexOf(name) !== at);
  if (twice !== undefined)
    throw new Error(`'send' has two of the name '${twice}'; they must be of different names: add name to one`);
  return value;
}

/** Returns the name that identifies a destination across restarts. */
export const nameOf = (send: SendSettings): string =>
  send.name ??
  Object.entries(send)
    .find(([key]) => Object.hasOwn(SEND, key))?.[1]
    ?.toString() ??
  '';

export type Secrets = Record<string, Record<string, string>>;

/**
 * Returns a setting's literal value, or the value of the Secret that it refers to. @throws Error that names a missing
 * Secret or key.
 */
export const revealed = (value: Hidden, secrets: Secrets): string =>
  textOf(withSecrets(value, (name, key) => secrets[name]?.[key]));
