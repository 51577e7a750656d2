/** Explains a flaw that the proxies find in an Ingress when they build their routing table. Pure. */
import type { IngressAnnotationProblem } from '#src/network/ingress/problem.ts';
import { type IngressRoute, isClosedByAnnotation } from '#src/network/ingress/route.ts';
import type { ObjectDiagnosis } from './finding.ts';
import { failure, warning } from './problem.ts';
import { foreignText, ownText, type Wording, words } from './wording.ts';

const PATHS_SHOWN = 3;
const REMEDIES: Partial<Record<IngressAnnotationProblem['reason'], string>> = {
  NoBackend: "give its `backend` the name of a Service in its own namespace, and that Service's `port`",
  NoCertificate: 'create the Secret in its namespace with `kubectl create secret tls`, or correct `tls.secretName`',
  CertificateFailed: 'create the Secret again with `kubectl create secret tls`, from a certificate and its key',
  Overlap: 'delete one of the two rules, or change its host or path; if only one of them is protected, keep that one',
  NoProtection: 'correct the annotation, or create what it refers to; until then the path is closed',
};

/** `routes` are those of the Ingress. */
export function explainIngressFlaw(
  { reason, message, remedy }: IngressAnnotationProblem,
  routes: readonly IngressRoute[],
): ObjectDiagnosis {
  if (reason === 'UnsupportedAnnotation')
    return {
      state: 'with an annotation that has no effect',
      remedy: remedy ?? 'correct the name of the annotation, or remove it',
      problem: warning(reason, flawText(reason, message)),
    };
  if (reason === 'PublicClass')
    return { state: 'public', remedy: remedy ?? '', problem: warning(reason, flawText(reason, message)) };
  const mayClose = reason === 'NoProtection' || reason === 'BadAnnotation' || reason === 'Overlap';
  const closed = routes.filter(({ handling }) => mayClose && handling.closed && message.includes(handling.closed));
  const paths = [...new Set(closed.map(({ host, path }) => `${host}${path.value || '/'}`))];
  const more = paths.length > PATHS_SHOWN ? ` and ${paths.length - PATHS_SHOWN} more` : '';
  const shown = `${paths.slice(0, PATHS_SHOWN).join(', ')}${more}`;
  // The message about a wrong value does not say what follows from it.
  const closer = closed[0]?.handling.closed ?? '';
  const by = isClosedByAnnotation(closer) ? `closed by annotation ${closer}` : `because ${closer}`;
  const cause =
    paths.length > 0 && reason === 'BadAnnotation' && isClosedByAnnotation(closer)
      ? `${message}, so ${shown} answers 503`
      : message;
  const otherwise = reason === 'NoProtection' ? 'answers 503 for the paths that it cannot protect' : 'not fully served';
  return {
    state: paths.length > 0 ? `answers 503 for ${shown}, ${by}` : otherwise,
    waitsFor: `a correction: ${message}`,
    remedy:
      remedy ??
      REMEDIES[paths.length > 0 && reason !== 'Overlap' ? 'NoProtection' : reason] ??
      'correct it with `kubectl edit`',
    problem: failure(reason, flawText(reason, cause)),
  };
}

/** The other messages may quote an annotation's value, such as a header with a token, or what a Secret's parser said. */
const ONLY_NAMES = ['NoBackend', 'NoCertificate', 'Overlap', 'PublicClass'];

const flawText = (reason: string, message: string): Wording =>
  ONLY_NAMES.includes(reason)
    ? ownText(message)
    : foreignText(message, words`the proxy cannot apply one of its annotations or Secrets (${reason})`);

/** Finds a host whose only rule is for exactly `/`. `all` has the routes of the other Ingresses for its hosts too. */
export function explainExactRoot(
  own: readonly IngressRoute[],
  all: readonly IngressRoute[],
): ObjectDiagnosis | undefined {
  const lonely = own.find(
    ({ host, path, handling }) =>
      path.type === 'exact' &&
      path.value === '/' &&
      (handling.redirect ?? handling.appRoot) === undefined &&
      all.every(
        (other) =>
          (other.host !== host && other.host !== '') || (other.path.type === 'exact' && other.path.value === '/'),
      ),
  );
  return (
    lonely && {
      state: 'answers 404 for every path but /',
      remedy: 'set `pathType: Prefix`; with `kubectl create ingress`, end the path with `*`',
      problem: warning(
        'OnlyRootPath',
        words`its rule for ${lonely.host || words`any host`} has \`pathType: Exact\` and matches only /, so every other path gets 404`,
      ),
    }
  );
}
