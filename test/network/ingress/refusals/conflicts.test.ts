/** Two Ingresses for one host and path: the age of a rule never decides about a protection. */
import test from 'ava';
import type { Ingress } from '#src/api/objects/networking.ts';
import { PROTECTED_RIVAL } from '#src/network/ingress/route.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { explainIngressFlaw } from '#src/health/why/ingress-flaws.ts';
import { factsOf, service } from '#test/support/gateways.ts';
import { ingressAt } from '#test/support/ingress-objects.ts';

const facts = factsOf({ services: [service('app')], secrets: { 'web/users': { auth: 'ann:{PLAIN}a' } } });
const build = (...ingresses: Ingress[]) => buildRoutingTable({ ...facts, ingresses, classes: [] });

const LOGIN = { 'auth-type': 'basic', 'auth-secret': 'users' };
const OFFICE = { 'allowlist-source-range': '10.0.0.0/8' };
const MIDDLEWARE = { 'traefik.ingress.kubernetes.io/router.middlewares': 'web-basic-auth@kubernetescrd' };

for (const [title, older, newer, isClosed] of [
  ['a login', { 'force-ssl-redirect': 'true' }, LOGIN, true],
  ["Traefik's login", {}, MIDDLEWARE, true],
  ['another address list', { 'allowlist-source-range': '0.0.0.0/1' }, OFFICE, true],
  ['a login that the winner does not always ask for', { ...LOGIN, ...OFFICE, satisfy: 'any' }, LOGIN, true],
  ['a login, on a host that is passed through', { 'ssl-passthrough': 'true' }, LOGIN, true],
  ['a login that the winner has too', { ...LOGIN, ...OFFICE }, { ...LOGIN, 'auth-realm': 'other' }, false],
  ['a login, where the winner only redirects', { 'permanent-redirect': 'https://b.example' }, LOGIN, false],
  ['only a rate limit', {}, { 'limit-rps': '5' }, false],
  ['no protection', LOGIN, {}, false],
] as const)
  test(`a loser with ${title} ${isClosed ? 'closes the place' : 'leaves the place open'}`, (t) => {
    const { table } = build(ingressAt('a', 'a.example/', older), ingressAt('b', 'a.example/', newer));
    t.deepEqual(
      table.routes.map(({ from, handling }) => [from.name, handling.closed, handling.isTlsPassedThrough === true]),
      [['a', isClosed ? PROTECTED_RIVAL : undefined, false]],
    );
  });

test("a protected Ingress of another namespace cannot close the owner's site", (t) => {
  const { table } = build(ingressAt('a', 'a.example/'), ingressAt('x/b', 'a.example/', OFFICE));
  t.is(table.routes[0]?.handling.closed, undefined);
});

test('both Ingresses of a closed place are told, and why names the path', (t) => {
  const { table, reports } = build(ingressAt('a', 'a.example/'), ingressAt('b', 'a.example/', LOGIN));
  const [ofWinner, ofLoser] = reports.flatMap(({ problems }) => problems);
  t.regex(ofLoser?.message ?? '', /^a\.example\/ answers 503, because the older Ingress web\/a /);
  t.like(ofWinner && explainIngressFlaw(ofWinner, table.routes), {
    state: `answers 503 for a.example/, because ${PROTECTED_RIVAL}`,
    remedy: 'delete one of the two rules, or change its host or path; if only one of them is protected, keep that one',
  });
});
