/** Which redirects of a Pod count as an error of its site. */
import test from 'ava';
import { OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import { headerField } from '#src/network/ingress/process/downstream.ts';
import type { ConnectionOrigin, ProxyRequest } from '#src/network/ingress/process/downstream.ts';
import { isRedirectLoop } from '#src/network/ingress/process/redirects.ts';

const ASKED = { method: 'GET', authority: 'shop.example', target: '/cart?a=1' };

for (const [title, location, isLoop, more] of [
  ['to the same URL', 'https://shop.example:443/cart?a=1', true, {}],
  ['to the same path', '/cart?a=1', true, {}],
  ['to another query', '/cart', false, {}],
  ['to another host', 'https://www.shop.example/cart?a=1', false, {}],
  ['to no URL', 'https://[', false, {}],
  ['from HTTP to HTTPS', 'https://shop.example/cart?a=1', false, { isSecure: false }],
  ['after a POST', '/cart?a=1', false, { method: 'POST' }],
  ['with a cookie', '/cart?a=1', false, { fields: [headerField('Set-Cookie', 'a=1')] }],
] as const)
  test(`a redirect ${title} is ${isLoop ? 'a' : 'no'} loop`, (t) => {
    const { isSecure, method, fields } = { isSecure: true, method: 'GET', fields: [], ...more };
    const head = {
      status: 302,
      length: 0,
      fields: new OutgoingHeaderFields([headerField('Location', location), ...fields]),
    };
    t.is(isRedirectLoop(head, { ...ASKED, method } as ProxyRequest, { isSecure } as ConnectionOrigin), isLoop);
  });
