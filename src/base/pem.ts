/** Texts in PEM (RFC 7468) that hold several certificates or keys, one after the other. */

const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----[\s\S]*?-----END \1-----\n*/g;

/** Each block as it was written, with the line ends behind it. */
export const pemsIn = (text: string): string[] => text.match(BLOCK) ?? [];

export const joinPems = (pems: readonly string[]): string =>
  pems.map((pem) => (pem.endsWith('\n') ? pem : `${pem}\n`)).join('');
