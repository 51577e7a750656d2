/**
 * Rewrites links in a page that comes through the proxy, since the page assumes that it is at the root of its server. Only the
 * values of attributes change; the page is streamed.
 * Source: k8s.io/apimachinery/pkg/util/proxy/transport.go, 1.36. Read next: proxy.ts.
 */

/** The attributes of each tag that hold a URL. URLs in scripts and style sheets are not rewritten. */
const URL_ATTRIBUTES: Record<string, readonly string[]> = {
  a: ['href'],
  applet: ['codebase'],
  area: ['href'],
  audio: ['src'],
  base: ['href'],
  blockquote: ['cite'],
  body: ['background'],
  button: ['formaction'],
  command: ['icon'],
  del: ['cite'],
  embed: ['src'],
  form: ['action'],
  frame: ['longdesc', 'src'],
  head: ['profile'],
  html: ['manifest'],
  iframe: ['longdesc', 'src'],
  img: ['longdesc', 'src', 'usemap'],
  input: ['src', 'usemap', 'formaction'],
  ins: ['cite'],
  link: ['href'],
  object: ['classid', 'codebase', 'data', 'usemap'],
  q: ['cite'],
  script: ['src'],
  source: ['src'],
  video: ['poster', 'src'],
};
/** The tags whose content is raw text up to their end tag, even if it looks like markup. */
const RAW_TEXT = new Set(['iframe', 'noembed', 'noframes', 'script', 'style', 'textarea', 'title', 'xmp']);
/** The size of the longest HTML tag whose links are rewritten. */
const TAG_BYTES_MAX = 64 * 1024;

const LESS = 0x3c;
const GREATER = 0x3e;
const EQUALS = 0x3d;
const DOUBLE = 0x22;
const SINGLE = 0x27;

export interface ProxiedPageAddress {
  /** The server's host names as the client and the proxy see them. Links to either point to the server itself. */
  hosts: readonly string[];
  /** The path of the server's root for the client, without a slash at the end. */
  prefix: string;
}

/** Returns the link that the client must follow. Relative links and links to other servers are unchanged. */
export function rewriteProxiedLink(link: string, { hosts, prefix }: ProxiedPageAddress): string {
  const [, host, rest] = /^(?:https?:)?\/\/([^/?#]*)(.*)$/is.exec(link) ?? [];
  const path = host === undefined ? link : hosts.includes(host) ? (rest ?? '') : '';
  if (!path.startsWith('/')) return link;
  return path === prefix || path.startsWith(`${prefix}/`) ? path : `${prefix}${path}`;
}

/** Takes the bytes of a page and returns them with rewritten links. The encoding must be a superset of ASCII, like UTF-8. */
export class HtmlLinkRewriter {
  readonly #address: ProxiedPageAddress;
  /** The beginning of a tag whose end has not arrived yet. */
  #held: Uint8Array = new Uint8Array();
  /** The text that ends the current comment or raw text, in lower case. */
  #until: string | undefined;

  constructor(address: ProxiedPageAddress) {
    this.#address = address;
  }

  push(chunk: Uint8Array): Uint8Array[] {
    const bytes = new Uint8Array(this.#held.length + chunk.length);
    bytes.set(this.#held);
    bytes.set(chunk, this.#held.length);
    const done: Uint8Array[] = [];
    let copied = 0;
    let at = 0;
    for (;;) {
      const found = this.#until === undefined ? bytes.indexOf(LESS, at) : indexOfText(bytes, this.#until, at);
      if (found === -1) {
        at = this.#until === undefined ? bytes.length : Math.max(at, bytes.length - this.#until.length + 1);
        break;
      }
      at = found;
      if (this.#until !== undefined) {
        at += this.#until === '-->' ? this.#until.length : 0;
        this.#until = undefined;
        continue;
      }
      // Wait until there are enough characters to recognize a comment.
      if (bytes.length < at + 4) break;
      if (indexOfText(bytes.subarray(at, at + 4), '<!--', 0) === 0) {
        this.#until = '-->';
        at += 2;
      } else if (!isLetter(bytes[at + 1])) at += 1;
      else {
        const end = endOfTag(bytes, at);
        if (end === -1 && bytes.length - at <= TAG_BYTES_MAX) break;
        if (end === -1) at += 1;
        else {
          const tag = textOf(bytes.subarray(at, end));
          const name = (/^<([a-z][^\s/>]*)/i.exec(tag)?.[1] ?? '').toLowerCase();
          const rewritten = this.#tag(tag, name);
          if (rewritten !== tag) {
            done.push(bytes.subarray(copied, at), bytesOf(rewritten));
            copied = end;
          }
          if (RAW_TEXT.has(name)) this.#until = `</${name}`;
          at = end;
        }
      }
    }
    done.push(bytes.subarray(copied, at));
    this.#held = bytes.slice(at);
    return done.filter((piece) => piece.length > 0);
  }

  /** Returns the held-back bytes, since a page may end in the middle of a tag. */
  end(): Uint8Array {
    return this.#held;
  }

  #tag(tag: string, name: string): string {
    const attributes = URL_ATTRIBUTES[name];
    if (attributes === undefined) return tag;
    return tag.replaceAll(
      /([^\s"'<>/=]+)(\s*=\s*)("[^"]*"|'[^']*'|[^\s"'>][^\s>]*)/g,
      (whole, attribute: string, equals: string, value: string) => {
        if (!attributes.includes(attribute.toLowerCase())) return whole;
        const quote = /^["']/.exec(value)?.[0] ?? '';
        const link = quote === '' ? value : value.slice(1, -1);
        return `${attribute}${equals}${quote}${rewriteProxiedLink(link, this.#address)}${quote}`;
      },
    );
  }
}

function isLetter(byte: number | undefined): boolean {
  const small = (byte ?? 0) | 0x20;
  return small >= 0x61 && small <= 0x7a;
}

/**
 * Returns the index after the tag's `>`, or -1 if it has not arrived yet. A quote is special only at the start of an
 * attribute value.
 */
function endOfTag(bytes: Uint8Array, start: number): number {
  let quote = 0;
  let isValue = false;
  for (let at = start + 1; at < bytes.length; at += 1) {
    const byte = bytes[at] ?? 0;
    if (quote !== 0) quote = byte === quote ? 0 : quote;
    else if (byte === GREATER) return at + 1;
    else if (isValue && (byte === DOUBLE || byte === SINGLE)) {
      quote = byte;
      isValue = false;
    } else if (byte === EQUALS) isValue = true;
    else if (byte > 0x20) isValue = false;
  }
  return -1;
}

/** Finds `text`, which must be in lower case, ignoring the case of the page. */
function indexOfText(bytes: Uint8Array, text: string, from: number): number {
  const first = text.charCodeAt(0);
  for (let at = bytes.indexOf(first, from); at !== -1 && at + text.length <= bytes.length;) {
    let same = 1;
    while (same < text.length && lower(bytes[at + same] ?? 0) === text.charCodeAt(same)) same += 1;
    if (same === text.length) return at;
    at = bytes.indexOf(first, at + 1);
  }
  return -1;
}

const lower = (byte: number): number => (byte >= 0x41 && byte <= 0x5a ? byte | 0x20 : byte);

/** Decodes one character per byte, so that any encoding can be restored exactly. */
function textOf(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += String.fromCharCode(byte);
  return text;
}

function bytesOf(text: string): Uint8Array {
  return Uint8Array.from(text, (character) => character.charCodeAt(0));
}
