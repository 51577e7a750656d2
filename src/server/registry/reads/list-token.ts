/** The `continue` token of a paged list: the next key and the revision. */
import { utf8 } from '../bytes.ts';
import { badRequest } from '../refusals.ts';

interface ListToken {
  /** The revision of the first page, or -1 for the newest (an inconsistent continuation). */
  revision: number;
  /** The last key of the page, relative to the range, so that a token cannot lead out of it. */
  after: string;
}

export function encodeContinueToken(token: ListToken): string {
  const json = JSON.stringify({ v: 'meta.k8s.io/v1', rv: token.revision, start: `${token.after}\u0000` });
  // Encoded as UTF-8 first: btoa refuses characters beyond Latin-1, which names of roles may contain.
  const bytes = Array.from(utf8(json), (byte) => String.fromCharCode(byte)).join('');
  return btoa(bytes).replaceAll('+', '-').replaceAll('/', '_').replace(/=+$/, '');
}

/** Parses a continue token. @throws ApiError 400 if the token is not from this server. */
export function decodeContinueToken(encoded: string): ListToken {
  try {
    const text = atob(encoded.replaceAll('-', '+').replaceAll('_', '/'));
    const bytes = Uint8Array.from(text, (letter) => letter.charCodeAt(0));
    const parsed = JSON.parse(new TextDecoder().decode(bytes)) as unknown;
    if (typeof parsed === 'object' && parsed !== null) {
      const { v, rv, start } = parsed as { v?: unknown; rv?: unknown; start?: unknown };
      const known = v === 'meta.k8s.io/v1' && typeof start === 'string' && start.endsWith('\u0000');
      if (known && Number.isSafeInteger(rv)) return { revision: rv as number, after: start.slice(0, -1) };
    }
  } catch {
    // The error below covers every token that cannot be parsed.
  }
  throw badRequest(
    'invalid continue token: continue key is not valid: it must be the metadata.continue of an earlier answer to the same list',
  );
}
