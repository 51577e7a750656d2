/** Converts IP addresses to numbers and back. */

/** Converts an IPv4 address to a number. The text must be a valid address. */
export function ipv4ToBigInt(text: string): bigint {
  return text.split('.').reduce((number, part) => number * 256n + BigInt(part), 0n);
}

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
