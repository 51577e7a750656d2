/** Checks of what ServiceAccount tokens are bound to, and when they become invalid. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Fields } from '../requests/case.ts';
import { NODE, OWN, RUN } from './identities.ts';
import { TOKEN_CACHE_MS, inTurns, make, must, play, type Answered, type Server } from './server.ts';
import { core, named, pathOf, pod, tokenRequest } from './objects.ts';

export async function tokens(server: Server) {
  const tokenOf = async (account: string, spec?: Fields) =>
    (await must(server, tokenRequest(account, spec))).status.token;
  const boundTo = (kind: string, name: string, more?: Fields) => ({
    boundObjectRef: { apiVersion: 'v1', kind, name, ...more },
  });
  const bases: Record<string, [collection: string, objectOf: (name: string) => Fields]> = {
    Pod: [core('pods', OWN), (name) => pod(name, { nodeName: NODE, tolerations: [{ operator: 'Exists' }] })],
    Secret: [core('secrets', OWN), named],
    Node: [core('nodes'), named],
    ServiceAccount: [core('serviceaccounts', OWN), named],
  };
  const held: Record<string, string> = {};
  for (const [kind, [collection, objectOf]] of Object.entries(bases))
    for (const fate of ['there', 'gone', 'made-anew']) {
      const name = `${RUN}-${fate}`;
      await make(server, collection, objectOf(name));
      const token = await (kind === 'ServiceAccount' ? tokenOf(name) : tokenOf('default', boundTo(kind, name)));
      held[`a token whose ${kind} is ${fate}`] = token;
      // Use the token once, so that a server that caches valid tokens has cached it.
      await must(server, { token, path: '/api' });
      if (fate !== 'there')
        await must(server, { method: 'DELETE', path: `${collection}/${name}?gracePeriodSeconds=0` });
      if (fate === 'made-anew') await make(server, collection, objectOf(name));
    }
  held['a token for another audience'] = await tokenOf('default', { audiences: ['vault'] });
  const [head, , signature] = (await tokenOf('default')).split('.');
  const [, claims] = (await tokenOf('used')).split('.');
  held['a token with the signature of another'] = `${head}.${claims}.${signature}`;
  held['a token without a signature'] = `${Buffer.from('{"alg":"none"}').toString('base64url')}.${claims}.`;
  await sleep(TOKEN_CACHE_MS);
  const reviewed = await inTurns(Object.entries(held), async ([title, token]): Promise<Answered> => {
    const path = pathOf('authentication.k8s.io/v1', 'tokenreviews');
    const { status } = await must(server, { method: 'POST', path, body: { spec: { token } } });
    return [`${title}, in a TokenReview`, { verdict: status.authenticated ? 'allowed' : 'refused', why: '' }];
  });
  const used = await play(server, {
    ...Object.fromEntries(Object.entries(held).map(([title, token]) => [title, { token, path: '/api' }])),
    'asking for a token of a Pod that is not there': tokenRequest('default', boundTo('Pod', 'none')),
    'asking for a token of a Pod with another uid': tokenRequest('used', boundTo('Pod', 'web', { uid: 'other' })),
    'asking for a token of a Pod with another account': tokenRequest('unused', boundTo('Pod', 'web')),
    'asking for a token of a ConfigMap': tokenRequest('default', boundTo('ConfigMap', 'used')),
    'asking for a token of a minute': tokenRequest('default', { expirationSeconds: 60 }),
  });
  return [...used, ...reviewed];
}
