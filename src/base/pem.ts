/** Texts in PEM (RFC 7468) that hold several certificates or keys, one after the other. */

const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----[\s\S]*?-----END \1-----\n*/g;

/** Splits a text into its PEM blocks, each as written and with its trailing line breaks. */
export const splitPemBlocks = (text: string): string[] => text.match(BLOCK) ?? [];

export const joinPems = (pems: readonly string[]): string =>
  pems.map((pem) => (pem.endsWith('\n') ? pem : `${pem}\n`)).join('');
