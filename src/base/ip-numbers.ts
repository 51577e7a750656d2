/** Recognizes IP addresses, and converts them to numbers and back. */

const IPV4 = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\.){3}(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)$/;

/** Whether the text is an IPv4 address without leading zeros, which some programs read as octal. */
export const isIpv4 = (text: string): boolean => IPV4.test(text);

/** Whether the text is an IPv6 address without a zone. */
export function isIpv6(value: string): boolean {
  let text = value;
  const lastColon = text.lastIndexOf(':');
  if (text.includes('.')) {
    if (!isIpv4(text.slice(lastColon + 1))) return false;
    text = `${text.slice(0, lastColon + 1)}0:0`;
  }
  const halves = text.split('::');
  if (halves.length > 2) return false;
  const groups = halves.flatMap((half) => (half === '' ? [] : half.split(':')));
  if (!groups.every((group) => /^[0-9a-fA-F]{1,4}$/.test(group))) return false;
  return halves.length === 2 ? groups.length < 8 : groups.length === 8;
}

/** Converts an IPv4 address to a number. The text must be a valid address. */
export const ipv4ToNumber = (text: string): number =>
  text.split('.').reduce((number, part) => number * 256 + Number(part), 0);

export const ipv4ToBigInt = (text: string): bigint => BigInt(ipv4ToNumber(text));

/** Returns undefined if the text is no IPv4 address. Stored objects and settings may have leading zeros, which are decimal. */
export function parseIpv4(text: string): number | undefined {
  const isValid = /^\d{1,3}(?:\.\d{1,3}){3}$/.test(text) && text.split('.').every((part) => Number(part) <= 255);
  return isValid ? ipv4ToNumber(text) : undefined;
}

export const formatIpv4 = (address: number): string =>
  `${address >>> 24}.${(address >>> 16) & 255}.${(address >>> 8) & 255}.${address & 255}`;

export function ipv6ToBigInt(text: string): bigint {
  const lastColon = text.lastIndexOf(':');
  const tail = text.slice(lastColon + 1);
  let whole = text;
  if (tail.includes('.')) {
    const number = ipv4ToBigInt(tail);
    whole = `${text.slice(0, lastColon + 1)}${(number >> 16n).toString(16)}:${(number & 0xffffn).toString(16)}`;
  }
  const [head = '', rest] = whole.split('::');
  const groups = (part: string): string[] => (part === '' ? [] : part.split(':'));
  const left = groups(head);
  const right = groups(rest ?? '');
  const zeros = rest === undefined ? [] : Array.from({ length: 8 - left.length - right.length }, () => '0');
  return [...left, ...zeros, ...right].reduce((number, group) => number * 65_536n + BigInt(`0x${group}`), 0n);
}

/** Formats an IPv6 address according to RFC 5952, which omits the longest run of zeros. */
export function formatIpv6(address: bigint): string {
  const groups = Array.from({ length: 8 }, (_, i) => ((address >> BigInt(16 * (7 - i))) & 0xffffn).toString(16));
  const text = groups.join(':');
  const rows = [...text.matchAll(/(?<=^|:)0(?::0)+(?=:|$)/g)].toSorted((a, b) => b[0].length - a[0].length);
  const [longest] = rows;
  if (longest === undefined) return text;
  const head = text.slice(0, longest.index).replace(/:$/, '');
  const tail = text.slice(longest.index + longest[0].length).replace(/^:/, '');
  return `${head}::${tail}`;
}
