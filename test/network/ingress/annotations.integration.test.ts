/** Tests each row of the table of annotations, from the text on an Ingress to what a client or a Pod sees. */
import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import { ANNOTATION_ROWS, NEEDLESS_ANNOTATIONS } from '#src/network/ingress/annotation-table.ts';
import { NGINX_ANNOTATION_PREFIX, readIngressAnnotations } from '#src/network/ingress/annotations.ts';
import { annotatedSite } from '#test/support/annotated-site.ts';
import { needs } from '#test/support/needs.ts';
import { NGINX } from '#test/support/nginx.ts';
import { ANNOTATION_CASES } from './annotation-cases.ts';

const CASES = Object.entries(ANNOTATION_CASES).flatMap(([name, cases]) =>
  [cases].flat().map((one) => ({ name, ...one })),
);

test('each annotation has a case in which it makes a difference', (t) => {
  const shown = CASES.flatMap(({ name, sees, without }) => (isDeepStrictEqual(sees, without) ? [] : name));
  t.deepEqual([...new Set(shown)].toSorted(), [...ANNOTATION_ROWS.keys()].toSorted());
});

for (const { name, value, beside, options, probe, sees, without, nginx, ...spec } of CASES) {
  const annotated = { ...spec, annotations: { ...beside, ...options, [name]: value } };

  test.serial(`${name}: ${value} has its effect, at a server and through an agent`, async (t) => {
    t.timeout(120_000);
    const lab = await annotatedSite(t);
    t.deepEqual(
      await probe((await lab.serve({ ...spec, annotations: { ...beside } }, 'server')).site),
      without,
      'without it',
    );
    for (const way of ['server', 'agent'] as const) {
      const { site, problems } = await lab.serve(annotated, way);
      t.deepEqual(problems, []);
      t.deepEqual(await probe(site), sees, way);
    }
  });

  if (nginx === undefined) continue;
  needs('nginx', NGINX !== undefined, { serial: true })(`${name}: ${value} has the same effect in nginx`, async (t) => {
    t.timeout(120_000);
    const lab = await annotatedSite(t);
    t.deepEqual(
      await probe(await lab.serveByNginx(annotated, typeof nginx === 'string' ? { location: nginx } : nginx)),
      sees,
    );
  });
}

/** The annotations for which a default would admit more clients. This is a second opinion, so it is not read from the table. */
const PROTECTING =
  /^(?:limit-(?:rps|rpm|connections)|.*list-source-range|.*-snippet|(?:permanent|temporal)-redirect|rewrite-target|auth-(?:type|secret.*|url|method|signin|response-headers|tls-secret|tls-verify.*))$/;
/** These take any text, or name an object that is looked up later. */
const FREE_TEXT = /^(?:auth-realm|canary-by-(?:header|header-value|cookie)|default-backend)$/;

test('an invalid value gives an Event that names the annotation, and closes the path exactly if the annotation protects it', (t) => {
  const secret = (_: string, name: string) =>
    name === 'ca' || name.startsWith('users')
      ? { metadata: {}, data: { auth: btoa('a:{PLAIN}b'), 'ca.crt': btoa('-----BEGIN CERTIFICATE-----') } }
      : undefined;
  for (const { name, beside, options } of CASES.filter((one) => !FREE_TEXT.test(one.name))) {
    const given = Object.entries({ ...beside, ...options, [name]: '(\ndeny all; $no_such_variable' });
    const annotations = Object.fromEntries(given.map(([key, text]) => [NGINX_ANNOTATION_PREFIX + key, text]));
    const { settings, problems } = readIngressAnnotations(
      { metadata: { namespace: 'default', annotations } },
      { secret, configMap: () => undefined },
    );
    t.true(
      problems.some(({ message }) => message.startsWith(`annotation ${NGINX_ANNOTATION_PREFIX}${name}`)),
      name,
    );
    t.is(settings.handling.closed !== undefined, PROTECTING.test(name), name);
    t.is(ANNOTATION_ROWS.get(name)?.protects === true, PROTECTING.test(name), name);
  }
});

test('a ca.crl that is not in PEM, or is cut off, closes the path', (t) => {
  const annotations = { [`${NGINX_ANNOTATION_PREFIX}auth-tls-secret`]: 'ca' };
  const begin = '-----BEGIN X509 CRL-----\n';
  for (const list of ['0\x06\x05\0\x05\0\x05\0', `${begin}MAYFAAUA\n-----END X509 CRL-----`, `${begin}MAYF`]) {
    const data = { 'ca.crt': btoa('-----BEGIN CERTIFICATE-----'), 'ca.crl': btoa(list) };
    const { settings } = readIngressAnnotations(
      { metadata: { annotations } },
      { secret: () => ({ metadata: {}, data }) },
    );
    t.is(settings.handling.closed, 'auth-tls-secret');
  }
});

/** Values that charts use. */
const TUNING = {
  'proxy-buffering': 'off',
  'proxy-http-version': '1.1',
  'service-upstream': 'false',
  'http2-push-preload': 'false',
  'proxy-buffer-size': '16k',
  'proxy-buffers-size': '16k',
  'proxy-buffer-number': '4',
  'proxy-buffers-number': '4',
  'proxy-busy-buffers-size': '32k',
  'proxy-max-temp-file-size': '0',
  'client-body-buffer-size': '1m',
  'connection-proxy-header': 'keep-alive',
  'websocket-services': 'web',
  'auth-keepalive': '10',
  'auth-keepalive-requests': '100',
  'auth-keepalive-share-vars': 'true',
  'auth-keepalive-timeout': '60',
  'proxy-ssl-protocols': 'TLSv1.2 TLSv1.3',
  'proxy-ssl-ciphers': 'HIGH',
  'proxy-ssl-server-name': 'on',
  'preserve-trailing-slash': 'true',
  'load-balance': 'ewma',
  'affinity-mode': 'persistent',
  'session-cookie-change-on-failure': 'true',
};

test('annotations that only tune nginx give no Event, unless their value asks for what the proxy does not do', async (t) => {
  t.deepEqual(Object.keys(TUNING), [...NEEDLESS_ANNOTATIONS.keys()]);
  const lab = await annotatedSite(t);
  const { site, problems } = await lab.serve({ annotations: { ...TUNING, 'service-upstream': 'true' } }, 'server');
  t.deepEqual(problems, [`annotation ${NGINX_ANNOTATION_PREFIX}service-upstream is not supported: it has no effect`]);
  t.is((await site.ask()).pod?.name, 'a');
});
