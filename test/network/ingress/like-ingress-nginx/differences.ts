/** What differs from ingress-nginx on purpose. Each title is a row of docs/reference/ingress.md, which has the reason. */
export interface KnownDifference {
  title: string;
  /** Matches `RECEIVER FIELD: NGINX | OURS`, where `-` stands for a field that is absent. */
  line: RegExp;
  /** Limits it by all that was received behind nginx, keyed by `RECEIVER FIELD`. */
  onlyIf?: (theirs: ReadonlyMap<string, string>) => boolean;
}

const hasStatus = (status: RegExp) => (theirs: ReadonlyMap<string, string>) =>
  status.test(theirs.get('client :status') ?? '');

export const KNOWN_DIFFERENCES: readonly KnownDifference[] = [
  {
    title: "the proxy's own pages",
    line: /^client (?::body|content-length|content-type): /,
    onlyIf: (theirs) => !theirs.has('client cache-control'),
  },
  { title: '`Server`', line: /^client server: nginx \| (?:-|Apache)$/ },
  { title: '`X-Accel-*` from a Pod', line: /^client x-accel-buffering: - / },
  { title: '`Location` of `app-root`', line: /^client location: http:\/\/[^/]+(\/admin\/) \| \1$/ },
  { title: '`%2F` in a rewritten path', line: /^pod :target: \/a\/b \| \/a%2Fb$/ },
  {
    title: 'HSTS for a refused certificate',
    line: /^client strict-transport-security: - /,
    onlyIf: hasStatus(/302|400/),
  },
  {
    title: 'credentials for any origin',
    line: /^client access-control-allow-credentials: true \| -$/,
    onlyIf: (theirs) => theirs.get('client access-control-allow-origin') === '*',
  },
  {
    title: 'CORS headers outside a preflight',
    line: /^client access-control-(?:allow-(?:methods|headers): .*|max-age: .*|allow-origin: \*) \| -$/,
    onlyIf: hasStatus(/^(?!204)/),
  },
  { title: '`Vary: Origin`', line: /^client vary: (?:- \| |(.+) \| \1,)Origin$/ },
  {
    title: "a client's claims",
    line: /^(?:pod|login) (?:forwarded|proxy|ssl-client-cert|x-forwarded-prefix|x-original-ur[il]): (?:for=|http:\/\/other|forged|\/public).* \| -$/,
  },
  {
    title: "a client's claims",
    line: /^login (?:x-forwarded-host: other\.example \| s\d+\.example|x-forwarded-port: 1 \| HTTP|x-original-uri: \/public \| \/)$/,
  },
  {
    title: 'further headers for a login service',
    line: /^login (?:x-forwarded-(?:host|method|port|proto|scheme|uri)|x-original-(?:uri|forwarded-for)|x-scheme|content-length): - /,
  },
  {
    title: 'further headers for an error page',
    line: /^other-pod (?:x-forwarded-(?:host|port|proto|scheme)|x-real-ip|x-scheme): - /,
    onlyIf: (theirs) => theirs.has('other-pod x-original-uri'),
  },
  { title: '`Range` and `If-*` for a login service', line: /^login (?:range|if-none-match): .* \| -$/ },
  { title: '`Host` for a login service', line: /^login host: (.+) \| \1:4180$/ },
  {
    title: 'cookies of a login service that refuses',
    line: /^client set-cookie: - \| session=new/,
    onlyIf: hasStatus(/401/),
  },
  {
    title: '`WWW-Authenticate` with `auth-signin`',
    line: /^client www-authenticate: Bearer.* \| -$/,
    onlyIf: hasStatus(/302/),
  },
];
