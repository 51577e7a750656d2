/** Validates the `format` of a string. The formats that Kubernetes knows are checked; others are ignored. */
import { isCidr } from '#src/base/cidr.ts';
import { isGoDuration } from '../scalars.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';

const DATE = /^(\d{4})-(\d\d)-(\d\d)$/;
const DATE_TIME = /^(\d{4})-(\d\d)-(\d\d)[Tt]([01]\d|2[0-3]):(\d\d):(\d\d)(?:\.\d+)?([Zz]|[+-]\d\d:\d\d)$/;
const BASE64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;
const UUID = /^[0-9a-f]{8}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{12}$/i;
/** Matches the duration forms that are accepted in addition to Go's: `2d`, `1 week`, `3 hours`. */
const WORDY_DURATION = /\d\s*(?:(?:ns|us|µs|ms|s|m|h|hr|d|w|wk)(?![a-z])|nano|micro|milli|sec|min|hour|day|week)/i;
const HOSTNAME =
  /^(?=.{1,253}$)[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?(?:\.[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?)*\.?$/;

function isDate(text: string): boolean {
  if (!DATE.test(text)) return false;
  const ms = Date.parse(`${text}T00:00:00Z`);
  return !Number.isNaN(ms) && new Date(ms).toISOString().startsWith(text);
}

function isDateTime(text: string): boolean {
  return DATE_TIME.test(text) && isDate(text.slice(0, 10)) && !Number.isNaN(Date.parse(text.toUpperCase()));
}

/** As with Go's net.ParseCIDR, the prefix length may have leading zeros. */
const isCidrFormat = (text: string): boolean => isCidr(text.replace(/\/0{1,2}(?=\d)/, '/'));

const isUuid = (text: string, version: RegExp): boolean => UUID.test(text) && version.test(text.replaceAll('-', ''));

/** Returns the sum of the digits, each weighted by its position from the left. X counts as ten. */
const checksumOf = (digits: string, weigh: (digit: number, at: number) => number): number =>
  Array.from(digits).reduce((sum, digit, at) => sum + weigh(digit === 'X' ? 10 : Number(digit), at), 0);

function isIsbn10(text: string): boolean {
  const digits = text.replaceAll(/[\s-]/g, '');
  return /^\d{9}[\dX]$/.test(digits) && checksumOf(digits, (digit, at) => digit * (at + 1)) % 11 === 0;
}

function isIsbn13(text: string): boolean {
  const digits = text.replaceAll(/[\s-]/g, '');
  return /^\d{13}$/.test(digits) && checksumOf(digits, (digit, at) => (at % 2 === 0 ? digit : 3 * digit)) % 10 === 0;
}

/** The Luhn check: every second digit from the right counts as the digit sum of its double. */
function isCardNumber(text: string): boolean {
  const digits = text.replaceAll(/\D/g, '');
  const weigh = (digit: number, at: number): number =>
    (digits.length - at) % 2 === 1 ? digit : 2 * digit - (digit > 4 ? 9 : 0);
  return /^\d{13,16}$/.test(digits) && checksumOf(digits, weigh) % 10 === 0;
}

function isRgbColor(text: string): boolean {
  const parts = /^rgb\((.*)\)$/s.exec(text)?.[1]?.split(',') ?? [];
  return parts.length === 3 && parts.every((part) => /^(?:0|[1-9]\d*)$/.test(part.trim()) && Number(part) <= 255);
}

/** Returns true for a MAC address of 6, 8 or 20 bytes, written as `02:00:5e…`, `02-00-5e…` or `0200.5e…`. */
function isHardwareAddress(text: string): boolean {
  if (![12, 16, 40].includes(text.replaceAll(/[:.-]/g, '').length)) return false;
  return /^(?:\w\w([:-])(?:\w\w\1)+\w\w|(?:\w{4}\.)+\w{4})$/.test(text) && /^[0-9a-f:.-]+$/i.test(text);
}

const FORMATS: Record<string, (text: string) => boolean> = {
  date: isDate,
  'date-time': isDateTime,
  datetime: isDateTime,
  duration: (text) => isGoDuration(text) || WORDY_DURATION.test(text),
  byte: (text) => BASE64.test(text),
  uuid: (text) => UUID.test(text),
  uuid3: (text) => isUuid(text, /^.{12}3/),
  uuid4: (text) => isUuid(text, /^.{12}4.{3}[89ab]/i),
  uuid5: (text) => isUuid(text, /^.{12}5.{3}[89ab]/i),
  bsonobjectid: (text) => /^[0-9a-f]{24}$/i.test(text),
  isbn: (text) => isIsbn10(text) || isIsbn13(text),
  isbn10: isIsbn10,
  isbn13: isIsbn13,
  creditcard: isCardNumber,
  ssn: (text) => /^\d{3}[- ]\d\d[- ]\d{4}$/.test(text),
  rgbcolor: isRgbColor,
  ipv4: (text) => isIpv4(text.replaceAll(/(?<![\d])0+(?=\d)/g, '')),
  ipv6: isIpv6,
  cidr: isCidrFormat,
  hostname: (text) => HOSTNAME.test(text),
  email: (text) => /^(?:[^@\s<>]+@[^@\s<>]+|[^<>]*<[^@\s<>]+@[^@\s<>]+>)$/.test(text),
  mac: isHardwareAddress,
  uri: (text) => URL.canParse(text) || /^\/[^\s]*$/.test(text),
  hexcolor: (text) => /^#?(?:[0-9a-fA-F]{3}|[0-9a-fA-F]{6})$/.test(text),
};

/** Returns true if the string violates its format. */
export function violatesStringFormat(format: string | undefined, text: string): boolean {
  if (format === undefined || !Object.hasOwn(FORMATS, format)) return false;
  return FORMATS[format]?.(text) === false;
}
