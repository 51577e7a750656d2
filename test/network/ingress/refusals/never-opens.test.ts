/** The property that no damage to a rule lets anybody in. The proxy's own router and gate decide each request. */
import test from 'ava';
import { tryCompileRegexp } from '#src/base/re2.ts';
import type { CompiledRoutePattern } from '#src/network/ingress/match.ts';
import { createPortRouter } from '#src/network/ingress/port-routing.ts';
import { isAtEntrance } from '#src/network/ingress/process/access/address-ranges.ts';
import { headerField } from '#src/network/ingress/process/downstream.ts';
import { createIngressRequestGate, isLocalProxyReply } from '#src/network/ingress/process/gate.ts';
import { createClientRateLimiter } from '#src/network/ingress/process/rate-limits.ts';
import type { RoutingTable } from '#src/network/ingress/route.ts';
import fc, { runs } from '#test/support/fast-check.ts';
import { OFFICE, PRIVATE_ADDRESS, tableOf, type World, worlds } from './worlds.ts';

const compiled = new Map<string, CompiledRoutePattern>();
const compile = (pattern: string): CompiledRoutePattern =>
  compiled.getOrInsertComputed(pattern, () => {
    const regexp = tryCompileRegexp(`(?i)${pattern}`);
    const results = new Map<string, readonly string[] | undefined>();
    return (text) => results.getOrInsertComputed(text, () => regexp?.groups(text));
  });

/** Each visitor has at most one credential, so a protection that is lost shows even beside another. */
const VISITORS = ['stranger', 'office', 'password', 'certificate', 'private address'] as const;
const HOSTS = ['a.example', 'b.example', 'alias.example', 'other.test'];
const PATHS = ['/', '/admin', '/admin/x', '/ADMIN/users', '/api/x'];

const gate = createIngressRequestGate({
  logins: { check: async (_, { fields }) => (fields.length > 0 ? 'valid' : 'invalid') },
  askElsewhere: async () => ({ status: 401 }),
  rates: createClientRateLimiter(() => 0),
  securePort: () => 443,
  compile,
});

/** Returns the requests that reach a Pod. */
async function servedBy(table: RoutingTable): Promise<Set<string>> {
  const router = createPortRouter(table, compile);
  const served = new Set<string>();
  for (const host of HOSTS)
    for (const path of PATHS)
      for (const visitor of VISITORS) {
        const verdict = visitor === 'certificate' ? 'SUCCESS' : 'NONE';
        const origin = {
          address: visitor === 'office' ? OFFICE : '203.0.113.1',
          localAddress: visitor === 'private address' ? PRIVATE_ADDRESS : '198.51.100.1',
          port: 443,
          listenPort: 443,
          isSecure: true,
          client: { trust: 'web/ca', verdict, subject: '', issuer: '', pem: '' },
        };
        const { route } = router.find(
          {
            host,
            path,
            header: () => '*/*',
            cookie: () => undefined,
            isAt: (entrance) => isAtEntrance(entrance, origin),
          },
          origin,
          true,
        );
        if (route === undefined || route.backends.length === 0) continue;
        const fields = visitor === 'password' ? [headerField('Authorization', 'Basic')] : [];
        const request = { method: 'GET', target: path, host, authority: host, fields, length: 0 };
        const decision = await gate.judge(route, { request, origin, port: 443, id: '1', handling: route.handling });
        if (!isLocalProxyReply(decision)) served.add(`${visitor}: ${host}${path}`);
      }
  return served;
}

/**
 * Two Ingresses with one host and path close it to everybody, and damage to one path ends their conflict. Returns the
 * requests that each of them would serve if the other had another path, which neither was meant to refuse.
 */
async function servedByEachRival(world: World): Promise<Set<string>> {
  let served: Set<string> | undefined;
  for (const one of world.ingresses) {
    const rivals = world.ingresses.filter(
      (other) => other !== one && other.host === one.host && other.path === one.path,
    );
    if (rivals.length === 0) continue;
    const ingresses = world.ingresses.map((other) =>
      rivals.includes(other) ? { ...other, path: '/elsewhere' } : other,
    );
    const alone = await servedBy(tableOf({ ...world, ingresses }, false));
    served = served?.intersection(alone) ?? alone;
  }
  return served ?? new Set();
}

test('an unusable protection, path, Secret or filter never turns a refused request into a served one', async (t) => {
  t.timeout(300_000);
  let closings = 0;
  await fc.assert(
    fc.property(worlds, async (world) => {
      const whole = await servedBy(tableOf(world, false));
      const damaged = await servedBy(tableOf(world, true));
      if (damaged.size < whole.size) closings += 1;
      const opened = [...damaged.difference(whole).difference(await servedByEachRival(world))];
      if (opened.length > 0) throw new Error(`only with the damage, these are served: ${opened.join('; ')}`);
    }),
    { numRuns: runs(5600) },
  );
  t.true(closings > 100, `the damage closed something in only ${closings} worlds`);
});
