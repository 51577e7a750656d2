import test from 'ava';
import { OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import { LoginSigner } from '#src/network/ingress/process/access/login-signature.ts';
import { headerField, type ProxyRequest } from '#src/network/ingress/process/downstream.ts';

const ORIGINAL = headerField('X-Original-URL', 'https://wiki.example/');
const OTHER = headerField('X-Original-URL', 'https://auth.example/');

function signerOf(cluster: string, ...secrets: string[]): LoginSigner {
  const signer = new LoginSigner();
  for (const secret of secrets) signer.use({ cluster, secret });
  return signer;
}

function sentBy(signer: LoginSigner): ProxyRequest {
  const line = { method: 'GET', target: '/verify', host: 'auth.example', length: 0, upgrade: undefined };
  const { fields } = signer.sign({
    ...line,
    id: '1',
    takesTrailers: false,
    fields: new OutgoingHeaderFields([ORIGINAL]),
  });
  return { ...line, authority: 'auth.example:443', fields: fields.list };
}

test('the original URL passes between servers of which only one has the new key', (t) => {
  const behind = signerOf('shop', 'old');
  const ahead = signerOf('shop', 'old', 'new');
  t.deepEqual(behind.withSignedFields(sentBy(ahead), []), [ORIGINAL]);
  t.deepEqual(ahead.withSignedFields(sentBy(behind), []), [ORIGINAL]);
});

test('the original URL of a visitor or of another cluster does not pass', (t) => {
  const sent = sentBy(signerOf('other', 'key'));
  for (const fields of [sent.fields, [ORIGINAL]])
    t.deepEqual(signerOf('shop', 'key').withSignedFields({ ...sent, fields }, []), []);
});

test('a signature fails the request with another key, host or URL', (t) => {
  const signer = signerOf('shop', 'key');
  const sent = sentBy(signer);
  for (const request of [
    sentBy(signerOf('shop', 'guess')),
    { ...sent, authority: 'wiki.example' },
    ...[sent.fields.with(0, OTHER), sent.fields.slice(1), [...sent.fields, OTHER]].map((fields) => ({
      ...sent,
      fields,
    })),
  ])
    t.throws(() => signer.withSignedFields(request, []), { message: /changed on the way/ });
});
