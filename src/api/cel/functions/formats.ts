/** The named formats of Kubernetes' CEL `format` library. Each function returns the validation errors of a string. */
import {
  dns1035LabelErrors,
  dns1123LabelErrors,
  dns1123SubdomainErrors,
  labelValueErrors,
  qualifiedNameErrors,
} from '../../names.ts';
import { tryParseTimestampNanos } from '../time.ts';

type Check = (text: string) => string[];

const UUID = /^[0-9a-fA-F]{8}-[0-9a-fA-F]{4}-[0-9a-fA-F]{4}-[0-9a-fA-F]{4}-[0-9a-fA-F]{12}$/;
const BASE64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;

const simple =
  (isRight: (text: string) => boolean, problem: string): Check =>
  (text) =>
    isRight(text) ? [] : [problem];

/** A generateName prefix may end with a dash, since a suffix follows. */
const prefix =
  (check: Check): Check =>
  (text) =>
    check(text.endsWith('-') ? `${text.slice(0, -1)}a` : text);

function isUri(text: string): boolean {
  return /^(?:\/|[a-zA-Z][a-zA-Z0-9+.-]*:)[^\s]*$/.test(text);
}

function isDate(text: string): boolean {
  return tryParseTimestampNanos(`${text}T00:00:00Z`) !== undefined;
}

export const CEL_NAMED_FORMATS: ReadonlyMap<string, Check> = new Map<string, Check>([
  ['dns1123Label', dns1123LabelErrors],
  ['dns1123LabelPrefix', prefix(dns1123LabelErrors)],
  ['dns1123Subdomain', dns1123SubdomainErrors],
  ['dns1123SubdomainPrefix', prefix(dns1123SubdomainErrors)],
  ['dns1035Label', dns1035LabelErrors],
  ['dns1035LabelPrefix', prefix(dns1035LabelErrors)],
  ['qualifiedName', qualifiedNameErrors],
  ['labelValue', labelValueErrors],
  ['uri', simple(isUri, 'not a valid URI')],
  ['uuid', simple((text) => UUID.test(text), 'does not match the UUID format')],
  ['byte', simple((text) => BASE64.test(text), 'invalid base64')],
  ['date', simple(isDate, 'invalid date')],
  ['datetime', simple((text) => tryParseTimestampNanos(text) !== undefined, 'invalid datetime')],
]);
