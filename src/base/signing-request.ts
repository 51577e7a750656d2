/** Reads the names in a certificate signing request (PKCS #10, RFC 2986), and the expiry of a certificate (RFC 5280). */
import {
  decodeDerText,
  DER_SEQUENCE_TAG,
  DER_SET_TAG,
  type DerElement,
  matchesOidHex,
  parseDerElements,
} from './der.ts';

export interface CsrRequestedNames {
  readonly commonName: string;
  readonly organizations: readonly string[];
  readonly dnsNames: readonly string[];
  readonly ipAddresses: readonly string[];
  readonly emailAddresses: readonly string[];
  readonly uris: readonly string[];
}

const COMMON_NAME = '550403';
const ORGANIZATION = '55040a';
const EXTENSION_REQUEST = '2a864886f70d01090e';
const SUBJECT_ALTERNATIVE_NAME = '551d11';
const UNIVERSAL_STRING = 0x1c;
const BMP_STRING = 0x1e;

/**
 * Parses the names in a PEM certificate signing request; returns undefined if the text is not one. The signer verifies
 * the signature.
 */
export function readSigningRequest(pem: string): CsrRequestedNames | undefined {
  try {
    const [request] = parseDerElements(blockOf(pem, 'CERTIFICATE REQUEST'));
    const [info] = inside(request, DER_SEQUENCE_TAG);
    const [, subject, , ...attributes] = inside(info, DER_SEQUENCE_TAG);
    const names = inside(subject, DER_SEQUENCE_TAG).flatMap((set) =>
      inside(set, DER_SET_TAG).map((pair) => inside(pair, DER_SEQUENCE_TAG)),
    );
    const named = (id: string): string[] =>
      names.flatMap(([type, value]) => (matchesOidHex(type!.content, id) ? [nameIn(value!)] : []));
    return {
      commonName: named(COMMON_NAME)[0] ?? '',
      organizations: named(ORGANIZATION),
      ...alternativeNames(attributes.flatMap(({ content }) => parseDerElements(content))),
    };
  } catch {
    return undefined; // The DER data is truncated or has the wrong structure, so it is not a signing request.
  }
}

/** Returns a certificate's expiry in milliseconds since 1970, or undefined if the text is not a certificate. */
export function certificateExpiryMs(certificatePem: string): number | undefined {
  try {
    const [certificate] = parseDerElements(blockOf(certificatePem, 'CERTIFICATE'));
    const [body] = inside(certificate, DER_SEQUENCE_TAG);
    const [, , , , validity] = inside(body, DER_SEQUENCE_TAG);
    const [, notAfter] = inside(validity, DER_SEQUENCE_TAG);
    const text = decodeDerText(notAfter!.content);
    // UTCTime has a two-digit year, which covers 1950 to 2049.
    const full = notAfter!.tag === 0x17 ? `${Number(text.slice(0, 2)) < 50 ? '20' : '19'}${text}` : text;
    const ms = Date.parse(full.replace(/^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)Z$/, '$1-$2-$3T$4:$5:$6Z'));
    return Number.isNaN(ms) ? undefined : ms;
  } catch {
    return undefined; // The DER data is truncated or has the wrong structure, so it is not a certificate.
  }
}

function blockOf(pem: string, label: string): Uint8Array {
  const body = new RegExp(`-----BEGIN ${label}-----([A-Za-z0-9+/=\\s]+)-----END ${label}-----`).exec(pem)?.[1];
  if (body === undefined) throw new RangeError(`no PEM block ${label}`);
  return Uint8Array.fromBase64(body.replaceAll(/\s/g, ''));
}

function inside(element: DerElement | undefined, tag: number): DerElement[] {
  if (element?.tag !== tag) throw new RangeError('another element was expected');
  return parseDerElements(element.content);
}

/**
 * Decodes a name the same way TLS will decode it in the certificate, so that a name in wide characters cannot be
 * mistaken for a different name.
 */
function nameIn({ tag, content }: DerElement): string {
  if (tag === BMP_STRING) return new TextDecoder('utf-16be').decode(content);
  if (tag === UNIVERSAL_STRING) throw new RangeError('names with four bytes a character are not read');
  return decodeDerText(content);
}

function alternativeNames(
  attributes: readonly DerElement[],
): Pick<CsrRequestedNames, 'dnsNames' | 'ipAddresses' | 'emailAddresses' | 'uris'> {
  const names = attributes
    .map((attribute) => inside(attribute, DER_SEQUENCE_TAG))
    .filter(([type]) => matchesOidHex(type!.content, EXTENSION_REQUEST))
    .flatMap(([, values]) => inside(values, DER_SET_TAG).flatMap((list) => inside(list, DER_SEQUENCE_TAG)))
    .map((extension) => inside(extension, DER_SEQUENCE_TAG))
    .filter(([type]) => matchesOidHex(type!.content, SUBJECT_ALTERNATIVE_NAME))
    .flatMap((extension) =>
      parseDerElements(extension.at(-1)!.content).flatMap((list) => inside(list, DER_SEQUENCE_TAG)),
    );
  const tagged = (tag: number): Uint8Array[] => names.filter((one) => one.tag === tag).map(({ content }) => content);
  return {
    emailAddresses: tagged(0x81).map(decodeDerText),
    dnsNames: tagged(0x82).map(decodeDerText),
    uris: tagged(0x86).map(decodeDerText),
    ipAddresses: tagged(0x87).map(addressOf),
  };
}

function addressOf(bytes: Uint8Array): string {
  if (bytes.length === 4) return bytes.join('.');
  return Array.from({ length: 8 }, (_, at) =>
    (((bytes[2 * at] ?? 0) << 8) | (bytes[2 * at + 1] ?? 0)).toString(16),
  ).join(':');
}
