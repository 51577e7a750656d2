/** Reads the certificates of a ClusterTrustBundle. Pure. */
import { type DerElement, DER_SEQUENCE_TAG, matchesOidHex, parseDerElements } from '#src/base/der.ts';

/** 2.5.29.19 (RFC 5280 §4.2.1.9). */
const BASIC_CONSTRAINTS_OID = '551d13';
const EXTENSIONS_TAG = 0xa3;
const BOOLEAN_TAG = 0x01;
const CERTIFICATE = /^CERTIFICATE-----([A-Za-z0-9+/=\s]+)-----END CERTIFICATE-----/;

/** The prefix of the names of a signer's bundles: `example.com:ca:` for `example.com/ca`. */
export const trustBundleNamePrefix = (signerName: string): string => `${signerName.replaceAll('/', ':')}:`;

/** Returns each PEM block's base64 without white space; undefined for a block that is no certificate or has headers. */
export const pemCertificateBodies = (text: string): (string | undefined)[] =>
  text
    .split('-----BEGIN ')
    .slice(1)
    .map((block) => CERTIFICATE.exec(block)?.[1]?.replaceAll(/\s/g, ''));

/** Whether a certificate has the CA bit; undefined if the base64 is no certificate. */
export function isAuthorityCertificate(base64: string): boolean | undefined {
  try {
    const [body] = membersOf(parseDerElements(Uint8Array.fromBase64(base64))[0]);
    const wrapper = membersOf(body).find(({ tag }) => tag === EXTENSIONS_TAG);
    const extensions = wrapper === undefined ? [] : membersOf(parseDerElements(wrapper.content)[0]).map(membersOf);
    const value = extensions.find(([id]) => id && matchesOidHex(id.content, BASIC_CONSTRAINTS_OID))?.at(-1);
    const [isCa] = value === undefined ? [] : membersOf(parseDerElements(value.content)[0]);
    return isCa?.tag === BOOLEAN_TAG && isCa.content[0] !== 0;
  } catch {
    return undefined; // The base64 or the DER is malformed.
  }
}

function membersOf(element: DerElement | undefined): DerElement[] {
  if (element?.tag !== DER_SEQUENCE_TAG) throw new RangeError('no DER sequence');
  return parseDerElements(element.content);
}

/** Joins bundles into one PEM text without duplicates. It is sorted, so that the same certificates give the same file. */
export function mergeTrustBundles(bundles: readonly string[]): string {
  const bodies = new Set(bundles.flatMap(pemCertificateBodies).filter((body) => body !== undefined));
  return [...bodies]
    .toSorted()
    .map((body) => `-----BEGIN CERTIFICATE-----\n${body.replaceAll(/.{1,64}/g, '$&\n')}-----END CERTIFICATE-----\n`)
    .join('');
}
