/**
 * Removes keys, tokens and passwords from the texts of a bug report: by value if the secret is known, and otherwise by
 * pattern and field name. Pure.
 */

export const REDACTED_PLACEHOLDER = '[removed]';
/**
 * The minimum length of a secret that is redacted by value. A shorter secret, such as `true` or `admin`, would match
 * everywhere.
 */
const VALUE_LENGTH_MIN = 8;
const SECRET_WORD = 'token|secret|password|passwd|credential|(?:private|api|access|cluster)[-_]?key';
const SECRET_FIELD = new RegExp(`(?:${SECRET_WORD})s?$|key(?:-data|Pem)$`, 'i');

/** Matches a PEM private key, even one with escaped line breaks or without its END line. */
const PRIVATE_KEY = /-----BEGIN [A-Z ]*PRIVATE KEY-----(?:[A-Za-z0-9+/=\s]|\\[nr])*(?:-----END [A-Z ]*-----)?/g;
const FORMS: readonly [RegExp, string][] = [
  [/kontiki\d\.[\w.-]{16,}/g, REDACTED_PLACEHOLDER],
  // JSON Web Tokens, such as those of ServiceAccounts.
  [/\beyJ[\w-]{8,}(?:\.[\w-]*){0,2}/g, REDACTED_PLACEHOLDER],
  [/\b(Bearer|Basic) [\w.~+/=-]{8,}/g, `$1 ${REDACTED_PLACEHOLDER}`],
  [/(:\/\/)[^/\s"]{1,500}@/g, `$1${REDACTED_PLACEHOLDER}@`],
  // Redact webhook URLs. Chat services put the key in the URL's path, and other services in the query.
  [/(:\/\/[^/\s"]{1,300}\/)(?=[^\s"]{0,500}(?:hook|services\/T|bot\d))[^\s"\\]+/gi, `$1${REDACTED_PLACEHOLDER}`],
  [/(:\/\/hooks\.[^/\s"]{1,300}\/)[^\s"\\]+/g, `$1${REDACTED_PLACEHOLDER}`],
  [/(:\/\/[^?\s"]{1,500}\?)[^\s"\\]+/g, `$1${REDACTED_PLACEHOLDER}`],
  [new RegExp(`((?:${SECRET_WORD})=)(?:"(?:[^"\\\\\\n]|\\\\.)*"|[^\\s"\\\\]+)`, 'gi'), `$1${REDACTED_PLACEHOLDER}`],
  [new RegExp(`((?:${SECRET_WORD})\\\\?": ?\\\\?")[^"\\\\\\n]+`, 'gi'), `$1${REDACTED_PLACEHOLDER}`],
  [new RegExp(`(--[\\w-]{0,40}(?:${SECRET_WORD}) )\\S+`, 'gi'), `$1${REDACTED_PLACEHOLDER}`],
];

/**
 * Returns a function that redacts a text. `values` are known secrets; each of their lines is removed, in plain and in
 * JSON-escaped form.
 */
export function createRedactor(values: Iterable<string>): (text: string) => string {
  const lines = [...values].flatMap((value) => value.split('\n')).map((line) => line.trim());
  const forms = lines
    .filter(({ length }) => length >= VALUE_LENGTH_MIN)
    .flatMap((line) => [line, JSON.stringify(line).slice(1, -1)]);
  const known = [...new Set(forms)].toSorted((a, b) => b.length - a.length);
  return (text) => {
    // Remove private keys first, because removing a known line from the middle of a key would hide the rest from the
    // pattern.
    const plain = known.reduce(
      (rest, value) => rest.replaceAll(value, REDACTED_PLACEHOLDER),
      text.replaceAll(PRIVATE_KEY, REDACTED_PLACEHOLDER),
    );
    return FORMS.reduce((rest, [form, by]) => rest.replaceAll(form, by), plain);
  };
}

/**
 * Returns the settings without the values of fields whose names mark them as secret. The removed values are added to
 * `found`.
 */
export function withoutSecretFields(settings: unknown, found: string[]): unknown {
  if (Array.isArray(settings)) return settings.map((one) => withoutSecretFields(one, found));
  if (typeof settings !== 'object' || settings === null) return settings;
  return Object.fromEntries(
    Object.entries(settings).map(([field, value]) => {
      if (!SECRET_FIELD.test(field)) return [field, withoutSecretFields(value, found)];
      if (typeof value === 'string') found.push(value);
      return [field, REDACTED_PLACEHOLDER];
    }),
  );
}
