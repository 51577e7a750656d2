/** Tests that the requests of a dashboard session are closed when the session ends. */
import test from 'ava';
import type { HttpRequest, HttpResponse, HttpUpgrade, HttpWebSocket } from '#src/base/ports/http.ts';
import { createSessionRequestTracker } from '#src/node/credentials/open-sessions.ts';
import { issueDashboardToken } from '#src/server/registry/tokens/dashboard-tokens.ts';
import type { TokenKeys } from '#src/server/registry/tokens/tokens.ts';
import { byHand } from '#test/support/hand-clock.ts';

const keys = { publicKey: { keyId: 'k' }, sign: () => Promise.resolve(new Uint8Array(64)) } as unknown as TokenKeys;

async function sessionOf(via: string, id: string): Promise<string> {
  const identity = { user: 'anna', groups: ['system:masters'] };
  const random = { uuid: () => id, bytes: (count: number) => new Uint8Array(count), below: () => 0 };
  const of = { keys, clock: byHand().clock, random: random as never };
  return (await issueDashboardToken(of, { identity, use: 'session', lifeMs: 60_000, via })).token;
}

test("a dashboard session's watches and shells are closed when its kubeconfig is revoked", async (t) => {
  const withdrawn = new Set<string>();
  const sessions = createSessionRequestTracker({ isOver: ({ via = '' }) => withdrawn.has(via) });
  const cut: string[] = [];
  const answer = (name: string): HttpResponse =>
    ({ abort: () => void cut.push(name), onClose: () => undefined }) as unknown as HttpResponse;
  const hers = await sessionOf('lost', '1');
  const his = await sessionOf('kept', '2');
  const asked = (authorization?: string): HttpRequest =>
    ({ headers: authorization === undefined ? {} : { authorization } }) as HttpRequest;

  sessions.follow(asked(`Bearer ${hers}`), answer('her watch'));
  sessions.follow(asked(`Bearer ${his}`), answer('his watch'));
  sessions.follow(asked('Bearer eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJvdGhlciJ9.AAAA'), answer('the watch of a program'));
  sessions.follow(asked(), answer('the watch of a certificate'));
  // The browser sends its token as a subprotocol, since it cannot set headers on a WebSocket.
  const token = new TextEncoder().encode(hers).toBase64({ alphabet: 'base64url', omitPadding: true });
  const protocols = `base64url.bearer.authorization.k8s.io.${token}, v5.channel.k8s.io`;
  const shell = { onClose: () => undefined, close: () => void cut.push('her shell') } as unknown as HttpWebSocket;
  const upgrade = {
    request: { headers: { 'sec-websocket-protocol': protocols } },
    acceptWebSocket: () => Promise.resolve(shell),
  } as unknown as HttpUpgrade;
  await sessions.followed(upgrade).acceptWebSocket('v5.channel.k8s.io');

  sessions.closeEnded();
  t.deepEqual(cut, []);
  withdrawn.add('lost');
  sessions.closeEnded();
  sessions.closeEnded();
  t.deepEqual(cut, ['her watch', 'her shell']);
});
