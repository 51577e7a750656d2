/** Parses the files from which `fileKeyRef` takes variables (KEP-3721), which use a subset of shell syntax. Pure. */
import { KontikiError } from '#src/base/errors.ts';

/**
 * Matches a blank line, a comment, or `NAME='value'`. A value is literal and may span lines; a comment may follow it.
 */
const ENTRY = /[ \t]*(?:([^\s=#][^\n=]*)=(?:'([^']*)')?[ \t]*)?(?:(?<!=)#[^\n]*)?\r?(?:\n|$)/y;

/**
 * The first value of `key`; undefined if the file has none.
 * @throws KUBELET_CONFIG, whose message omits the content because it may be secret.
 */
export function valueInEnvFile(text: string, key: string, source: string): string | undefined {
  for (let at = 0; at < text.length; at = ENTRY.lastIndex) {
    ENTRY.lastIndex = at;
    const entry = ENTRY.exec(text);
    if (entry === null) {
      const line = text.slice(0, at).split('\n').length;
      throw new KontikiError('KUBELET_CONFIG', `line ${line} of ${source} must have the form NAME='value'`, 'later');
    }
    if (entry[1] === key) return entry[2] ?? '';
  }
  return undefined;
}
